//! The leader's side of a replication quota (ReplicaManager.shouldLeaderThrottle).
//!
//! A throttled partition returns its offsets, but no records, to a follower that is out of sync while
//! the quota is used up. The fetch waits as if the partition had no new records, and is read again as
//! soon as the quota allows. Partitions take turns by the order of the fetch session.

use std::time::Instant;

use super::client::FetchClient;
use barnabas_api_common::context::RequestContext;
use barnabas_log::read::{LookupResult, ReadRange};
use barnabas_os::clock;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::Partition;
use barnabas_replica::quota::{Grant, Peer, Side, Transfer};

/// The use of the quota by one read of all partitions of a request.
#[derive(Default)]
pub(super) struct LeaderThrottle {
    /// What the quota has granted, once a partition has needed it.
    grant: Option<Grant>,
    transfer: Transfer,
}

impl LeaderThrottle {
    /// Finds the records that the client may get from a partition.
    pub(super) async fn locate_records(
        &mut self,
        ctx: &RequestContext,
        client: FetchClient,
        partition: &Partition,
        range: ReadRange,
    ) -> Result<LookupResult, PartitionFault> {
        match peer(ctx, client, || partition.is_throttled(Side::Leader)) {
            // The box keeps the future of all other fetches small.
            Some(peer) => Box::pin(self.locate_throttled(ctx, peer, partition, range)).await,
            None => partition.locate_records(range).await,
        }
    }

    /// Finds the records of a throttled partition, within what the quota grants to `peer`.
    async fn locate_throttled(
        &mut self,
        ctx: &RequestContext,
        peer: Peer,
        partition: &Partition,
        range: ReadRange,
    ) -> Result<LookupResult, PartitionFault> {
        // A follower for which commits wait is never held back, but its bytes are counted.
        if range.offset >= range.end_offset || partition.commits_wait_for(peer.broker) {
            let located = partition.locate_records(range).await?;
            self.transfer.in_sync += record_bytes(&located);
            return Ok(located);
        }
        let ask = || ctx.broker.replicas.leader_quota.grant(peer, clock::now());
        let left = match *self.grant.get_or_insert_with(ask) {
            Grant::Bytes(bytes) if bytes > self.transfer.granted => bytes - self.transfer.granted,
            Grant::Bytes(_) | Grant::Wait(_) => return Ok(LookupResult::Empty),
        };
        let located = partition.locate_portion(range, left).await?;
        self.transfer.granted += record_bytes(&located);
        Ok(located)
    }

    /// When the quota allows the records that this read has left out, if that is before `deadline`.
    pub(super) fn retry_time(&self, deadline: Instant) -> Option<Instant> {
        match self.grant? {
            Grant::Wait(wait) => Some(clock::now() + wait).filter(|at| *at < deadline),
            Grant::Bytes(_) => None,
        }
    }

    /// Counts the records of this read, which are being sent.
    pub(super) fn record(&self, ctx: &RequestContext, client: FetchClient) {
        if let Some(peer) = peer(ctx, client, || !self.transfer.is_empty()) {
            let quota = &ctx.broker.replicas.leader_quota;
            quota.record(peer, self.transfer, clock::now());
        }
    }
}

/// The fetcher that has sent a request, if the client is a follower and the quota applies.
fn peer(ctx: &RequestContext, client: FetchClient, applies: impl Fn() -> bool) -> Option<Peer> {
    let FetchClient::Follower { id, .. } = client else {
        return None;
    };
    applies().then(|| {
        // Fetchers are named `broker-ID-fetcher-N`. Parsing N as a byte bounds the number of peers
        // that invented names can create.
        let name = ctx.client_id.as_deref().unwrap_or_default();
        let number = name.rsplit('-').next().and_then(|it| it.parse::<u8>().ok());
        Peer {
            broker: id,
            fetcher: number.unwrap_or(0).into(),
        }
    })
}

fn record_bytes(located: &LookupResult) -> usize {
    match located {
        LookupResult::Slice(slice) => slice.len,
        LookupResult::TooLarge(_)
        | LookupResult::Empty
        | LookupResult::OutOfRange
        | LookupResult::Remote => 0,
    }
}
