//! `barnabas mirror --acls`.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_acls_request::AclCreation;
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::mirror::{stop, wait_for_output};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::delete_topic;
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::wire::{Connection, str_bytes};
use serde_json::Value;

use super::pair::{Pair, assert_copied, commit, wait_for_end, write};

const AS_SUPER_USER: &[(&str, &str)] = &[AUTHORIZER, ("super.users", "User:ANONYMOUS")];
const GUARDED: &[(&str, &str)] = &[AUTHORIZER, ALLOW_EVERYONE];

/// Parses a user's name, followed by what `acl` takes.
fn rule(text: &str) -> AclCreation {
    let (user, rest) = text.split_once(' ').unwrap();
    acl(rest).with_principal(str_bytes(&format!("User:{user}")))
}

fn create(client: &mut Connection, rules: &[&str]) {
    acls::create(client, rules.iter().map(|it| rule(it)));
}

/// Waits until a cluster has exactly these ACLs.
#[track_caller]
fn expect(client: &mut Connection, rules: &[&[&str]]) {
    let wanted = rules.concat().into_iter().map(rule).map(|it| {
        let pattern = (it.resource_type, it.resource_pattern_type, it.resource_name);
        (pattern, it.principal, it.operation, it.permission_type)
    });
    let wanted = BTreeSet::from_iter(wanted);
    let mut found = BTreeSet::new();
    poll(LIMIT, || {
        found.clear();
        for of in acls::describe_all(client).resources {
            for it in of.acls {
                let pattern = (of.resource_type, of.pattern_type, of.resource_name.clone());
                found.insert((pattern, it.principal, it.operation, it.permission_type));
            }
        }
        (found == wanted).then_some(())
    });
    assert_eq!(found, wanted);
}

#[test]
fn the_acls_of_what_is_copied_are_created_and_revoked_until_its_promotion() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(AS_SUPER_USER, AS_SUPER_USER);
    let (mut source, mut target) = pair.connect();
    for topic in ["orders", "pay.eu", "other"] {
        source.create_topic(topic, 1);
    }
    commit(&mut source, "shop-1", "orders", 0);
    let lasting = [
        "ann Allow Write Topic orders",
        "ann Allow Read Topic pay....",
        "ann Deny Read Topic pay.secret",
        "bob Allow Describe Topic *",
        "ann Allow Read Group shop...",
        "bob Allow Read Group *",
        "ann Allow Write TransactionalId tx...",
    ];
    let revoked = ["cat Allow Read Topic orders", "bob Deny All Topic pay.eu"];
    let unrelated = [
        "ann Allow All Cluster",
        "ann Allow Read Topic other",
        "ann Allow Read Group billing",
        "ann Allow Read Group bill...",
    ];
    create(&mut source, &[&lasting[..], &revoked, &unrelated].concat());
    let own = ["dan Allow Read Topic orders"];
    create(&mut target, &own);

    let chosen = "--groups shop-[0-9]+ --acls";
    let mirror = pair.sites.start(&format!("--topics orders,pay.* {chosen}"));
    expect(&mut target, &[&lasting, &revoked, &own]);
    wait_for_output(&mirror, "only the target has the ACL [ALLOW User:dan");
    for text in revoked {
        acls::delete(&mut source, rule(text));
    }
    expect(&mut target, &[&lasting, &own]);

    let promote = "promote --source-server SOURCE --quiet-time 200ms --execute";
    pair.sites
        .expect(&format!("{promote} --topics orders"), 0, &[]);
    wait_for_output(&mirror, "left alone");
    acls::delete(&mut source, rule(lasting[0]));
    let later = ["cat Allow Read Topic pay.eu"];
    create(&mut source, &["ann Deny All Topic orders", later[0]]);
    expect(&mut target, &[&lasting, &own, &later]);

    stop(&mirror);
    let last = ["cat Allow Write Topic pay.eu"];
    create(&mut source, &last);
    let dry_run = format!("promote --source-server SOURCE --quiet-time 100ms --all {chosen}");
    pair.sites.expect(&dry_run, 0, &["the target lacks 1 ACL"]);
    pair.sites
        .expect(&format!("{promote} --all {chosen}"), 0, &["writable now"]);
    expect(&mut target, &[&lasting, &own, &later, &last]);
}

#[test]
fn no_wide_allow_opens_what_the_source_denies() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(AS_SUPER_USER, AS_SUPER_USER);
    let (mut source, mut target) = pair.connect();
    for topic in ["deleted", "promoted", "copied"] {
        source.create_topic(topic, 1);
    }
    let first = [
        "eve Allow Read Topic *",
        "eve Deny Read Topic deleted",
        "* Allow Read Group shop-1",
        "eve Deny Read Group shop...",
    ];
    let revoked = "eve Deny Write Topic copied";
    create(&mut source, &[&first[..], &[revoked]].concat());
    let chosen = "--groups shop-[0-9]+ --acls";
    let _mirror = pair
        .sites
        .start(&format!("--topics .* {chosen} --interval 100ms"));
    expect(&mut target, &[&first, &[revoked]]);
    let promote = "promote --source-server SOURCE --quiet-time 100ms";
    pair.sites
        .expect(&format!("{promote} --topics promoted --execute"), 0, &[]);

    // The first DENY has outlasted its grace once the second one is gone.
    acls::delete(&mut source, rule(first[1]));
    delete_topic(&mut source, "deleted");
    acls::delete(&mut source, rule(revoked));
    let later = ["bob Deny Read Topic promoted", "bob Allow Read Topic *"];
    let frozen = ["* Deny Write Topic promoted", "cat Allow Write Topic *"];
    create(&mut source, &[later, frozen].concat());
    expect(&mut target, &[&first, &later]);
    let words = [
        "Note: the ACL [ALLOW User:cat",
        "lacks a DENY that overrides it",
    ];
    pair.sites
        .expect(&format!("{promote} --topics copied {chosen}"), 0, &words);
}

#[test]
fn missing_rights_are_named_and_no_copied_acl_locks_out_the_mirror() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(AS_SUPER_USER, GUARDED);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    let command = "--source-server SOURCE --topics t --acls";
    create(
        &mut target,
        &["ANONYMOUS Allow Alter Cluster", "ann Allow Alter Cluster"],
    );
    let own = ["ANONYMOUS Allow All Topic t", "ann Allow Alter Cluster"];
    create(&mut target, &own[..1]);
    let copied = ["bob Allow Read Topic t", "* Deny Delete Topic t"];
    let withheld = [
        "* Deny Write Topic t",
        "bob Allow Write Topic t",
        "ANONYMOUS Deny Write Topic *",
    ];
    create(&mut source, &[&copied[..], &withheld].concat());

    let mirror = pair.sites.start("--topics t --acls");
    let operator = ["ANONYMOUS Allow Alter Cluster"];
    expect(&mut target, &[&operator, &own, &copied]);
    wait_for_output(&mirror, "would lock out an operator");
    write(&mut source, "t", "a", 0..3);
    wait_for_end(&mut target, "t", 3);
    stop(&mirror);

    create(&mut target, &["ANONYMOUS Allow Describe Cluster"]);
    acls::delete(&mut target, rule(operator[0]));
    pair.sites
        .expect(command, 1, &["needs Alter on the cluster at the target"]);
}

#[test]
fn a_deny_of_everything_still_closes_a_topic_to_its_readers() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(AS_SUPER_USER, GUARDED);
    let (mut source, mut target) = pair.connect();
    for topic in ["t", "t.promoted"] {
        source.create_topic(topic, 1);
    }
    let own = [
        "ANONYMOUS Allow Alter Cluster",
        "ANONYMOUS Allow All Topic t...",
    ];
    create(&mut target, &own);
    let earlier = ["bob Allow Read Topic t"];
    create(&mut source, &earlier);
    let mirror = pair.sites.start("--topics t.+,t --acls --interval 100ms");
    expect(&mut target, &[&own, &earlier]);
    let promote = "promote --source-server SOURCE --quiet-time 100ms --acls --topics";
    pair.sites
        .expect(&format!("{promote} t.promoted --execute"), 0, &[]);

    let denial = "* Deny All Topic t...";
    create(&mut source, &[denial]);
    let parts = ["* Deny Read Topic t", "* Deny Delete Topic t"];
    expect(&mut target, &[&own, &earlier, &parts]);
    wait_for_output(&mirror, "only Read and Delete are denied there");
    write(&mut source, "t", "a", 0..3);
    wait_for_end(&mut target, "t", 3);
    let words = [
        "the target gets the ACL [DENY User:*",
        "If it only freezes the source",
    ];
    pair.sites.expect(&format!("{promote} t"), 0, &words);
    acls::delete(&mut source, rule(denial));
    expect(&mut target, &[&own, &earlier]);
}

#[test]
fn a_topic_gets_no_records_while_the_target_lacks_an_acl_that_protects_it() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(AS_SUPER_USER, GUARDED);
    let (mut source, mut target) = pair.connect();
    for topic in ["old", "public"] {
        source.create_topic(topic, 1);
    }
    let _mirror = pair.sites.start("--topics .* --acls");
    write(&mut source, "old", "a", 0..1);
    wait_for_end(&mut target, "old", 1);

    // From here on, the target refuses the mirror's ACLs.
    create(&mut target, &["ANONYMOUS Allow Describe Cluster"]);
    let protections = ["eve Deny Read Topic old", "ann Allow Read Topic new"];
    create(&mut source, &protections);
    source.create_topic("new", 1);
    write(&mut source, "new", "a", 0..2);
    for topic in ["old", "new"] {
        let is_held = |status: &Value| {
            let text = status.to_string();
            text.contains("its records wait for its ACLs, and are not counted meanwhile; not all ACLs are copied")
        };
        assert_eq!(
            pair.sites.wait_for_status(topic, is_held)["state"],
            "waiting"
        );
    }
    write(&mut source, "old", "a", 1..2);
    for end in 1..=3 {
        write(&mut source, "public", "a", end - 1..end);
        wait_for_end(&mut target, "public", end);
    }
    assert_eq!(target.end_offset("old", 0), 1);
    assert_eq!(target.end_offset("new", 0), 0);
    let cause = ["reported: its records wait for its ACLs"];
    pair.sites
        .expect("promote --topics old --allow-loss", 0, &cause);
    let planned = "promote --topics old --source-server SOURCE --quiet-time 100ms --timeout 100ms";
    pair.sites
        .expect(planned, 1, &["reports: its records wait for its ACLs"]);

    for text in protections {
        acls::delete(&mut source, rule(text));
    }
    for topic in ["old", "new"] {
        assert_copied(&mut source, &mut target, topic);
    }
}

#[test]
fn no_topic_gets_records_while_the_acls_cannot_be_compared() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(AS_SUPER_USER, GUARDED);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    let _mirror = pair.sites.start("--topics t --acls");
    write(&mut source, "t", "a", 0..1);
    wait_for_end(&mut target, "t", 1);
    create(&mut target, &["ann Allow Alter Cluster"]);
    let problem = "are not counted meanwhile; not all ACLs are copied: --acls needs Alter";
    pair.sites
        .wait_for_status("t", |it| it.to_string().contains(problem));
}

#[test]
fn a_side_without_an_authorizer_or_without_the_right_to_describe_is_named() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(GUARDED, &[]);
    let command = "--source-server SOURCE --topics t --acls";
    pair.sites
        .expect(command, 1, &["an authorizer, and the target has none"]);
    create(&mut pair.connect().0, &["ann Allow Alter Cluster"]);
    pair.sites
        .expect(command, 1, &["needs Describe on the cluster at the source"]);
}
