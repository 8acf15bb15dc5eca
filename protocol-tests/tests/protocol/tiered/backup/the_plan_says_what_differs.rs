//! The plan of `barnabas restore` names what will differ from the cluster as it last was.

use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{create_topic, delete_topic, set_option};
use protocol_tests::users::create_user;
use protocol_tests::wire::now_ms;

use super::site::Site;
use crate::tiered::numbered::{LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, write};
use crate::tiered::reads::{EARLIEST_LOCAL, wait_for_offset};

#[test]
fn an_earlier_cut_is_compared_with_the_newest_one() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[AUTHORIZER, ALLOW_EVERYONE]);
    let client = &mut node.start();
    create_topic(client, "t", &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    create_topic(client, "brief", &[("retention.ms", "1")]);
    create_user(client, "ann", "leaked");
    acls::create(client, [acl("Allow Read Topic secrets")]);
    node.wait_for_cut();
    let at = now_ms();
    node.wait_for_cut();
    write(client, 0..3);
    wait_for_offset(client, EARLIEST_LOCAL, 2);
    set_option(client, "t", "segment.ms", "86400000");
    delete_topic(client, "brief");
    client.create_topic("shop-totals-changelog", 1);
    create_user(client, "ann", "new");
    create_user(client, "bob", "new");
    acls::delete(client, acl("Allow Read Topic secrets"));
    node.wait_for_cut();
    node.destroy();

    node.expect(
        &format!("restore --at {at}"),
        0,
        &[
            "--at is read as ",
            "The former brokers were 1.",
            " on broker 1.",
            "Topics that are lost:\n    shop-totals-changelog\n",
            "Deleted topics that return:\n    brief\n",
            "Records that are lost:\n    t: up to 3\n",
            "topic t: segment.ms is unset instead of 86400000\n",
            "Users that are lost:\n    bob\n",
            "Users whose former passwords return:\n    ann\n",
            "Deleted ACLs that return:\n    ALLOW User:ANONYMOUS from * to READ on TOPIC:LITERAL:secrets\n",
            "that this cut does not use, of t.",
            "all restored records in brief",
            "The backup shows these: the owner of shop-totals-changelog.",
        ],
    );
    node.expect("restore --at 2999-01-01T00:00", 2, &["add the zone"]);
}

#[test]
fn a_topic_that_a_client_has_created_again_does_not_hide_the_deleted_one() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    for offset in 0..3 {
        write(client, offset..offset + 1);
        node.wait_for_cut();
    }
    delete_topic(client, "t");
    for other in ["a", "b", "c", "d"] {
        client.create_topic(other, 1);
        node.wait_for_cut();
    }
    client.create_topic("t", 1);
    node.wait_for_cut();
    let earlier = "an earlier topic t, with 1 partition and 3 offsets";
    let line = "restore --topic t --as copy --execute";
    node.expect(line, 1, &["this topic is empty", earlier]);
    write(client, 0..1);
    node.wait_for_cut();
    node.expect(line, 0, &[earlier]);
}
