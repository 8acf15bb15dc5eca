//! The shop loses all its disks, and is restored from the store.

use std::time::Duration;

use protocol_tests::shop::disasters::Disasters;
use protocol_tests::shop::troubled_restores::Trouble;
use protocol_tests::skip_unless_barnabas;

const TWO: Disasters = Disasters {
    count: 2,
    options: "backup.interval.ms=500\n",
    loss_max: Duration::from_secs(5),
    uptime: Duration::from_secs(3),
    troubles: &[Trouble::Kills, Trouble::RemovedObject],
};

#[test]
fn twice() {
    skip_unless_barnabas!();
    TWO.happen();
}

mod release {
    use super::*;

    const TROUBLES: &[Trouble] = &[
        Trouble::Kills,
        Trouble::RemovedObject,
        Trouble::None,
        Trouble::Kills,
        Trouble::StoreIsAway(Duration::from_secs(5)),
        Trouble::RemovedObject,
        Trouble::Kills,
        Trouble::StoreIsAway(Duration::from_secs(120)),
    ];

    /// The short retention lets the cluster delete old objects between the disasters.
    #[test]
    fn fifteen_times() {
        skip_unless_barnabas!();
        let disasters = Disasters {
            count: std::env::var("PROTOCOL_TESTS_DISASTERS").map_or(15, |it| it.parse().unwrap()),
            options: "backup.interval.ms=500\nbackup.retention.ms=20000\n",
            troubles: TROUBLES,
            ..TWO
        };
        disasters.happen();
    }

    #[test]
    fn and_loses_at_most_a_minute_by_default() {
        skip_unless_barnabas!();
        let disaster = Disasters {
            count: 1,
            options: "",
            loss_max: Duration::from_secs(60),
            uptime: Duration::from_secs(60),
            troubles: &[Trouble::None],
        };
        disaster.happen();
    }
}
