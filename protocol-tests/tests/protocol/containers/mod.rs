//! The container image.

mod node;
mod project;

mod second {
    mod commands_of_other_images_work;
    mod compose_examples_of_kafka_work;
    mod containers_accept_usual_settings;
    mod containers_require_logins;
    mod dev_clusters_run_in_one_container;
    mod image_finds_its_settings_and_data;
    mod one_container_replaces_others;
    mod testcontainers_modules_start_the_image;
}

mod release {
    mod monitored_nodes_serve_metrics;
    mod the_registry_profile_serves_schemas;
    mod tiered_nodes_share_a_store;
}
