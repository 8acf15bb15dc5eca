//! The rights that the mirror needs on each side.

use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::mirror::{stop, wait_for_output};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::{Connection, str_bytes};

use super::pair::{Pair, commit, wait_for_commit, wait_for_end, write};

const MIRROR: &str = "--source-server SOURCE --topics t";

fn grant(client: &mut Connection, rules: &[&str]) {
    acls::create(client, rules.iter().map(|it| acl(it)));
}

/// The client is ANONYMOUS on both sides. A resource with an ACL allows only what its ACLs name.
#[test]
fn each_missing_right_is_named_and_the_documented_ones_suffice() {
    skip_unless_barnabas!();
    let guarded = [AUTHORIZER, ALLOW_EVERYONE];
    let pair = Pair::start_with(&guarded, &guarded);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..3);
    commit(&mut source, "g", "t", 2);
    let sites = &pair.sites;

    grant(
        &mut source,
        &[
            "Allow Alter Cluster",
            "Allow Create Topic t",
            "Allow Describe Group g",
        ],
    );
    grant(
        &mut target,
        &[
            "Allow Alter Cluster",
            "Allow Describe Topic t",
            "Allow Describe Group g",
        ],
    );
    sites.expect(
        MIRROR,
        1,
        &["the topic t: the mirror needs Read on it at the source"],
    );
    grant(&mut source, &["Allow Describe Topic t"]);
    sites.expect(
        MIRROR,
        1,
        &["the topic t: the mirror needs Read on it at the source"],
    );
    grant(&mut source, &["Allow Read Topic t"]);
    sites.expect(MIRROR, 1, &["Read on its group g at the target"]);
    grant(&mut target, &["Allow Read Group g"]);
    sites.expect(MIRROR, 1, &["DescribeConfigs on it at the source"]);
    grant(&mut source, &["Allow DescribeConfigs Topic t"]);
    sites.expect(
        MIRROR,
        1,
        &[
            "cannot be created at the target",
            "TOPIC_AUTHORIZATION_FAILED",
        ],
    );
    grant(&mut target, &["Allow Create Topic t"]);
    sites.expect(MIRROR, 1, &["this needs ALTER on the topic"]);
    grant(
        &mut target,
        &["Allow Alter Topic t", "Allow DescribeConfigs Topic t"],
    );
    sites.expect(MIRROR, 1, &["this needs WRITE on the topic"]);
    grant(&mut target, &["Allow Write Topic t"]);

    grant(&mut source, &["Deny Describe Group hidden"]);
    let hidden = ["the group hidden: the mirror needs Describe on it at the source"];
    sites.expect(&format!("{MIRROR} --groups g,hidden"), 1, &hidden);
    let mirror = sites.start("--topics t");
    wait_for_end(&mut target, "t", 3);
    wait_for_commit(&mut target, "g", "t", 2);
    sites.expect(&format!("promote {MIRROR} --groups hidden"), 1, &hidden);
    let unseen = format!("promote {MIRROR} --groups hid.* --quiet-time 100ms");
    sites.expect(&unseen, 0, &["no chosen group has offsets"]);
    sites.promote();
    stop(&mirror);

    let reverse = "reverse --all --source-server SOURCE --execute";
    sites
        .reversed()
        .expect(reverse, 1, &["cannot be read at the source"]);
    grant(&mut target, &["Allow Read Topic t"]);
    sites
        .reversed()
        .expect(reverse, 1, &["this needs DELETE on the topic"]);
    grant(
        &mut source,
        &[
            "Allow Delete Topic t",
            "Allow Alter Topic t",
            "Allow Write Topic t",
        ],
    );
    sites
        .reversed()
        .expect(reverse, 0, &["Closed to producers"]);
}

#[test]
fn a_source_that_hides_all_groups_is_not_taken_for_one_without_groups() {
    skip_unless_barnabas!();
    let pair = Pair::start_with(&[AUTHORIZER, ALLOW_EVERYONE], &[]);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..3);
    commit(&mut source, "g", "t", 2);
    let of_ann = acl("Allow Read Group *").with_principal(str_bytes("User:ann"));
    acls::create(&mut source, [of_ann, acl("Allow Alter Cluster")]);
    grant(&mut source, &["Deny Describe Cluster"]);

    let sites = &pair.sites;
    let mirror = sites.start("--topics t");
    let advice = "Grant it Describe on the groups";
    wait_for_output(&mirror, advice);
    sites.wait_for_status("t", |it| it.to_string().contains(advice));
    wait_for_end(&mut target, "t", 3);
    let promote = format!("promote {MIRROR} --quiet-time 100ms");
    let refusal = [advice, "No topic is promoted"];
    sites.expect(&format!("{promote} --execute"), 1, &refusal);
    sites.expect(&format!("{promote} --exclude-groups .*test.*"), 1, &refusal);
    sites.expect(&format!("{promote} --exclude-groups .*"), 0, &[]);
    grant(&mut source, &["Allow Describe Group app-..."]);
    sites.expect(&format!("{promote} --groups app-.*"), 0, &["0 groups"]);

    grant(&mut source, &["Allow Describe Group g..."]);
    sites.wait_for_status("t", |it| it["state"] == "copying");
    wait_for_commit(&mut target, "g", "t", 2);
    sites.expect(&promote, 0, &["may describe only some groups"]);
    let typo = ["the group gg has no offsets in these topics"];
    sites.expect(&format!("{promote} --groups g,gg"), 0, &typo);
}

#[test]
fn a_right_to_a_group_that_is_revoked_later_is_reported() {
    skip_unless_barnabas!();
    let guarded = [AUTHORIZER, ALLOW_EVERYONE];
    let pair = Pair::start_with(&guarded, &guarded);
    let (mut source, mut target) = pair.connect();
    source.create_topic("t", 1);
    write(&mut source, "t", "a", 0..3);
    for group in ["first", "second"] {
        commit(&mut source, group, "t", 1);
    }
    grant(
        &mut source,
        &["Allow Alter Cluster", "Deny Describe Cluster"],
    );
    let sites = &pair.sites;
    let mirror = sites.start("--topics t --groups first,sec.*,typo");
    wait_for_output(&mirror, "the group typo has no offsets");
    for group in ["first", "second"] {
        wait_for_commit(&mut target, group, "t", 1);
    }
    let wait_for_problem = |words: &str| {
        sites.wait_for_status("t", |it| {
            it["state"] == "waiting" && it.to_string().contains(words)
        })
    };

    let at_target = "Deny All Group first";
    grant(&mut target, &[at_target]);
    commit(&mut source, "first", "t", 2);
    wait_for_problem("needs Read on a group at the target");
    acls::delete(&mut target, acl(at_target));
    sites.wait_for_status("t", |it| it["state"] == "copying");

    grant(&mut source, &["Deny All Group second"]);
    let hidden = "the group second: the mirror needs Describe on it at the source";
    wait_for_problem(hidden);
    let promote = format!("promote {MIRROR} --quiet-time 100ms --execute");
    sites.expect(&promote, 1, &[hidden]);
    sites.expect(
        &format!("{promote} --exclude-groups second"),
        0,
        &["writable now"],
    );
}
