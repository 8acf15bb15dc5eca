//! Tiered storage in a bucket of MinIO, and its comparison with Apache Kafka 4.4.

/// Starts MinIO, or skips the calling test.
macro_rules! start_minio {
    () => {{
        protocol_tests::skip_unless_barnabas!();
        let Some(minio) = protocol_tests::minio::Minio::start() else {
            return protocol_tests::skip("MinIO is not installed");
        };
        minio
    }};
}

pub(crate) mod proxy;
pub(crate) mod topic;

mod second {
    mod a_failing_bucket_costs_no_record;
    mod brokers_agree_on_their_store;
    mod killed_nodes_lose_no_remote_record;
    mod many_partitions_share_a_bucket;
    mod other_servers_work;
    mod restores_cope_with_their_server;
    mod roles_give_keys;
    mod tiered_topics_match_kafka;
    mod wrong_options_are_named;
}

mod release_alone {
    mod remote_storage_is_cheap;
}
