//! Share groups, for which the model is Apache Kafka 4.4.

mod dead_letters_are_never_lost;
mod leaders_hand_out_records;
mod records_outlast_trouble;
mod reported_share_bugs_are_absent;
mod share_coordinator_keeps_state;
mod share_groups_are_coordinated;
mod share_groups_take_bounded_resources;
mod share_tools_match_kafka;
