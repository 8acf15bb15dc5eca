//! The shop on disks that lose power.

use protocol_tests::shop::power_cuts;
use protocol_tests::skip_unless_barnabas;

fn cuts() -> usize {
    std::env::var("PROTOCOL_TESTS_CUTS").map_or(12, |it| it.parse().unwrap())
}

#[test]
fn and_nothing_with_the_option() {
    skip_unless_barnabas!();
    power_cuts::with_syncs(cuts());
}

#[test]
fn and_keep_the_best_log_without_it() {
    skip_unless_barnabas!();
    power_cuts::without_syncs(cuts());
}
