//! Applications are tested with `barnabas dev` and then run on clusters with lower feature levels.
//! So the tests of groups, which start nodes with the default levels, must also pass at those of `dev`.

use protocol_tests::features::repeat_at_dev_levels;
use protocol_tests::skip_unless_barnabas;

#[test]
fn requests_of_groups_get_the_same_responses() {
    skip_unless_barnabas!();
    repeat_at_dev_levels(&[
        "groups::consumer_groups_follow_kip_848::",
        "groups::offsets_end_with_their_topic::",
        "groups::reported_group_bugs_are_absent::",
        "queues::reported_share_bugs_are_absent::",
        "queues::share_groups_are_coordinated::",
    ]);
}

#[test]
fn stock_clients_drop_their_patterns() {
    skip_unless_barnabas!();
    repeat_at_dev_levels(&["::members_drop_their_patterns::"]);
}

mod release {
    use super::*;

    #[test]
    fn stock_clients_read_every_record() {
        skip_unless_barnabas!();
        repeat_at_dev_levels(&["::groups_read_every_record::"]);
    }
}
