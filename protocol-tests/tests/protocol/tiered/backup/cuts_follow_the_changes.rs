//! Cuts stay complete while leaders change, and those of a large cluster stay small.

use std::fs;
use std::path::{Path, PathBuf};

use protocol_tests::skip_unless_barnabas;

use super::site::Site;
use crate::tiered::numbered::{assert_log, write};

/// With their metadata, so many partitions make a cut large enough to be stored as a difference.
const PARTITIONS: i32 = 600;

fn size(object: &Path) -> u64 {
    fs::metadata(object).map_or(0, |it| it.len())
}

/// The first copy of the newest base. Only a base has two objects here.
fn newest_base(site: &Site) -> PathBuf {
    let packs = site.objects("packs");
    let second_copy = packs.iter().rfind(|it| it.extension().unwrap() == "1");
    second_copy.expect("a base").with_extension("0")
}

#[test]
fn the_cuts_of_a_large_cluster_are_small_and_survive_a_lost_copy_of_their_base() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    client.create_topic("wide", PARTITIONS);
    node.wait_for_cut();
    // A base from before all partitions were saved is replaced only after several cuts.
    let mut end = 0;
    node.broker.wait_until("a cut is far below its base", || {
        write(client, end..end + 1);
        end += 1;
        node.wait_for_cut();
        let last = size(&site.objects("cuts").pop().unwrap());
        end >= 3 && last * 4 < size(&newest_base(&site))
    });
    node.destroy();
    fs::remove_file(newest_base(&site)).unwrap();
    let client = &mut node.restore("");
    assert_log(client, 0..end);
    assert_eq!(client.end_offset("wide", PARTITIONS - 1), 0);
    node.wait_for_cut();
    node.expect("backup verify", 0, &["is intact"]);
}

#[test]
fn a_base_stays_for_as_long_as_a_cut_needs_it() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[("backup.retention.ms", "0")]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    client.create_topic("wide", PARTITIONS);
    node.wait_for_cut();
    let first_base = site.objects("packs").remove(0);
    let mut end = 0;
    node.broker.wait_until("a later base has replaced it", || {
        write(client, end..end + 1);
        end += 1;
        !first_base.exists()
    });
    node.wait_for_cut();
    node.broker.kill();
    node.expect("backup verify", 0, &["is intact"]);

    // The last cut before a stop needs none, so an earlier release can continue it.
    node.start();
    node.wait_for_cut();
    node.broker.stop();
    for object in site.objects("packs") {
        if object.extension().unwrap() == "1" {
            fs::remove_file(object.with_extension("0")).unwrap();
            fs::remove_file(object).unwrap();
        }
    }
    fs::remove_dir_all(node.broker.log_dir()).unwrap();
    assert_log(&mut node.restore(""), 0..end);
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::BrokerKind;
    use protocol_tests::cluster::{Cluster, Roles};
    use protocol_tests::metrics::MetricsEndpoint;

    use super::*;
    use crate::tiered::backup::site::wait_for_cut;
    use crate::tiered::store::expect_of;

    #[test]
    fn moves_and_elections_leave_nearly_all_cuts_complete() {
        const CUTS: usize = 12;
        skip_unless_barnabas!();
        let site = Site::new();
        let mut cluster = Cluster::prepare(
            &[(BrokerKind::Barnabas, Roles::Both); 3],
            &site.options(&[("controller.quorum.fetch.timeout.ms", "2000")]),
        );
        let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
        cluster.start_all();
        let topics = ["a", "b", "c", "d"];
        for topic in topics {
            cluster.create_topic_on(topic, &[&[1, 2]], &[]);
        }
        wait_for_cut(cluster.node(1), metrics);
        let earlier = site.objects("cuts").len();
        let mut targets = [[2, 3], [3, 1], [1, 2]].into_iter().cycle();
        cluster.wait_until("enough cuts are written", || {
            let target = targets.next().unwrap();
            for topic in topics {
                cluster.write(topic, &["record"]);
                cluster.move_partition(topic, &target);
            }
            site.objects("cuts").len() >= earlier + CUTS
        });
        let cuts = site.objects("cuts").split_off(earlier);
        let complete = cuts
            .iter()
            .filter(|it| it.extension().unwrap() == "complete");
        // On a busy machine, a handover can take longer than a round waits for it.
        assert!(complete.count() >= CUTS * 3 / 4, "{cuts:#?}");
        expect_of(cluster.node(1), "backup verify", 0, &["is intact"]);
    }
}
