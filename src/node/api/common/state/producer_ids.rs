//! The producer ids that the controller has assigned to this broker.

use std::ops::Range;

use parking_lot::Mutex;

use barnabas_base::ProducerId;
use barnabas_controller::requests::ProducerIdBlock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::Refusal;

/// The unused producer ids of this broker. The controller assigns them in blocks.
#[derive(Debug, Default)]
pub struct ProducerIdPool {
    block: Mutex<Range<i64>>,
    /// Locked while one task requests a new block, so that the others wait for it.
    refill: tokio::sync::Mutex<()>,
    pub denial: NodeDenialLog,
}

impl ProducerIdPool {
    fn take_from_block(&self) -> Option<ProducerId> {
        self.block.lock().next().map(ProducerId)
    }

    /// Returns an unused producer id. Requests the next block from the controller if none is left.
    pub async fn allocate<F>(&self, next_block: impl Fn() -> F) -> Result<ProducerId, Refusal>
    where
        F: Future<Output = Result<ProducerIdBlock, Refusal>>,
    {
        loop {
            if let Some(id) = self.take_from_block() {
                return Ok(id);
            }
            let _turn = self.refill.lock().await;
            if self.block.lock().is_empty() {
                let block = next_block().await?;
                *self.block.lock() = block.first.0..block.first.0 + i64::from(block.len);
            }
        }
    }
}
