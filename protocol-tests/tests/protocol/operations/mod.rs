//! Starts, stops, wrong options, upgrades and the scripts of the project.

mod broker_starts_and_stops;
mod data_of_earlier_releases_is_readable;
mod every_test_file_is_compiled;
mod the_log_explains;
mod wrong_options_do_no_harm;

#[cfg(feature = "later-tiers")]
mod second {
    mod health_checks_describe_the_node;
    mod metrics_show_the_node;
    mod mistakes_and_failures_are_handled_clearly;
    mod scripts_and_linters_work;
}
