//! Builds a response with a long list in pieces.
//!
//! Entries take about ten times less memory once they are encoded. So the list is encoded in pieces
//! while it is built. The memory of each piece is reserved in the node's memory account, and the
//! other connections of the thread run between two pieces. A list that is shorter than one piece
//! stays an ordinary response.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{DescribeConfigsResponse, MetadataResponse, OffsetFetchResponse};
use kafka_protocol::protocol::{Encodable, HeaderVersion};

use crate::admission::{UNRESERVED_BYTES, reserve};
use crate::boxed_response::{BoxedResponse, Response};
use crate::context::NodeContext;
use crate::response_errors::{KeptErrors, ResponseError, ResponseErrors};
use crate::serve::Reply;
use crate::throttle::ThrottledResponse;
use barnabas_base::varint;
use barnabas_net::memory_account::{Purpose, Reservation};
use barnabas_protocol::chunk::{Chunk, Chunks};
use barnabas_protocol::frame::SIZE_LEN;
use barnabas_protocol::response::{EncodeResponse, ResponseTooLarge};

/// The encoded size at which a piece ends. Building one takes a few milliseconds at most.
pub const PIECE_BYTES: usize = UNRESERVED_BYTES;
/// The memory of a piece before it is encoded.
const WORK_BYTES: usize = 8 * PIECE_BYTES;

/// A response whose last list can be long.
pub trait WithList: Response + Encodable + HeaderVersion + Default {
    type Entry: Encodable + Send;

    fn list(&mut self) -> &mut Vec<Self::Entry>;

    /// The size of the fields after the list, without the tagged ones, which must be absent.
    fn bytes_after_list(_version: i16) -> usize {
        0
    }
}

impl WithList for MetadataResponse {
    type Entry = MetadataResponseTopic;

    fn list(&mut self) -> &mut Vec<Self::Entry> {
        &mut self.topics
    }

    fn bytes_after_list(version: i16) -> usize {
        match version {
            // The operations on the cluster, and the error code.
            8..=10 => 4,
            13.. => 2,
            _ => 0,
        }
    }
}

impl WithList for DescribeConfigsResponse {
    type Entry = DescribeConfigsResult;

    fn list(&mut self) -> &mut Vec<Self::Entry> {
        &mut self.results
    }
}

/// From version 8 on.
impl WithList for OffsetFetchResponse {
    type Entry = OffsetFetchResponseGroup;

    fn list(&mut self) -> &mut Vec<Self::Entry> {
        &mut self.groups
    }
}

/// A list under construction.
pub struct Listing<'a, T: WithList> {
    ctx: &'a NodeContext,
    /// The entries that are not encoded yet, and their estimated size.
    entries: Vec<T::Entry>,
    entry_bytes: usize,
    pieces: Pieces,
}

/// The part of a list that is already encoded.
#[derive(Default)]
struct Pieces {
    encoded: Vec<Bytes>,
    /// The number of entries in all pieces.
    count: usize,
    bytes: usize,
    /// The errors of the encoded entries, for metrics and the console.
    errors: KeptErrors,
    /// The memory of the pieces. It is held until the connection accounts for the response.
    reservation: Option<Reservation>,
    /// The first failure to reserve or encode. It is reported when the response is encoded.
    failure: Option<anyhow::Error>,
}

impl<'a, T: WithList> Listing<'a, T> {
    pub fn new(ctx: &'a NodeContext) -> Self {
        Self {
            ctx,
            entries: Vec::new(),
            entry_bytes: 0,
            pieces: Pieces::default(),
        }
    }

    /// Reserves memory for further entries that will encode to `bytes`, and waits for it if
    /// necessary. Call this before building the entries, so that a waiting request holds none.
    pub async fn expect(&mut self, bytes: usize) {
        if bytes >= PIECE_BYTES && self.pieces.failure.is_none() {
            self.pieces.failure = Box::pin(self.reserve(bytes)).await.err();
        }
    }

    /// Like [`Self::expect`], but returns false instead of waiting.
    pub fn has_room_for(&mut self, bytes: usize) -> bool {
        let total = self.total_with(bytes);
        bytes < PIECE_BYTES || self.reservation().try_grow(total, Purpose::Listing)
    }

    /// Adds an entry whose encoding has about so many bytes.
    pub async fn push(&mut self, entry: T::Entry, bytes: usize) {
        self.entries.push(entry);
        self.entry_bytes += bytes;
        if self.entry_bytes > PIECE_BYTES && !self.ctx.amends_response {
            Box::pin(self.end_piece()).await;
        }
    }

    /// Puts the list into a response that has all other fields.
    pub async fn finish(mut self, mut response: T) -> Reply<T> {
        if self.pieces.count == 0 {
            *response.list() = self.entries;
            return response.into();
        }
        Box::pin(self.end_piece()).await;
        Reply::Boxed(BoxedResponse(Box::new(InPieces(response, self.pieces))))
    }

    /// Encodes the collected entries as one piece, and then lets other tasks run.
    async fn end_piece(&mut self) {
        let mut piece = T::default();
        *piece.list() = std::mem::take(&mut self.entries);
        self.entry_bytes = 0;
        self.pieces.count += piece.list().len();
        if self.pieces.failure.is_none() {
            self.pieces.failure = self.encode(piece).await.err();
        }
        tokio::task::yield_now().await;
    }

    async fn encode(&mut self, mut piece: T) -> anyhow::Result<()> {
        let version = self.ctx.version;
        let sizes = piece.list().iter().map(|it| it.compute_size(version));
        let size = sizes.sum::<anyhow::Result<usize>>()?;
        self.pieces.bytes += size;
        if self.pieces.bytes > self.ctx.node.budgets.limits.one_listing {
            return Err(ResponseTooLarge(self.pieces.bytes).into());
        }
        self.reserve(0).await?;
        let mut out = BytesMut::with_capacity(size);
        piece
            .list()
            .iter()
            .try_for_each(|it| it.encode(&mut out, version))?;
        piece.visit_errors(&mut |it| self.pieces.errors.push(it));
        self.pieces.encoded.push(out.freeze());
        Ok(())
    }

    async fn reserve(&mut self, further_bytes: usize) -> anyhow::Result<()> {
        let ctx = self.ctx;
        let total = self.total_with(further_bytes);
        let reserved = reserve(ctx, self.reservation(), total, Purpose::Listing).await;
        // A node that stops has no memory for it.
        reserved
            .map(drop)
            .map_err(|_| ResponseTooLarge(total).into())
    }

    /// The size that the reservation needs for the entries so far and `further_bytes` more.
    fn total_with(&self, further_bytes: usize) -> usize {
        let bytes = self.pieces.bytes + self.entry_bytes + further_bytes;
        WORK_BYTES + bytes.min(self.ctx.node.budgets.limits.one_listing)
    }

    fn reservation(&mut self) -> &mut Reservation {
        let account = &self.ctx.node.budgets.memory;
        self.pieces
            .reservation
            .get_or_insert_with(|| account.reservation(account.holder_of(&self.ctx.session)))
    }
}

/// A response with an empty list, and the entries that belong there.
struct InPieces<T>(T, Pieces);

impl<T: WithList> EncodeResponse for InPieces<T> {
    fn encode_frame(
        self,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks> {
        let Self(response, pieces) = self;
        if let Some(failure) = pieces.failure {
            return Err(failure);
        }
        let Some(Chunk::Bytes(mut frame)) = response
            .encode_frame(correlation_id, version, bytes_max)?
            .pop()
        else {
            anyhow::bail!("the response is not in memory");
        };
        let is_flexible = T::header_version(version) >= 1;
        // The frame ends with the length of the empty list, the fields after the list and, in
        // flexible versions, one byte for zero tagged fields. `tail` takes all after the length.
        let tail =
            frame.split_off(frame.len() - T::bytes_after_list(version) - usize::from(is_flexible));
        let mut head = BytesMut::from(&frame[..]);
        let count = u32::try_from(pieces.count)?;
        // Replace the length of the empty list with the real one. A compact length is stored plus
        // 1.
        if is_flexible {
            head.truncate(head.len() - 1);
            varint::put_unsigned(&mut head, count + 1);
        } else {
            head.truncate(head.len() - 4);
            head.put_u32(count);
        }
        let size = i32::try_from(head.len() - SIZE_LEN + pieces.bytes + tail.len())?;
        head[..SIZE_LEN].copy_from_slice(&size.to_be_bytes());
        let all = [head.freeze()]
            .into_iter()
            .chain(pieces.encoded)
            .chain([tail]);
        Ok(all.filter(|it| !it.is_empty()).map(Chunk::Bytes).collect())
    }
}

impl<T: WithList> ThrottledResponse for InPieces<T> {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        self.0.throttle_time_ms()
    }
}

impl<T: WithList> ResponseErrors for InPieces<T> {
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        self.0.visit_errors(visit);
        self.1.errors.visit_errors(visit);
    }
}
