//! A restore onto a disk that is too small is refused before it loads anything.

use std::fs;

use protocol_tests::log_dirs::{SmallFileSystem, names_in};
use protocol_tests::skip_unless_barnabas;

use crate::tiered::backup::site::Site;

#[test]
fn a_small_disk_is_refused_and_the_remains_of_an_attempt_count_as_free() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    for _ in 0..16 {
        client.produce("t", -1, &[&[0; 1 << 18]]);
    }
    node.wait_for_cut();
    node.destroy();
    let dir = node.broker.log_dir();

    let Some(small) = SmallFileSystem::mount(&dir, "2m") else {
        return;
    };
    node.expect(
        "restore",
        0,
        &["Before --execute: this node needs at least 4.19"],
    );
    node.expect("restore --execute", 1, &["only 2.097 MB free"]);
    assert!(names_in(&dir).is_empty());
    node.expect(
        "restore --execute --skip-space-check",
        1,
        &["No space left"],
    );
    drop(small);

    let large = SmallFileSystem::mount(&dir, "64m").unwrap();
    fs::write(dir.join("restore-unfinished"), "").unwrap();
    large.fill();
    assert_eq!(node.restore("").end_offset("t", 0), 16);
}
