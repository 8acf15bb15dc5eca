//! What Kafka 4.2 to 4.4 have added.

mod check_predicts_a_takeover;
mod migration;
mod newer_api_versions_match_kafka;
mod newer_options_match_kafka;
