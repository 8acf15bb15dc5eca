//! The calls of the web console, without a browser.

mod a_controller_serves_it_too;
mod calls_show_and_change_the_cluster;
mod lost_records_are_counted;
mod only_brokers_act_for_users;
mod operators_need_no_other_console;
mod other_pages_are_refused;
mod records_are_as_people_see_them;
mod subjects_are_changed_as_seen;
mod the_broker_reports_its_activity;
mod traffic_is_analyzed;
mod unknown_lag_is_shown_as_unknown;
pub(crate) mod users_see_what_acls_allow;

#[cfg(feature = "later-tiers")]
mod release_alone {
    mod the_console_is_quick;
}
