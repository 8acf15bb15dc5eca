//! The shop beside a churn of topics, groups, producers and connections. `scripts/soak` runs it for hours.

use std::time::Duration;

use protocol_tests::shop::soak;
use protocol_tests::skip_unless_barnabas;

#[test]
fn beside_short_lived_jobs() {
    skip_unless_barnabas!();
    let seconds = std::env::var("PROTOCOL_TESTS_SECONDS").map_or(900, |it| it.parse().unwrap());
    soak::run(Duration::from_secs(seconds));
}
