//! What the broker may cost: time, memory, instructions and system calls.

mod second {
    mod fetched_records_are_sent_with_sendfile;
    mod idle_workers_keep_no_memory;
    mod requests_stay_within_their_cost_limits;
}

mod release {
    mod idle_broker_makes_no_system_calls;
    mod idle_connections_are_cheap;
    mod idle_partitions_are_not_read;
    mod metrics_are_cheap;
    mod new_nodes_are_small;
    mod thousands_of_partitions_need_few_descriptors;
}

mod release_alone {
    mod backups_are_cheap;
    mod first_record_is_served_within_60_ms;
    mod many_acls_are_cheap;
}
