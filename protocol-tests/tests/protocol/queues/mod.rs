//! Share groups, for which the model is Apache Kafka 4.4.

mod a_missing_state_stops_no_queue;
mod dead_letters_are_never_lost;
mod leaders_hand_out_records;
#[cfg(feature = "later-tiers")]
mod libraries;
mod reported_share_bugs_are_absent;
mod share_coordinator_keeps_state;
mod share_groups_are_coordinated;

#[cfg(feature = "later-tiers")]
mod second {
    mod clients_acknowledge_records;
    mod console_share_consumer_matches_kafka;
    mod console_share_consumer_reports_trouble;
    mod records_outlast_trouble;
    mod share_groups_take_bounded_resources;
    mod share_probes_match_kafka;
    mod share_tools_match_kafka;
    mod the_commands_of_the_page_print_its_output;
    mod twenty_consumers_share_a_partition;
}

#[cfg(feature = "later-tiers")]
mod release {
    mod share_groups_move_between_brokers;
}
