//! Delays a large request of any API until the memory that it will need is reserved. If a read-only
//! request produces a large response while memory is short, that response is dropped, and the
//! request is executed again once its memory is reserved.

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
    /// The party to which the memory account charges the reservation.
    pub holder: Holder,
    pub bytes: usize,
}

/// Calls `start`, which runs the handler, once the memory of `demand` is reserved. The reservation
/// lasts until the handler returns. From then on, the connection accounts for the response, or for
/// what the request keeps while it waits.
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

/// Like `admit`, for a read-only request, which can safely be executed twice. Many such requests
/// can start before the size of any response is known. So a large response for which there is no
/// room is dropped, and the request runs again with a reservation for that size.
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
