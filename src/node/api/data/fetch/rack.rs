//! The rack of a consumer, and the brokers in it to which this broker may direct it (KIP-392).
//!
//! The path of a fetch from another rack:
//!
//! 1. `api/data/fetch/rack.rs` finds the brokers in the consumer's rack.
//! 2. `replica/partition/selector.rs` of the leader names a follower.
//! 3. `replica/partition/leader_contact.rs` of that follower serves the consumer or refers it back.

use barnabas_api_common::context::RequestContext;
use barnabas_base::NodeId;
use barnabas_replica::partition::Partition;

/// What follows from the rack in a fetch request.
pub(super) struct ClientRack {
    /// Whether the request names a rack at all.
    pub(super) is_named: bool,
    /// The unfenced brokers of the rack that have the client's listener. The list is empty without a
    /// selector, and in the rack of this broker.
    nearby: Vec<NodeId>,
}

impl ClientRack {
    pub(super) fn new(ctx: &RequestContext, rack: &str, is_consumer: bool) -> Self {
        let is_named = !rack.is_empty();
        let nearby = if is_consumer && may_be_redirected(ctx, rack) {
            brokers_in_rack(ctx, rack)
        } else {
            Vec::new()
        };
        Self { is_named, nearby }
    }

    pub(super) fn has_nearby_brokers(&self) -> bool {
        !self.nearby.is_empty()
    }

    /// The follower that should serve the client instead of this leader.
    pub(super) fn preferred_replica(&self, partition: &Partition, offset: i64) -> Option<NodeId> {
        if !self.has_nearby_brokers() {
            return None;
        }
        partition.preferred_read_replica(&self.nearby, offset)
    }
}

/// Whether the selector may direct a consumer of this rack to another replica.
pub(crate) fn may_be_redirected(ctx: &RequestContext, rack: &str) -> bool {
    let options = ctx.node.options.startup_config();
    !rack.is_empty()
        && options.selects_replicas_by_rack()
        && options.broker_rack.as_deref() != Some(rack)
}

fn brokers_in_rack(ctx: &RequestContext, rack: &str) -> Vec<NodeId> {
    let listener = &*ctx.session.listener;
    let alive = ctx.image().alive_brokers();
    let nearby =
        alive.filter(|it| it.rack.as_deref() == Some(rack) && it.endpoint(listener).is_some());
    nearby.map(|it| it.id).collect()
}
