//! What the requests of one role may use together.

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
    /// `limits.one_frame`, or more once a client has sent what the options of a topic allow.
    pub frame_limit: AtomicUsize,
    pub memory: Arc<MemoryAccount>,
    /// The threads that compute for requests beside the workers.
    pub(crate) threads: Arc<Semaphore>,
    pub node_bytes: usize,
    pub(crate) growth: Mutex<GrowthLedger>,
    /// The requests that were refused because they would store more.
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
