//! Starts a large request once the memory that it will need is free, whatever its API. A read whose
//! response turns out too large for the moment waits for that memory, and starts again.

use super::context::NodeContext;
use super::serve::ReplyFuture;
use barnabas_net::memory_account::{Holder, Purpose, Reservation};
use barnabas_net::{CloseConnection, EncodedReply};
use barnabas_os::per_worker::WorkerRef;
use barnabas_protocol::chunk::Chunk;

/// A request that needs no more than this starts at once.
pub const UNRESERVED_BYTES: usize = 64 << 10;

/// The memory that a large request needs.
pub struct Demand {
    pub holder: Holder,
    pub bytes: usize,
}

/// Keeps the memory until the handler returns. From then on, the connection counts the response, or what
/// the request keeps while it waits.
#[inline]
pub fn admit(
    demand: Option<Demand>,
    context: NodeContext,
    start: impl FnOnce(NodeContext) -> ReplyFuture + Send + 'static,
) -> ReplyFuture {
    match demand {
        None => start(context),
        Some(demand) => Box::pin(admit_large(demand, context, Box::new(start))),
    }
}

async fn admit_large(
    Demand { holder, bytes }: Demand,
    mut context: NodeContext,
    start: Box<dyn FnOnce(NodeContext) -> ReplyFuture + Send>,
) -> Result<EncodedReply, CloseConnection> {
    // The allocator needs more than the sum of the sizes, and returns memory late.
    let bytes = bytes + bytes / 2;
    let mut reservation = context.node.budgets.memory.reservation(holder);
    if reserve(&context, &mut reservation, bytes, Purpose::Execution).await? {
        // The client may have lost a permission meanwhile.
        context.metadata = WorkerRef::new(context.node.metadata.borrow().clone());
    }
    start(context).await
}

/// Like [`admit`], for a request that only reads. Many of them can begin before the first shows its size.
pub async fn admit_repeatable(
    demand: Option<Demand>,
    context: NodeContext,
    start: impl FnOnce(NodeContext) -> ReplyFuture + Clone + Send + 'static,
) -> Result<EncodedReply, CloseConnection> {
    let of_request = demand.as_ref().map_or(0, |it| it.bytes);
    let reply = admit(demand, context.clone(), start.clone()).await?;
    let account = &context.node.budgets.memory;
    let size = match &reply {
        EncodedReply::Now(chunks) => chunks.iter().map(Chunk::len).sum(),
        EncodedReply::Pending { .. } | EncodedReply::NoResponse => 0,
    };
    if size <= UNRESERVED_BYTES || account.has_room_for_responses() {
        return Ok(reply);
    }
    drop(reply);
    let demand = Demand {
        holder: account.holder_of(&context.session),
        // The entries and their encoding are in memory together.
        bytes: of_request.max(2 * size),
    };
    admit(Some(demand), context, start).await
}

/// Grows a reservation to `bytes`, and returns whether that has needed a wait.
pub(crate) async fn reserve(
    context: &NodeContext,
    reservation: &mut Reservation,
    bytes: usize,
    purpose: Purpose,
) -> Result<bool, CloseConnection> {
    if bytes <= reservation.bytes() || reservation.try_grow(bytes, purpose) {
        return Ok(false);
    }
    let grown = Box::pin(reservation.grow(bytes, &context.session, || purpose));
    match context.node.shutdown.until_stopped(grown).await {
        Some(()) => Ok(true),
        None => Err(CloseConnection {
            cause: "the node stops while the request waits for memory".to_owned(),
            client_id: context.client_id.clone(),
        }),
    }
}
