//! The blocks of code in the pages that set up and change a cluster.

use std::sync::LazyLock;

use crate::page::Page;

pub const PRODUCTION: &str = "deploy/production.md";
pub const OF_A_RUNNING_CLUSTER: [&str; 3] = [
    "operate/procedures.md",
    "operate/upgrades.md",
    "operate/backups.md",
];

pub(super) static PAGE: LazyLock<Page> =
    LazyLock::new(|| Page::read_all(&[&[PRODUCTION], &OF_A_RUNNING_CLUSTER[..]].concat()));

/// The options of node 1.
pub(super) fn options() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = PAGE.blocks_in("properties")[0].lines();
    lines.map(|line| line.split_once('=').unwrap())
}
