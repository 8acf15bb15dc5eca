//! The shop changes its cluster by the two procedures of the manual that use the mirror.

use protocol_tests::shop::{moving_in, second_site};
use protocol_tests::skip_unless_barnabas;

#[test]
fn from_apache_kafka() {
    skip_unless_barnabas!();
    moving_in::move_from_kafka();
}

#[test]
fn to_a_second_site_and_back_ten_times() {
    skip_unless_barnabas!();
    let count = std::env::var("PROTOCOL_TESTS_DISASTERS").map_or(10, |it| it.parse().unwrap());
    second_site::lose_and_return(count);
}
