//! What Kafka 4.2 to 4.4 have added.

mod newer_api_versions_match_kafka;
