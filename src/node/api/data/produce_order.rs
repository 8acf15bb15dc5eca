//! Keeps a producer's batch from overtaking an earlier one that was refused. Each connection
//! remembers its refused batches, and this file checks and updates that list for Produce requests.
//! Until the first refusal, the cost is one memory load for each batch.
//! `protocol/refused_batches.rs` has the rule.

use std::sync::Arc;

use parking_lot::MutexGuard;

use barnabas_api_common::context::RequestContext;
use barnabas_log::validator;
use barnabas_metadata::image::topics::Topic;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::records::batch::BatchHeader;
use barnabas_protocol::refused_batches::{BatchStream, Behind, RefusedBatches, TRY_AGAIN};
use barnabas_protocol::simple_fields::RequestedTopic;
use barnabas_replica::partition::Partition;

/// Whether a batch has to pass [`check`].
pub(super) fn needs_check(
    ctx: &RequestContext,
    topic: &Topic,
    index: i32,
    batch: &BatchHeader,
) -> bool {
    open_refusals(ctx).is_some_and(|mut refused| {
        let stream = stream_of(&mut refused, Ok(topic), index, batch);
        batch.has_producer_id() && refused.concerns(stream)
    })
}

/// Refuses a batch that would overtake a refused one.
pub(super) async fn check(
    ctx: &RequestContext,
    topic: &Topic,
    partition: &Arc<Partition>,
    batch: &BatchHeader,
) -> Result<(), Refusal> {
    let checked = open_refusals(ctx).map_or(Ok(()), |mut refused| {
        let stream = stream_of(&mut refused, Ok(topic), partition.name.partition, batch);
        refused.check(stream, batch, clock::now())
    });
    let Err(behind) = checked else {
        return Ok(());
    };
    let code = match (behind, partition.has_predecessor_of(*batch).await) {
        // The producer may have repeated the refused batch at another leader.
        (_, Some(true)) | (Behind::LargeBatch, Some(false)) => return Ok(()),
        (Behind::LargeBatch, None) => TRY_AGAIN,
        (Behind::Refusal(code), Some(false) | None) => code,
    };
    let message = "An earlier batch of this producer was refused and must be sent first";
    Err(Refusal::new(code, message))
}

/// Records the result of a batch that [`check`] has not refused. A topic that this broker does not
/// know is given as the request names it.
pub(super) fn record(
    ctx: &RequestContext,
    topic: Result<&Topic, RequestedTopic<'_>>,
    index: i32,
    records: &[u8],
    result: ErrorCode,
) {
    if result == ErrorCode::None && open_refusals(ctx).is_none() {
        return;
    }
    if let Ok(batch) = validator::check_single_batch(records)
        && batch.has_producer_id()
    {
        let mut refused = ctx.session.refused_batches.get_or_init(Arc::default).lock();
        let stream = stream_of(&mut refused, topic, index, &batch);
        refused.record(stream, &batch, result, clock::now());
    }
}

/// Locks the connection's refused batches; `None` if there are none.
fn open_refusals(ctx: &RequestContext) -> Option<MutexGuard<'_, RefusedBatches>> {
    let mut refused = ctx.session.refused_batches.get()?.lock();
    refused.has_any(clock::now).then_some(refused)
}

/// Returns the key under which the refusals of this producer and partition are stored. A client may
/// switch between topic names and ids, so a known topic is keyed by its name, and an entry under
/// its id is renamed.
fn stream_of(
    refused: &mut RefusedBatches,
    topic: Result<&Topic, RequestedTopic<'_>>,
    index: i32,
    batch: &BatchHeader,
) -> BatchStream {
    let stream = |topic| BatchStream::new(topic, index, batch);
    topic.map_or_else(stream, |known| {
        let by_name = stream(RequestedTopic::Name(&known.name));
        refused.rename(stream(RequestedTopic::Id(known.id.0.into())), by_name);
        by_name
    })
}
