//! Handlers call these checks before a request leaves something new in memory: a member, an offset,
//! a producer or a partition. A check that passes also charges the bytes to the client. Requests
//! are refused only while memory is scarce; `state/growth.rs` has the rule.

use std::sync::LazyLock;
use std::sync::atomic::Ordering;

use super::context::{NodeContext, RequestContext};
use super::state::growth::Growth;
use barnabas_base::logging::warn;
use barnabas_coordinator::group::requests::HasGroup;
use barnabas_coordinator::txn::requests::DescribeTransaction;
use barnabas_log::producers::PRODUCER_BYTES;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::memory;
use barnabas_protocol::error::{ErrorCode, Refusal};

const LOGGER: &str = "barnabas::api::serve";

/// The memory of a group, a member, a transactional id or a partition, apart from its texts.
pub const ENTRY_BYTES: usize = 4 << 10;
/// An allowance for the assignment of a member, whose real size only a measurement shows. It only
/// makes the next measurement of memory come sooner.
const ASSIGNMENT_BYTES: usize = 128 << 10;
const MESSAGE: &str = "The node is short of memory (node.memory.bytes), and this client or its user has stored too much.";

impl NodeContext {
    /// Whether over half of the node's memory is in use. Only then do frequent requests take the
    /// time to find out whether they would store something new.
    pub fn is_memory_scarce(&self) -> bool {
        memory::is_scarce(memory::used(), self.node.budgets.node_bytes)
    }

    /// The most that a coordinator keeps of this request.
    pub fn storable_bytes(&self) -> usize {
        ENTRY_BYTES
            + self.estimated_bytes as usize
            + self.client_id.as_ref().map_or(0, |it| it.len())
    }

    /// Admits a request whose content a coordinator keeps, or refuses it with an error that all
    /// clients retry. `is_new` is false if the request only replaces existing state.
    pub fn admit_to_coordinator(&self, is_new: bool) -> Result<(), Refusal> {
        memory::expect_growth(ASSIGNMENT_BYTES);
        let growth = if is_new {
            Growth::New
        } else {
            Growth::OfRunning
        };
        self.admit(
            growth(self.storable_bytes()),
            ErrorCode::CoordinatorNotAvailable,
        )
    }

    /// Refuses with `code` if the client may not store `bytes` more.
    pub fn admit_stored(&self, bytes: usize, code: ErrorCode) -> Result<(), Refusal> {
        self.admit(Growth::New(bytes), code)
    }

    fn admit(&self, growth: Growth, code: ErrorCode) -> Result<(), Refusal> {
        memory::expect_growth(growth.bytes());
        let budgets = &self.node.budgets;
        let user = self.session.principal.name();
        let client = (self.session.peer.ip(), self.client_id.as_deref());
        let admit = |used| budgets.growth.lock().admit(user, client, growth, used);
        // Memory may have been freed since the last measurement.
        if admit(memory::used()) || admit(memory::release()) {
            return Ok(());
        }
        self.report_refusal_to_store();
        Err(Refusal::new(code, MESSAGE))
    }

    /// Counts a refusal for lack of memory, and logs it at a limited rate.
    pub(crate) fn report_refusal_to_store(&self) {
        static LIMIT: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);
        self.node.budgets.refusals.fetch_add(1, Ordering::Relaxed);
        if let Some(line) = LIMIT.admit() {
            let user = self.session.principal.name();
            let peer = self.session.peer;
            warn!(
                api = self.api_name, user, %peer, client = self.client_id.as_deref(),
                used = memory::used(), omitted = line.omitted,
                "refused to store more for a client, since memory is short (node.memory.bytes)"
            );
        }
    }
}

impl RequestContext {
    /// Admits a member to a group. One that joins a known group mostly takes the place of a former one,
    /// as after a restart of an application.
    pub async fn admit_member(&self, group: &str, is_joining: bool) -> Result<(), Refusal> {
        let mut is_new = is_joining;
        if is_new && self.is_memory_scarce() {
            let request = HasGroup(group.into());
            is_new = !Box::pin(self.broker.groups.send(group, request)).await?;
        }
        self.admit_to_coordinator(is_new)
    }

    /// Admits a new producer to a partition that already has `producers` of them, or refuses it
    /// with `code`. The client does not show whether it is one of many short jobs or a lasting
    /// application, but such jobs crowd only their own partitions. So the producer counts as a
    /// running one while its partition is within an even share of memory.
    pub fn admit_producer(&self, producers: usize, code: ErrorCode) -> Result<(), Refusal> {
        // `PRODUCER_BYTES` is a generous bound, so these producers take about a sixteenth of the node.
        let share =
            self.node.budgets.node_bytes / 4 / self.broker.replicas.partition_count().max(1);
        let growth = if producers * PRODUCER_BYTES < share {
            Growth::OfRunning
        } else {
            Growth::New
        };
        self.admit(growth(PRODUCER_BYTES), code)
    }

    /// Admits a transactional producer. One with a known id adds nothing.
    pub async fn admit_transactional_id(&self, id: &str, is_starting: bool) -> Result<(), Refusal> {
        let mut is_new = is_starting;
        if is_new && self.is_memory_scarce() && !id.is_empty() {
            let request = DescribeTransaction(id.into());
            is_new = Box::pin(self.broker.transactions.send(id, request))
                .await?
                .is_none();
        }
        self.admit_to_coordinator(is_new)
    }
}
