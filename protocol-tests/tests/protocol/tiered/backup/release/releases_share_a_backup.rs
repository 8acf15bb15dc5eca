//! Version 0.6.0 and this release continue each other's backup.

use std::fs;
use std::path::Path;

use protocol_tests::broker::binary;
use protocol_tests::{skip, skip_unless_barnabas};

use crate::tiered::backup::site::Site;
use crate::tiered::numbered::{assert_log, write};

/// So many partitions make this release store its cuts as differences.
const PARTITIONS: i32 = 600;
const RECORDS: i64 = 2000;

fn pack_bytes(site: &Site) -> u64 {
    let packs = site.objects("packs").into_iter();
    packs.map(|it| fs::metadata(it).unwrap().len()).sum()
}

#[test]
fn an_upgrade_and_a_downgrade_to_the_release_of_the_first_chart_copy_nothing_again() {
    skip_unless_barnabas!();
    let Some(earlier) = std::env::var_os("BARNABAS_FIRST_CHART_BIN") else {
        return skip("BARNABAS_FIRST_CHART_BIN names no binary of Barnabas 0.6.0");
    };
    let earlier = Path::new(&earlier);
    let site = Site::new();
    let mut node = site.prepare(&[]);
    node.broker.use_binary(earlier);
    let client = &mut node.start();
    client.create_topic("t", 1);
    client.create_topic("wide", PARTITIONS);
    write(client, 0..RECORDS);
    node.wait_for_cut();
    node.broker.stop();
    let first_copy = pack_bytes(&site);

    let mut end = RECORDS;
    for release in [&binary(), earlier, &binary()] {
        node.broker.use_binary(release);
        write(&mut node.start(), end..end + 1);
        end += 1;
        node.wait_for_cut();
        node.broker.stop();
    }
    let added = pack_bytes(&site) - first_copy;
    assert!(added < first_copy / 4, "{added} after {first_copy} bytes");
    fs::remove_dir_all(node.broker.log_dir()).unwrap();
    assert_log(&mut node.restore(""), 0..end);
}
