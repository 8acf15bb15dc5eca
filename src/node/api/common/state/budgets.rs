//! The memory and the threads that all requests to a broker, or to a controller, share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::growth::GrowthLedger;
use barnabas_config::BrokerConfig;
use barnabas_net::memory_account::MemoryAccount;
use barnabas_net::memory_limits::MemoryLimits;
use barnabas_os::{memory, per_worker};

pub struct Budgets {
    pub limits: MemoryLimits,
    /// The largest frame that is accepted without a review. It starts at `limits.one_frame`, and
    /// `review_frame` raises it if `max.message.bytes` of a topic allows larger batches.
    pub frame_limit: AtomicUsize,
    pub memory: Arc<MemoryAccount>,
    /// Limits how many requests run work on blocking threads at once (`NodeContext::compute`).
    pub(crate) threads: Arc<Semaphore>,
    /// The memory that the node may use (`node.memory.bytes`).
    pub node_bytes: usize,
    pub(crate) growth: Mutex<GrowthLedger>,
    /// The number of requests that were refused because they would store more while memory is
    /// short.
    pub refusals: AtomicU64,
}

impl Budgets {
    pub fn new(config: &BrokerConfig) -> Self {
        let limits = MemoryLimits::of(config);
        let node_bytes = memory::of_node(config.node_memory_bytes);
        let memory = MemoryAccount::new(node_bytes);
        Self {
            limits,
            frame_limit: limits.one_frame.into(),
            memory: memory.clone(),
            threads: Semaphore::new(per_worker::worker_count().div_ceil(2)).into(),
            node_bytes,
            growth: GrowthLedger::new(node_bytes, memory).into(),
            refusals: 0.into(),
        }
    }
}
