//! Records the errors of requests for the console. A request without an error takes no lock.

use std::sync::Arc;

use super::causes::find_cause;
use crate::context::{NodeContext, NodeServices};
use crate::response_errors::ResponseError;
use barnabas_base::text::shorten;
use barnabas_log::rejection::Oversize;
use barnabas_net::CloseConnection;
use barnabas_net::activity::{NAME_BYTES_MAX, Refused, RefusedClient};
use barnabas_protocol::codec::Reader;
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::session::{ClientName, OversizedBatch, Session};

/// The most refusals that are recorded for one response.
const ERRORS_OF_RESPONSE_MAX: usize = 8;

/// The errors after which a client goes on by itself: it rejoins, finds a new leader or tries again.
const NORMAL_STEPS: &[ErrorCode] = &[
    ErrorCode::ConcurrentTransactions,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::ElectionNotNeeded,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::MemberIdRequired,
    ErrorCode::NotController,
    ErrorCode::NotCoordinator,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::OperationNotAttempted,
    ErrorCode::RebalanceInProgress,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::ShareSessionNotFound,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::UnknownSubscriptionId,
    ErrorCode::UnstableOffsetCommit,
];

/// How the client ids of nodes begin; the id of the node follows.
const NODE_CLIENT_PREFIXES: [&str; 3] = ["broker-", "controller-", "AddPartitionsManager-client-"];

/// Calls its argument with each error of a response.
type Errors<'a> = &'a dyn Fn(&mut dyn FnMut(&ResponseError<'_>));

/// Records the errors of one client request in the node's list of refusals.
pub struct RequestWatcher {
    ctx: NodeContext,
    /// The group that the request names, if `read_group` has found one.
    group: Option<Arc<str>>,
}

impl RequestWatcher {
    /// Returns `None` unless the broker records its activity, and for the requests of nodes.
    #[inline]
    pub fn begin(ctx: &NodeContext) -> Option<Box<Self>> {
        if ctx.node.activity.is_recording() {
            Self::of_client(ctx)
        } else {
            None
        }
    }

    /// Stores the client's name in its session at the first request. Returns `None` for a node.
    #[inline(never)]
    fn of_client(ctx: &NodeContext) -> Option<Box<Self>> {
        let name = ctx.session.client.get_or_init(|| {
            let id = ctx.client_id.as_deref();
            Arc::new(ClientName {
                id: id.map(|id| shorten(id, NAME_BYTES_MAX)),
                is_node: is_node(ctx),
                oversized_batches: Default::default(),
            })
        });
        (!name.is_node).then(|| {
            Box::new(Self {
                ctx: ctx.clone(),
                group: None,
            })
        })
    }

    /// Takes the id of a group from the beginning of a request, since its response lacks it.
    #[inline(never)]
    pub(crate) fn read_group(&mut self, body: &[u8]) {
        self.group = group_of(self.ctx.api_name, self.ctx.version, body);
    }

    /// Records the errors of a response. Those that differ only in their partition count once.
    #[inline(never)]
    pub fn record_errors(&self, errors: Errors<'_>) {
        let mut distinct = Vec::<Refused>::new();
        errors(&mut |error| {
            if distinct.len() < ERRORS_OF_RESPONSE_MAX
                && let Some(refused) = self.explain(error)
                && !distinct.iter().any(|it| it.is_like(&refused))
            {
                distinct.push(refused);
            }
        });
        for mut refused in distinct {
            refused.cause = find_cause(&self.ctx, &refused);
            self.record(refused);
        }
    }

    /// Replaces the size of the last batch that was too large for a topic; `None` if it is unknown.
    pub fn keep_size(&self, topic: &str, size: Option<&Oversize>) {
        let Some(client) = self.ctx.session.client.get() else {
            return;
        };
        let mut batches = client.oversized_batches.lock();
        batches.retain(|it| &*it.topic != topic);
        if batches.len() == ERRORS_OF_RESPONSE_MAX {
            batches.remove(0);
        }
        batches.extend(size.map(|it| OversizedBatch {
            topic: topic.into(),
            bytes: it.bytes,
            bytes_max: it.bytes_max,
        }));
    }

    /// Records that the request ends its connection.
    #[cold]
    pub(crate) fn record_close(&self, cause: &str) {
        self.record(Refused {
            api: Some(self.ctx.api_name),
            group: self.group.clone(),
            ..Refused::because(cause)
        });
    }

    fn record(&self, refused: Refused) {
        if let Some(client) = RefusedClient::of(&self.ctx.session) {
            self.ctx.node.activity.record(&client, refused);
        }
    }

    /// Converts an error into an entry for the console; `None` if the error is a normal step of the
    /// protocol.
    fn explain(&self, error: &ResponseError<'_>) -> Option<Refused> {
        let code = ErrorCode::from_code(error.code).unwrap_or(ErrorCode::UnknownServerError);
        let api = self.ctx.api_name;
        // Admin clients find the type of a group by asking for each.
        let is_probe = code == ErrorCode::GroupIdNotFound && api.contains("Describe");
        if is_probe || NORMAL_STEPS.contains(&code) {
            return None;
        }
        let by_id = || Some(&*self.ctx.image().topics.topic_by_id(error.topic_id?)?.name);
        let topic = error.topic.filter(|it| !it.is_empty()).or_else(by_id);
        let group = error.group.map(|id| shorten(id, NAME_BYTES_MAX));
        let message = error.message.filter(|it| !it.is_empty());
        Some(Refused {
            api: Some(api),
            error: Some(code),
            topic: topic.map(|name| shorten(name, NAME_BYTES_MAX)),
            group: group.or_else(|| self.group.clone()),
            ..message.map(Refused::because).unwrap_or_default()
        })
    }
}

/// Records a request that ends its connection before its API or its version is accepted.
#[cold]
pub fn record_bad_header(node: &NodeServices, session: &Session, close: &CloseConnection) {
    let client = || {
        let mut client = RefusedClient::of(session)?;
        if let Some(id) = &close.client_id {
            client.client_id = Some(shorten(id, NAME_BYTES_MAX));
        }
        Some(client)
    };
    node.activity.record_cause(client, &close.cause);
}

/// Whether another node has sent the request. Any client can choose a node's client id, so the
/// sender must also use the inter-broker listener and have ClusterAction.
fn is_node(ctx: &NodeContext) -> bool {
    let id = ctx.client_id.as_deref().unwrap_or_default();
    let mut rests = NODE_CLIENT_PREFIXES
        .iter()
        .filter_map(|it| id.strip_prefix(it));
    rests.any(|rest| rest.starts_with(|it: char| it.is_ascii_digit()))
        && *ctx.session.listener == *ctx.node.options.startup_config().endpoints.inter_broker
        && ctx.may_quietly(Operation::ClusterAction, Resource::Cluster)
}

/// Reads the group id from the start of a request body, without decoding the rest. Returns `None`
/// for APIs that do not begin with one.
fn group_of(api: &str, version: i16, body: &[u8]) -> Option<Arc<str>> {
    let first_flexible_version = match api {
        "ConsumerGroupHeartbeat" | "ShareGroupHeartbeat" | "StreamsGroupHeartbeat" => 0,
        "ShareFetch" | "ShareAcknowledge" => 0,
        "AlterShareGroupOffsets" | "DeleteShareGroupOffsets" => 0,
        "TxnOffsetCommit" => 3,
        "Heartbeat" | "LeaveGroup" | "SyncGroup" => 4,
        "JoinGroup" => 6,
        "OffsetFetch" if version < 8 => 6,
        "OffsetCommit" => 8,
        // This API has no flexible version.
        "OffsetDelete" => i16::MAX,
        _ => return None,
    };
    let mut reader = Reader::new(body, version, version >= first_flexible_version);
    if api == "TxnOffsetCommit" {
        // The transactional id comes first.
        reader.text().ok()?;
    }
    Some(shorten(&reader.text().ok()??, NAME_BYTES_MAX))
}
