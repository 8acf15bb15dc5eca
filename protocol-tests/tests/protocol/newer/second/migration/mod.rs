//! The move from Apache Kafka and back, by the commands of `docs/deploy/migration.md`.

mod operator;

mod release {
    mod clusters_move_under_load;
    mod controllers_keep_committed_records;
}
