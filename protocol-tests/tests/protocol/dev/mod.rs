//! `barnabas dev` and its control API.

mod failed_tests_get_a_report;
mod faults_hit_what_they_match;
mod leaders_move_on_request;
mod running_clients_survive_a_reset;
mod settings_fit_the_tests;
mod tests_take_turns;
mod the_clock_advances;
mod the_console_producer_writes_once;
mod tiered_topics_are_counted_and_reset;
mod waits_end_at_their_condition;

#[cfg(feature = "later-tiers")]
mod second {
    mod clients_meet_injected_faults;
    mod controls_do_not_reach_production;
    pub(crate) mod nodes_stop_and_start;
    mod resets_leave_nothing_behind;
    mod the_command_starts_and_ends;
    mod the_manual_works;
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    mod starts_and_resets_are_quick;
}
