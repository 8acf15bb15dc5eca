//! The blocks of code in the pages that set up and change a cluster.

use std::sync::LazyLock;

use crate::page::Page;

pub const PRODUCTION: &str = "deploy/production.md";
pub const OF_A_RUNNING_CLUSTER: [&str; 2] = ["operate/procedures.md", "operate/upgrades.md"];
pub const BACKUPS: &str = "operate/disk-copies.md";

const OTHERS: [&str; 4] = [
    BACKUPS,
    "operate/recovery.md",
    "secure/security.md",
    "secure/tls.md",
];

pub(crate) static PAGE: LazyLock<Page> = LazyLock::new(|| {
    Page::read_all(&[[PRODUCTION].as_slice(), &OF_A_RUNNING_CLUSTER, &OTHERS].concat())
});

/// The options of node 1.
pub(super) fn options() -> impl Iterator<Item = (&'static str, &'static str)> {
    options_of(PAGE.blocks_in("properties")[0])
}

pub(super) fn options_of(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines().map(|line| line.split_once('=').unwrap())
}
