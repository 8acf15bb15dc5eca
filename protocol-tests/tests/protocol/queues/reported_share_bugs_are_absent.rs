//! Reports about share sessions in other brokers and clients, with raw requests.

use protocol_tests::share::{
    ACCEPT, EARLIEST, GAP, Member, QUICK_GROUPS, RENEW, Session, set_group_options,
    start_offset_and_lag,
};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, KafkaRelease};

const INVALID_REQUEST: i16 = 42;
const INVALID_RECORD_STATE: i16 = 121;
const SHARE_SESSION_NOT_FOUND: i16 = 122;
const INVALID_SHARE_SESSION_EPOCH: i16 = 123;

#[test]
fn sessions_keep_to_their_epochs_and_release_at_their_end() {
    KafkaRelease::V4_4.select();
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic_with_leaders("jobs", 1), 0);
    client.produce("jobs", -1, &[b"0", b"1", b"2", b"3", b"4"]);
    for version in [1, 2] {
        let group = format!("version-{version}");
        let long_locks = ("share.record.lock.duration.ms", "60000");
        set_group_options(&mut client, &group, &[EARLIEST, long_locks]);
        Member::join(&mut client, &group, &["jobs"]);
        let [mut ann, mut bob] = [(); 2].map(|()| Session::new(&broker, &group, partition));
        ann.version = version;
        bob.version = version;

        let opening = ann.try_fetch(&[(0..=0, ACCEPT)]).unwrap();
        assert_eq!(opening.error_code, INVALID_REQUEST);
        ann.epoch = 1;
        assert_eq!(ann.fetch().error_code, SHARE_SESSION_NOT_FOUND);
        ann.epoch = 0;
        assert_eq!(ann.fetch_some().acquired, [(0..=4, 1)]);
        ann.epoch += 1;
        assert_eq!(ann.fetch().error_code, INVALID_SHARE_SESSION_EPOCH);
        ann.epoch -= 1;

        assert_eq!(bob.fetch().acquired, []);
        let of_other = bob.acknowledge(&[(0..=0, ACCEPT)]);
        assert_eq!(of_other, INVALID_RECORD_STATE);
        let renewal = if version == 2 { 0 } else { INVALID_REQUEST };
        assert_eq!(ann.acknowledge(&[(0..=4, RENEW)]), renewal);

        assert_eq!(ann.close(&[(0..=0, ACCEPT), (2..=3, GAP)]), 0);
        ann.epoch = 1;
        assert_eq!(ann.fetch().error_code, SHARE_SESSION_NOT_FOUND);
        let mut released = Vec::new();
        while released.len() < 2 {
            released.extend(bob.fetch_some().acquired);
        }
        assert_eq!(released, [(1..=1, 2), (4..=4, 2)]);
        assert_eq!(bob.acknowledge(&[(1..=1, ACCEPT), (4..=4, ACCEPT)]), 0);
        let progress = start_offset_and_lag(&mut client, &group, ("jobs", 0));
        assert_eq!(progress.map(|(_, lag)| lag), Some(0));
    }
}
