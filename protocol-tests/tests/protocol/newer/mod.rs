//! What Kafka 4.2 to 4.4 have added.

mod a_refused_start_changes_no_byte;
mod cluster_tool_lists_api_versions;

#[cfg(feature = "later-tiers")]
mod second {
    mod check_predicts_a_takeover;
    mod directories_of_newer_releases_go_back;
    mod migration;
    mod newer_api_versions_match_kafka;
    mod newer_levels_match_kafka;
    mod newer_options_match_kafka;
}
