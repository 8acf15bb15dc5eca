//! Several nodes: the quorum, replication, failures, and nodes of Apache Kafka.

mod followers_serve_consumers;
mod no_batch_overtakes_a_refused_one;
mod reported_replication_bugs_are_absent;
mod set_up_calls_wait_for_all_brokers;

#[cfg(feature = "later-tiers")]
mod second {
    mod a_cluster_can_be_left_alone;
    mod a_second_cluster_stops;
    mod balance_moves_replicas;
    mod brokers_are_fenced_only_on_proof;
    mod clusters_lose_nothing_under_load;
    mod consumers_read_in_their_rack;
    mod controller_listener_matches_kafka;
    mod health_checks_gate_restarts;
    mod idempotent_producers_lose_nothing;
    mod metrics_show_the_cluster;
    mod mixed_clusters_replicate_both_ways;
    mod partitions_outlast_failing_replicas;
    mod quorum_is_never_split;
    mod quorum_survives_lost_controllers;
    mod reassignments_keep_to_their_throttles;
    mod replicas_and_coordinators_move_between_brokers;
    mod replicas_return_after_losses;
    mod topics_outlast_a_lost_rack;
    mod voters_change_at_run_time;
}

#[cfg(feature = "later-tiers")]
mod release {
    mod cluster_tools_match_kafka;
}
