//! The families of faults. Faults at uniformly random times rarely meet a window of a few milliseconds,
//! so a seed has a theme: an outline whose nodes, times, durations and orders are random, and whose
//! faults may wait for an event.
//!
//! A theme begins in a settled cluster in which no broker may be fenced and no controller be elected.
//! It declares what its faults can explain (`World::tolerate`), and repairs everything before it ends.

mod addresses;
mod backup;
mod copies;
mod hangs;
mod links;
mod lost_tails;
mod mirror;
mod one_way;
mod options;
mod outage;
mod pipelines;
mod power;
mod shares;
mod shortages;
mod snapshots;
mod steps;
mod throttles;
mod tiered;
mod torn;
mod unclean;
mod voter_disks;
mod voters;

use futures_util::future::LocalBoxFuture;

use super::client::Client;
use super::cluster::{Cluster, Layout, Timeouts};
use super::faults;
use super::node::{BOTH, BROKER, CONTROLLER, JOINING_BOTH, JOINING_CONTROLLER};

/// A family of faults, with the clusters and the clients that it needs.
pub(super) struct Theme {
    pub(super) name: &'static str,
    pub(super) layouts: &'static [Layout],
    pub(super) timeouts: Timeouts,
    /// Further options of all nodes, separated by white space.
    pub(super) options: &'static str,
    /// Runs before the first start of the nodes.
    pub(super) prepare: fn(&Cluster),
    pub(super) workload: Workload,
    pub(super) faults: fn(Client) -> LocalBoxFuture<'static, ()>,
}

/// The clients that run during the faults.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Workload {
    /// Idempotent and transactional producers, consumers and an administrator.
    Full,
    /// The `writer` and members of groups.
    Groups,
    /// Producers of both kinds, members of a share group and an administrator.
    Shares,
    /// The `writer`, if the cluster has brokers.
    Light,
    /// The theme has clients and checks of its own.
    Own,
}

const THREE: Layout = &[BOTH; 3];
const FIVE: Layout = &[BOTH; 5];
const WITH_BROKERS: Layout = &[BOTH, BOTH, BOTH, BROKER, BROKER];
const ALL_ROLES: Layout = &[CONTROLLER, BOTH, BOTH, BROKER, BROKER];
const ONE_CONTROLLER: Layout = &[CONTROLLER, BROKER, BROKER, BROKER];
const THREE_CONTROLLERS: Layout = &[CONTROLLER; 3];
const FIVE_CONTROLLERS: Layout = &[CONTROLLER; 5];

const MIXED: Theme = Theme {
    name: "mixed",
    layouts: &[THREE, THREE, THREE, FIVE, WITH_BROKERS, ALL_ROLES],
    timeouts: Timeouts::Short,
    options: "",
    prepare: |_| (),
    workload: Workload::Full,
    faults: |client| Box::pin(faults::run(client)),
};
const GROUPS: Theme = Theme {
    name: "groups",
    workload: Workload::Groups,
    ..MIXED
};
const SHARES: Theme = Theme {
    name: "shares",
    workload: Workload::Shares,
    faults: |client| Box::pin(shares::run(client)),
    ..MIXED
};
const TIERED: Theme = Theme {
    name: "tiered",
    layouts: &[THREE, ONE_CONTROLLER, ONE_CONTROLLER, ALL_ROLES],
    options: tiered::OPTIONS,
    workload: Workload::Light,
    faults: |client| Box::pin(tiered::run(client)),
    ..MIXED
};
const BACKUP: Theme = Theme {
    name: "backup",
    layouts: &[THREE, ONE_CONTROLLER, ONE_CONTROLLER],
    options: backup::OPTIONS,
    prepare: backup::prepare,
    workload: Workload::Own,
    faults: |client| Box::pin(backup::run(client)),
    ..MIXED
};
const MIRROR: Theme = Theme {
    name: "mirror",
    layouts: mirror::LAYOUTS,
    workload: Workload::Own,
    faults: |client| Box::pin(mirror::run(client)),
    ..MIXED
};

const POWER: Theme = Theme {
    name: "power",
    layouts: &[THREE],
    options: "log.flush.interval.messages=1",
    faults: |client| Box::pin(power::run(client)),
    ..MIXED
};
const POWER_SHARES: Theme = Theme {
    name: "power-shares",
    workload: Workload::Shares,
    ..POWER
};

macro_rules! light_theme {
    ($name:literal, $faults:path, $layouts:expr) => {
        Theme {
            name: $name,
            layouts: &$layouts,
            timeouts: Timeouts::Default,
            options: "",
            prepare: |_| (),
            workload: Workload::Light,
            faults: |client| Box::pin($faults(client)),
        }
    };
}

const LINKS: Theme = light_theme!("links", links::run, [THREE, THREE, WITH_BROKERS, ALL_ROLES]);
const ONE_WAY: Theme = Theme {
    options: one_way::OPTIONS,
    ..light_theme!(
        "one-way",
        one_way::run,
        [THREE, THREE, ONE_CONTROLLER, WITH_BROKERS, ALL_ROLES]
    )
};
const HANGS: Theme = light_theme!("hangs", hangs::run, [THREE, THREE, WITH_BROKERS, ALL_ROLES]);
const ADDRESSES: Theme = light_theme!("addresses", addresses::run, [THREE, THREE, FIVE, ALL_ROLES]);
const OUTAGE: Theme = light_theme!(
    "outage",
    outage::run,
    [THREE, THREE, THREE, ONE_CONTROLLER, ALL_ROLES]
);
const COPIES: Theme = light_theme!("copies", copies::run, [THREE, ONE_CONTROLLER, ALL_ROLES]);
const UNCLEAN: Theme = light_theme!("unclean", unclean::run, [ONE_CONTROLLER]);
const PIPELINES: Theme = light_theme!("pipelines", pipelines::run, [THREE, ONE_CONTROLLER]);
const SHORTAGES: Theme = Theme {
    options: shortages::OPTIONS,
    ..light_theme!("shortages", shortages::run, [THREE, ONE_CONTROLLER])
};
const OPTIONS: Theme = light_theme!("options", options::run, [THREE, THREE, ALL_ROLES]);
const THROTTLES: Theme = light_theme!("throttles", throttles::run, [WITH_BROKERS, ALL_ROLES]);
const SNAPSHOTS: Theme = light_theme!(
    "snapshots",
    snapshots::run,
    [THREE_CONTROLLERS, THREE_CONTROLLERS, FIVE_CONTROLLERS]
);

const LOST_TAILS: Theme = Theme {
    workload: Workload::Own,
    ..light_theme!(
        "lost-tails",
        lost_tails::run,
        [THREE, ONE_CONTROLLER, ONE_CONTROLLER]
    )
};
const TORN: Theme = Theme {
    workload: Workload::Own,
    ..light_theme!("torn", torn::run, [ONE_CONTROLLER])
};
const ROLLS: Theme = Theme {
    workload: Workload::Own,
    ..light_theme!("rolls", torn::run_with_rolls, [ONE_CONTROLLER])
};

const OF_VOTERS: [Layout; 4] = [
    THREE,
    THREE_CONTROLLERS,
    THREE_CONTROLLERS,
    FIVE_CONTROLLERS,
];
const EMPTY_VOTER: Theme = light_theme!("empty-voter", voter_disks::interrupt_copy, OF_VOTERS);
const DEPOSED_LEADER: Theme = light_theme!(
    "deposed-leader",
    voter_disks::meet_deposed_leader,
    OF_VOTERS
);
const LOST_MAJORITY: Theme = light_theme!("lost-majority", voter_disks::lose_majority, OF_VOTERS);

const GROWING: [Layout; 4] = [
    &[BOTH, JOINING_BOTH, JOINING_BOTH, JOINING_CONTROLLER, BROKER],
    &[BOTH, BOTH, BOTH, JOINING_BOTH, JOINING_BOTH],
    &[
        CONTROLLER,
        CONTROLLER,
        CONTROLLER,
        JOINING_CONTROLLER,
        JOINING_CONTROLLER,
    ],
    &[CONTROLLER, JOINING_CONTROLLER, JOINING_CONTROLLER],
];
const VOTERS: Theme = light_theme!("voters", voters::run, GROWING);

/// The theme of each seed modulo the length of this list.
const THEMES: [&Theme; 25] = [
    &MIXED,
    &LINKS,
    &ADDRESSES,
    &EMPTY_VOTER,
    &OUTAGE,
    &MIXED,
    &TORN,
    &COPIES,
    &DEPOSED_LEADER,
    &SNAPSHOTS,
    &POWER,
    &PIPELINES,
    &SHORTAGES,
    &LOST_TAILS,
    &THROTTLES,
    &HANGS,
    &GROUPS,
    &UNCLEAN,
    &LOST_MAJORITY,
    &OPTIONS,
    &VOTERS,
    &ONE_WAY,
    &SHARES,
    &POWER_SHARES,
    &ROLLS,
];

/// From this seed on, every seventh has the theme `tiered`, and the next two `backup` and `mirror`.
/// Seven shares no factor with the length of [`THEMES`], so all other themes give up the same part
/// of their seeds.
const FIRST_TIERED_SEED: u64 = 1_000_000;

pub(super) fn of_seed(seed: u64) -> &'static Theme {
    match seed.checked_sub(FIRST_TIERED_SEED).map(|it| it % 7) {
        Some(0) => &TIERED,
        Some(1) => &BACKUP,
        Some(2) => &MIRROR,
        _ => THEMES[usize::try_from(seed % THEMES.len() as u64).unwrap()],
    }
}

pub(super) fn names() -> Vec<&'static str> {
    let mut names = THEMES.map(|theme| theme.name).to_vec();
    names.extend([TIERED.name, BACKUP.name, MIRROR.name]);
    names.sort_unstable();
    names.dedup();
    names
}
