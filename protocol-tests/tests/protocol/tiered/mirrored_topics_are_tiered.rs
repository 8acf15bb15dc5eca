//! The mirror between two clusters with tiered storage.

use protocol_tests::mirror::{Sites, stop};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::delete_records;
use protocol_tests::wire::{Connection, metadata};

use super::numbered::{assert_log, create_with_remote_part, write};
use super::reads::{EARLIEST, EARLIEST_LOCAL, wait_for_offset};
use super::store::Store;

const TIERED_COPIES: &str = "--topics t --topic-config remote.storage.enable=true \
    --topic-config local.retention.bytes=1 --topic-config internal.segment.bytes=1024";

#[test]
fn remote_records_are_copied_to_another_store_and_a_remote_tail_bars_the_way_back() {
    skip_unless_barnabas!();
    let stores = [Store::new(), Store::new()];
    let [first, second] = stores.each_ref().map(|it| it.start_node(&[]));
    let source = &mut Connection::open(&first);
    let target = &mut Connection::open(&second);
    create_with_remote_part(source);
    let sites = Sites::new(&first.bootstrap(), &second.bootstrap());
    let mirror = sites.start(TIERED_COPIES);
    assert_eq!(target.call(12, &metadata("t")).topics[0].error_code, 0);
    wait_for_offset(target, EARLIEST_LOCAL, 9);
    delete_records(source, "t", 3);
    wait_for_offset(target, EARLIEST, 3);
    stop(&mirror);

    write(source, 10..13);
    wait_for_offset(source, EARLIEST_LOCAL, 12);
    sites.expect("promote --all --allow-loss --execute", 0, &[]);
    write(target, 10..11);
    assert_log(target, 3..11);
    let reverse = "reverse --all --source-server SOURCE --execute";
    sites
        .reversed()
        .expect(reverse, 1, &["in remote storage already"]);
    assert_log(source, 3..13);
}
