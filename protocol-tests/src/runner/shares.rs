//! The share of the machine that each test gets, the order of the starts, and the quick tests.
//!
//! An entry names a module or a test by one or more parts of its path. The list of the slowest
//! tests at the end of a run shows wall time and CPU time, from which the share follows.

use super::programs::Test;
use super::schedule::Share;

/// The first entry that matches a test applies. Other tests get one core, and start after these.
/// Slow tests come first, so that none of them runs alone at the end.
#[rustfmt::skip]
const SHARES: &[(&str, Share)] = &[
    ("first_record_is_served_within_60_ms", Share::WholeMachine),
    ("three_nodes_take_a_record_within_150_ms", Share::WholeMachine),
    ("a_week_passes_in_under_a_second", Share::WholeMachine),
    ("compacted_logs_are_the_same_as_with_kafka", Share::OneCore),
    ("clusters_move_under_load", Share::OneCore),
    ("controllers_keep_committed_records", Share::None),
    ("unit::sim::seeds", Share::OneCore),
    ("a_java_group_migrates_back_to_the_classic_protocol", Share::OneCore),
    ("a_java_group_migrates_to_the_consumer_protocol", Share::OneCore),
    ("java_group_members_read_every_record", Share::OneCore),
    ("cooperative_java_group_members_read_every_record", Share::OneCore),
    ("java_consumer_protocol_members_read_every_record", Share::OneCore),
    ("under_an_apache_kafka_controller", Share::None),
    ("under_a_barnabas_controller", Share::None),
    ("mixed_clusters_replicate_both_ways", Share::OneCore),
    ("clusters_lose_nothing_under_load", Share::OneCore),
    ("twenty_consumers_share_a_partition", Share::OneCore),
    ("share_groups_move_between_brokers", Share::OneCore),
    ("applications_count_exactly_once", Share::OneCore),
    ("clusters_change_under_load", Share::OneCore),
    ("the_commands_of_the_page_work", Share::None),
    ("a_gated_rolling_restart_causes_no_error", Share::OneCore),
    ("health_checks_gate_restarts", Share::None),
    ("health_checks_describe_the_node", Share::None),
    ("clients_use_transactions", Share::OneCore),
    ("the_log_explains::partitions", Share::None),
    ("nodes_log_in_at_each_other", Share::None),
    ("alerts_fire_for_their_faults", Share::None),
    ("prometheus_shows_a_known_load", Share::None),
    ("transactions_survive_crashes", Share::OneCore),
    ("a_request_takes_few_instructions_and_allocations", Share::OneCore),
    ("kafka_log_directories_are_usable", Share::None),
    ("acknowledged_records_survive_kills", Share::None),
    ("recorded_requests_get_the_responses_of_kafka", Share::None),
    ("idle_broker_makes_no_system_calls", Share::None),
    ("idle_partitions_are_not_read", Share::None),
    ("a_scrape_leaves_no_work_for_an_idle_node", Share::None),
    ("metrics_show_the_cluster", Share::None),
    ("large_groups_rebalance_evenly", Share::None),
    ("groups_read_every_record", Share::None),
    ("groups_outlast_a_full_disk", Share::None),
    ("records_outlast_trouble", Share::None),
    ("clients_keep_to_their_quotas", Share::None),
    ("the_metrics_of_librdkafka_and_franz_go_appear_and_end", Share::None),
    ("kcat_returns_every_byte", Share::None),
    ("librdkafka_meets_each_fault", Share::None),
    ("clients_log_in::sessions", Share::None),
    ("protocol::containers", Share::None),
    ("kubernetes_example_forms_a_cluster", Share::None),
    ("quorum_survives_lost_controllers", Share::None),
    ("acls_are_enforced", Share::None),
    ("declared_resources_are_applied::a_dry_run_fails_without_a_controller", Share::None),
    ("declared_resources_are_applied::a_single_broker_starts_although_the_variable_needs_three", Share::None),
    ("declared_resources_are_applied::brokers_that_start_together_wait_for_each_other_but_not_at_a_restart", Share::None),
    ("nodes_stop_and_start", Share::None),
    ("the_clock_advances", Share::None),
    ("leaders_move_on_request", Share::None),
    ("quorum_is_never_split", Share::None),
    ("voters_change_at_run_time", Share::None),
    ("brokers_are_fenced_only_on_proof", Share::None),
    ("partitions_outlast_failing_replicas", Share::None),
    ("reassignments_keep_to_their_throttles", Share::None),
    ("replicas_return_after_losses", Share::None),
    ("followers_serve_consumers", Share::None),
    ("consumers_read_in_their_rack", Share::None),
    ("topics_outlast_a_lost_rack", Share::None),
    ("reported_replication_bugs_are_absent", Share::None),
    ("listeners_enforce_connection_limits", Share::None),
    ("lost_writes_leave_no_holes", Share::None),
    ("mistakes_and_failures_are_handled_clearly", Share::None),
    ("pipelined_requests_are_answered_in_order", Share::None),
    ("the_data_tools_find_their_brokers_in_a_cluster_that_loses_one", Share::None),
    ("built_in_cluster_tools_match_kafka", Share::None),
    ("top_and_capacity_read_a_cluster", Share::None),
    ("clients_see_no_error_while_brokers_are_added_and_drained", Share::OneCore),
    ("balance_moves_replicas", Share::None),
    ("reported_group_bugs_are_absent", Share::None),
    ("share_probes_match_kafka", Share::None),
    ("console_share_consumer_reports_trouble", Share::None),
    ("reported_transaction_bugs_are_absent", Share::None),
];

/// The tests of `scripts/test quick`, which start no Java and no container.
const QUICK: &[&str] = &[
    "unit",
    "harness",
    "protocol::requests",
    "administration_takes_effect_at_once",
    "broker_starts_and_stops",
    "consumer_groups_follow_kip_848",
    "deleted_files_are_closed",
    "logins_are_required",
    "metadata_changes_are_atomic_for_clients",
    "reported_share_bugs_are_absent",
    "reported_storage_bugs_are_absent",
    "reported_transaction_bugs_are_absent",
    "retention_deletes_old_segments",
];

fn matches(entry: &str, test: &Test) -> bool {
    format!("::{}::", test.name).contains(&format!("::{entry}::"))
}

/// Returns the tests with their shares, in the order in which they should start.
pub(super) fn assign(tests: Vec<Test>) -> Vec<(Share, Test)> {
    let rank = |test: &Test| SHARES.iter().position(|(entry, _)| matches(entry, test));
    let mut ranked: Vec<_> = tests.into_iter().map(|it| (rank(&it), it)).collect();
    ranked.sort_by_key(|(rank, _)| rank.unwrap_or(usize::MAX));
    let share = |rank: Option<usize>| rank.map_or(Share::OneCore, |at| SHARES[at].1);
    let shares = ranked.into_iter().map(|(rank, test)| (share(rank), test));
    shares.collect()
}

pub fn is_quick(test: &Test) -> bool {
    QUICK.iter().any(|entry| matches(entry, test))
}

/// Returns the entries that match none of all tests, as after the renaming of a test.
pub fn unused_entries(all: &[Test]) -> Vec<&'static str> {
    let entries = SHARES.iter().map(|(entry, _)| entry).chain(QUICK).copied();
    let is_unused = |entry: &&str| !all.iter().any(|test| matches(entry, test));
    entries.filter(is_unused).collect()
}
