//! The memory that this process may use, and how much of it is in use.

use std::cell::Cell;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicIsize, AtomicU64, AtomicUsize, Ordering};

use nix::sys::resource::{Resource, getrlimit};

use super::{allocator, clock, node_threads, process, system};

/// The memory of a machine that does not report it.
const ASSUMED_BYTES: u64 = 4 << 30;

/// The least memory that a node is assumed to have. Its limits are derived from its memory, and the
/// messages between nodes must fit into the limits of the smallest one.
const NODE_BYTES_MIN: usize = 128 << 20;
/// The memory in use is measured again whenever it may have grown by this much. So an idle node
/// never measures it.
const UNMEASURED_BYTES_MAX: usize = 1 << 20;

/// The result of the last measurement (see `used`).
static USED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The memory that all nodes of the process keep free for a failover (see `kept_for_failover`).
static FAILOVER_BYTES: AtomicIsize = AtomicIsize::new(0);
/// The bytes that `note_freed` has counted since it last released pages.
static FREED_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The bytes that `expect_growth` has counted since the last measurement.
static UNMEASURED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The memory of a node with this value of `node.memory.bytes`. A negative value stands for the
/// limit of the machine or container.
pub fn of_node(option: i64) -> usize {
    usize::try_from(option)
        .unwrap_or_else(|_| limit_of_node())
        .max(NODE_BYTES_MIN)
}

/// The anonymous memory of this process at the last measurement, divided among its nodes, plus
/// [`kept_for_failover`].
#[inline]
pub fn used() -> usize {
    USED_BYTES.load(Ordering::Relaxed)
}

/// The memory that is kept free so that this node can take over the coordinators of a broker that
/// fails.
pub fn kept_for_failover() -> usize {
    share_of_node(
        FAILOVER_BYTES
            .load(Ordering::Relaxed)
            .try_into()
            .unwrap_or(0),
    )
}

/// Raises or lowers the memory that is kept free for a failover by `change` bytes.
pub fn keep_for_failover(change: isize) {
    FAILOVER_BYTES.fetch_add(change, Ordering::Relaxed);
}

/// Whether more than half of the node's memory is in use, so that it has to limit what clients
/// store.
#[inline]
pub fn is_scarce(used: usize, node_bytes: usize) -> bool {
    used > node_bytes / 2
}

/// The bytes that all clients together may still make this node store. An eighth of its memory
/// always remains for requests.
pub fn free_for_clients(used: usize, node_bytes: usize) -> usize {
    (node_bytes / 8 * 7).saturating_sub(used)
}

/// The limit for what one user stores. It never falls below 1/128 of the node's memory, so a user
/// who has stored little is served even if nothing is free.
pub fn share_of_user(used: usize, node_bytes: usize) -> usize {
    free_for_clients(used, node_bytes).max(node_bytes / 128)
}

/// Keeps [`used`] current. Code calls this when it may keep memory for a client.
#[inline]
pub fn expect_growth(bytes: usize) {
    if UNMEASURED_BYTES.fetch_add(bytes, Ordering::Relaxed) + bytes >= UNMEASURED_BYTES_MAX {
        measure();
    }
}

/// Lets the memory of expired or deleted state return to the system, also on a node that is idle
/// afterwards.
pub fn note_freed(bytes: usize) {
    if FREED_BYTES.fetch_add(bytes, Ordering::Relaxed) + bytes >= UNMEASURED_BYTES_MAX {
        FREED_BYTES.store(0, Ordering::Relaxed);
        allocator::release_free_pages();
        measure();
    }
}

/// Returns free memory to the system, and measures what remains.
#[cold]
pub fn release() -> usize {
    // Pages are released at most once in 100 ms. Refused clients try again at once, and each
    // release visits all pages of this thread.
    static LAST_PERIOD: AtomicU64 = AtomicU64::new(u64::MAX);
    let period = clock::stopwatch_nanos() / 100_000_000;
    if LAST_PERIOD.swap(period, Ordering::Relaxed) != period {
        allocator::release_free_pages();
    }
    measure()
}

/// Returns the free pages of this thread to the system, unless it has done so lately.
///
/// The allocator does that only after very many allocations of a thread. The threads for blocking
/// jobs take turns, so none of them ends or gets that far, and each would keep what its largest job
/// has needed.
pub(crate) fn trim_thread() {
    const INTERVAL_NANOS: u64 = 30_000_000_000;
    thread_local! {
        static DUE: Cell<u64> = Cell::new(clock::stopwatch_nanos() + INTERVAL_NANOS);
    }
    let now = clock::stopwatch_nanos();
    if now >= DUE.get() {
        DUE.set(now + INTERVAL_NANOS);
        allocator::release_free_pages();
    }
}

/// Updates [`used`] and returns it.
#[cold]
pub fn measure() -> usize {
    UNMEASURED_BYTES.store(0, Ordering::Relaxed);
    if let Some(bytes) = process::anonymous_bytes() {
        USED_BYTES.store(
            share_of_node(bytes) + kept_for_failover(),
            Ordering::Relaxed,
        );
    }
    used()
}

/// The least of the machine's memory, the limits of the control groups and half the address space,
/// divided among the nodes of this process.
fn limit_of_node() -> usize {
    static LIMIT: LazyLock<u64> = LazyLock::new(|| {
        let read = |path: &Path| std::fs::read_to_string(path).ok();
        let address_space = getrlimit(Resource::RLIMIT_AS).map_or(u64::MAX, |(soft, _)| soft / 2);
        let machine = system::machine_bytes().unwrap_or(ASSUMED_BYTES);
        of_control_groups(&read)
            .unwrap_or(machine)
            .min(machine)
            .min(address_space)
    });
    share_of_node(*LIMIT)
}

/// Divides an amount for the whole process evenly among the nodes that run in it.
fn share_of_node(bytes: u64) -> usize {
    let nodes = node_threads::current().map_or(1, |node| node.nodes_in_process);
    usize::try_from(bytes).unwrap_or(usize::MAX) / nodes
}

type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// The lowest memory limit of the process's control group and all groups above it. In a container,
/// the process's own group appears as the root.
fn of_control_groups(read: ReadFile<'_>) -> Option<u64> {
    read("/proc/self/cgroup".as_ref())?
        .lines()
        .filter_map(|line| of_hierarchy(line, read))
        .min()
}

/// The memory limit for one line of `/proc/self/cgroup`, which has the form
/// `ID:CONTROLLERS:/GROUP`.
fn of_hierarchy(line: &str, read: ReadFile<'_>) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let (root, file) = match controllers {
        "" => ("/sys/fs/cgroup", "memory.max"),
        "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
        _ => return None,
    };
    let limit = |group| {
        let text = read(&Path::new(root).join(group).join(file))?;
        text.trim().parse::<u64>().ok()
    };
    Path::new(group).ancestors().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        of_control_groups(&|path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => Some(files.iter().find(|it| Path::new(it.0) == path)?.1.into()),
            Err(_) => Some(groups.into()),
        })
    }

    #[test]
    fn the_lowest_limit_up_to_the_root_applies() {
        let files = [
            ("a/b/memory.max", "max\n"),
            ("a/memory.max", "7\n"),
            ("memory.max", "9\n"),
        ];
        assert_eq!(limit("0::/a/b\n", &files), Some(7));
        assert_eq!(limit("0::/\n", &files), Some(9));
        assert_eq!(limit("0::/a/b\n", &files[..1]), None);
        let version_1 = [("memory/memory.limit_in_bytes", "5\n")];
        assert_eq!(
            limit("5:cpu:/x\n4:memory:/docker/x\n0::/\n", &version_1),
            Some(5)
        );
    }
}
