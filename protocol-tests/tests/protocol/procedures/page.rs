//! The blocks of code in `docs/operate/procedures.md`.

use std::sync::LazyLock;

use protocol_tests::page::Page;

pub(super) static PAGE: LazyLock<Page> = LazyLock::new(|| Page::read("operate/procedures.md"));

/// The options of node 1.
pub(super) fn options() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = PAGE.blocks_in("properties")[0].lines();
    lines.map(|line| line.split_once('=').unwrap())
}
