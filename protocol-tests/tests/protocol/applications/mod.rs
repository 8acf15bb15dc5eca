//! Programs that others have written for Apache Kafka, and that judge a cluster by their own rules.

mod release {
    mod debezium_is_exactly_once;
    mod flink_is_exactly_once;
    mod kills;
    mod mirror_maker_is_exactly_once;
    mod older_java_clients_work;
    mod trogdor_gets_its_records_back;
}
