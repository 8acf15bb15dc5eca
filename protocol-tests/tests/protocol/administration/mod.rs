//! Topics, options and Kafka's command-line tools on one node.

mod administration_takes_effect_at_once;
mod controller_responses_match_kafka;
mod descriptions_match_kafka_in_detail;
mod log_levels_can_be_changed;
mod metadata_changes_are_atomic_for_clients;
mod reported_administration_bugs_are_absent;
mod telemetry_requests_match_kafka;
mod tools_print_json;
mod tools_read_every_row;
mod tools_report_only_what_they_see;

#[cfg(feature = "later-tiers")]
mod second {
    mod built_in_cluster_tools_match_kafka;
    mod built_in_data_tools_match_kafka;
    mod built_in_tools_match_kafka;
    mod clients_push_their_metrics;
    mod declared_resources_are_applied;
    mod prometheus_reads_the_metrics;
    mod tools_match_kafka;
    mod top_and_capacity_read_a_cluster;
}
