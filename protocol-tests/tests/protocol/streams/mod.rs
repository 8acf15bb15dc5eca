//! Streams groups, for which the model is Apache Kafka 4.4.

mod second {
    mod applications_count_exactly_once;
    mod built_in_streams_groups_match_kafka;
    mod streams_groups_match_kafka;
}
