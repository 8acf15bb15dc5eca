//! The metrics of the memory that clients make a node keep.

use std::sync::atomic::Ordering;

use super::exposition::{Exposition, Sample};
use super::table::Metric;
use crate::view::NodeView;
use barnabas_os::memory;

pub(super) fn collect(out: &mut Exposition, node: &NodeView) {
    let roles = [
        node.broker.get().map(|it| ("broker", &it.node.budgets)),
        node.controller
            .get()
            .map(|it| ("controller", &it.node.budgets)),
    ];
    let Some((_, first)) = roles.iter().flatten().next() else {
        return;
    };
    out.set(Metric::MemoryLimit, first.node_bytes);
    let mut state = memory::measure();
    for (role, budgets) in roles.into_iter().flatten() {
        let stats = budgets.memory.stats();
        let refusals = &budgets.refusals;
        state = state.saturating_sub(stats.used);
        let samples = [
            (
                Metric::MemoryRefusals,
                refusals.load(Ordering::Relaxed).value(),
            ),
            (Metric::RequestMemoryCapacity, stats.capacity.value()),
            (Metric::RequestMemory, stats.used.value()),
            (Metric::MemoryWaiters, stats.waiters.value()),
            (Metric::MemoryWaits, stats.waits.value()),
            (Metric::MemoryWaitTime, stats.waited.as_secs_f64()),
            (Metric::StalledConnections, stats.closed.value()),
        ];
        out.add_all(&[&role.into()], &samples);
    }
    out.set(Metric::StateMemory, state);
}
