//! What a console asks of a broker on behalf of its user. The broker executes it with the user's
//! principal and host, so ACLs, quotas and the audit log apply as if the user had connected.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::ApiKey;

use super::activity;
use super::context::{BrokerServices, NodeContext, RequestContext};
use super::definition::Api;
use super::dispatch::call_broker_without_connection;
use super::serve::{Refuse, Reply, response_chunks};
use super::text::invalid_request;
use barnabas_base::NodeId;
use barnabas_os::per_worker::WorkerRef;
use barnabas_os::{clock, tasks};
use barnabas_protocol::chunk::{Chunk, Chunks};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::frame::SIZE_LEN;
use barnabas_protocol::header::RequestPrefix;
use barnabas_protocol::private_apis::{ConsoleMessageRequest, PrivateResponse};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::principal::Principal;
use barnabas_security::session::{Caller, ListenerKind, Session};

/// The APIs that a console uses. None of them creates or shows credentials.
const API_KEYS: [i16; 25] = [
    ApiKey::Produce as i16,
    ApiKey::Fetch as i16,
    ApiKey::ListOffsets as i16,
    ApiKey::Metadata as i16,
    ApiKey::OffsetCommit as i16,
    ApiKey::OffsetFetch as i16,
    ApiKey::FindCoordinator as i16,
    ApiKey::DescribeGroups as i16,
    ApiKey::ListGroups as i16,
    ApiKey::ApiVersions as i16,
    ApiKey::CreateTopics as i16,
    ApiKey::DeleteTopics as i16,
    ApiKey::DeleteRecords as i16,
    ApiKey::DescribeConfigs as i16,
    ApiKey::DescribeLogDirs as i16,
    ApiKey::DeleteGroups as i16,
    ApiKey::IncrementalAlterConfigs as i16,
    ApiKey::ListPartitionReassignments as i16,
    ApiKey::DescribeCluster as i16,
    ApiKey::ConsumerGroupDescribe as i16,
    ApiKey::DescribeTopicPartitions as i16,
    ApiKey::ShareGroupDescribe as i16,
    STREAMS_GROUP_DESCRIBE_KEY,
    ApiKey::DescribeShareGroupOffsets as i16,
    ApiKey::AlterShareGroupOffsets as i16,
];
const STREAMS_GROUP_DESCRIBE_KEY: i16 = 89;

/// A request of Kafka's protocol, or a question that this protocol lacks and that JSON answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    Request(Bytes),
    Clients,
    Refusals,
    /// Those of a group.
    Rebalances(String),
    /// Those of a topic.
    RemoteBytes(String),
}

/// Executes a task on this broker.
#[inline(never)]
pub fn execute(
    apis: &'static [Api],
    broker: Arc<BrokerServices>,
    caller: &Caller,
    task: Task,
) -> BoxFuture<'static, Result<Bytes, Refusal>> {
    let ctx = context(broker, caller);
    Box::pin(async move {
        let answer = match task {
            Task::Request(frame) => return execute_request(apis, ctx, frame).await,
            Task::Clients => activity::clients(&ctx),
            Task::Refusals => activity::refusals(&ctx),
            Task::Rebalances(group) => activity::rebalances(&ctx, &group).await?,
            Task::RemoteBytes(topic) => activity::remote_bytes(&ctx, &topic)?,
        };
        Ok(answer.to_string().into())
    })
}

/// Decides what a console may show to its user, or do for this user, without a request.
pub struct Permissions(RequestContext);

impl Permissions {
    pub fn new(broker: Arc<BrokerServices>, caller: &Caller) -> Self {
        Self(context(broker, caller))
    }

    pub fn allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0.may_quietly(operation, resource)
    }
}

/// Every broker has the listener between brokers, so responses name the addresses of that one.
fn context(broker: Arc<BrokerServices>, caller: &Caller) -> RequestContext {
    let node = broker.node.clone();
    let listener = &node.options.startup_config().endpoints.inter_broker;
    let session = Session {
        peer: SocketAddr::new(caller.host, 0),
        ..Session::without_connection(listener, ListenerKind::Broker, caller.principal.clone())
    };
    let metadata = WorkerRef::new(node.metadata.borrow().clone());
    let common = NodeContext {
        node: WorkerRef::new(node),
        session: Arc::new(session),
        api_name: "ConsoleMessage",
        version: 0,
        client_id: None,
        metadata,
        throttle: None,
        estimated_bytes: 0,
    };
    let broker = WorkerRef::new(broker);
    RequestContext { broker, common }
}

async fn execute_request(
    apis: &'static [Api],
    ctx: RequestContext,
    frame: Bytes,
) -> Result<Bytes, Refusal> {
    if !RequestPrefix::parse(&frame).is_some_and(|it| API_KEYS.contains(&it.api_key)) {
        return Err(invalid_request("a console does not use this API"));
    }
    let session = ctx.session.clone();
    let reply = call_broker_without_connection(apis, ctx, frame);
    let chunks = response_chunks(reply).await.map_err(invalid_request)?;
    // There is no connection that could pause, so the response waits.
    if session.read_pause.is_set() {
        clock::sleep(session.read_pause.take()).await;
    }
    if let [Chunk::Bytes(frame)] = &chunks[..] {
        return Ok(frame.slice(SIZE_LEN..));
    }
    let read = tasks::spawn_blocking(move || read_frame(&chunks)).await;
    let frame = read.ok().flatten().ok_or(ErrorCode::KafkaStorageError)?;
    Ok(frame.slice(SIZE_LEN.min(frame.len())..))
}

fn read_frame(chunks: &Chunks) -> Option<Bytes> {
    let mut frame = vec![0; chunks.iter().map(Chunk::len).sum()];
    let mut rest = &mut frame[..];
    for chunk in chunks {
        let part = rest.split_off_mut(..chunk.len())?;
        match chunk {
            Chunk::Bytes(bytes) => part.copy_from_slice(bytes),
            Chunk::File(slice) => slice.file.read_exact_at(part, slice.position).ok()?,
        }
    }
    Some(frame.into())
}

impl Refuse for ConsoleMessageRequest {
    type Response = PrivateResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> PrivateResponse {
        PrivateResponse::refusing(refusal)
    }
}

/// Executes the task of a console on another broker.
///
/// The message can name any principal. Its sender therefore needs Alter on the cluster too: whoever
/// can change the ACLs gains no permission by that.
pub async fn console_message(
    apis: &'static [Api],
    ctx: RequestContext,
    request: &ConsoleMessageRequest,
) -> Result<Reply<PrivateResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::ClusterAction)?;
    ctx.authorize_on_cluster(Operation::Alter)?;
    if *ctx.session.listener != *ctx.node.options.startup_config().endpoints.inter_broker {
        return Err(invalid_request("this is not the listener between brokers"));
    }
    let message = decode(request.0.clone());
    let (node, caller, task) =
        message.ok_or_else(|| invalid_request("the message is malformed"))?;
    if node != ctx.node.node_id {
        return Err(invalid_request("the message is for another broker"));
    }
    let executed = execute(apis, Arc::clone(&ctx.broker), &caller, task);
    let executed = ctx.node.shutdown.until_stopped(executed).await;
    Ok(Reply::Now(PrivateResponse {
        error_code: 0,
        content: executed.ok_or(ErrorCode::BrokerNotAvailable)??,
    }))
}

/// A message has the id of its receiver, the caller, the kind of the task, and its argument.
pub fn encode(node: NodeId, caller: &Caller, task: &Task) -> ConsoleMessageRequest {
    let (kind, argument) = match task {
        Task::Request(frame) => (0, &frame[..]),
        Task::Clients => (1, &[][..]),
        Task::Refusals => (2, &[][..]),
        Task::Rebalances(group) => (3, group.as_bytes()),
        Task::RemoteBytes(topic) => (4, topic.as_bytes()),
    };
    let (mut out, principal) = (BytesMut::new(), &caller.principal);
    out.put_i32(node.0);
    for text in [principal.kind(), principal.name(), &caller.host.to_string()] {
        out.put_u64(text.len() as u64);
        out.put_slice(text.as_bytes());
    }
    out.put_u8(principal.is_token_authenticated().into());
    out.put_u8(kind);
    out.put_slice(argument);
    ConsoleMessageRequest(out.freeze())
}

fn decode(mut message: Bytes) -> Option<(NodeId, Caller, Task)> {
    let node = NodeId(message.try_get_i32().ok()?);
    let mut text = || {
        let len = usize::try_from(message.try_get_u64().ok()?).ok()?;
        let text = String::from_utf8(message.get(..len)?.to_vec()).ok();
        message.advance(len);
        text
    };
    let (mut principal, host) = (Principal::new(text()?, text()?), text()?);
    if message.try_get_u8().ok()? != 0 {
        principal = principal.authenticated_by_token();
    }
    let task = match message.try_get_u8().ok()? {
        0 => Task::Request(message),
        1 => Task::Clients,
        2 => Task::Refusals,
        3 => Task::Rebalances(String::from_utf8(message.into()).ok()?),
        4 => Task::RemoteBytes(String::from_utf8(message.into()).ok()?),
        _ => return None,
    };
    let host: IpAddr = host.parse().ok()?;
    Some((node, Caller { principal, host }, task))
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::random::TestRng;

    #[test]
    fn a_message_is_read_as_written_and_a_damaged_one_does_not_panic() {
        let caller = Caller {
            principal: Principal::new("User", "änn").authenticated_by_token(),
            host: "::1".parse().unwrap(),
        };
        let mut random = TestRng(53);
        for task in [
            Task::Request(Bytes::from_static(b"\0\x03")),
            Task::Clients,
            Task::Refusals,
            Task::Rebalances("a\ngroup".to_owned()),
            Task::RemoteBytes(String::new()),
        ] {
            let message = encode(NodeId(7), &caller, &task).0;
            let (node, read, read_task) = decode(message.clone()).unwrap();
            assert_eq!((node, &read, read_task), (NodeId(7), &caller, task));
            assert!(read.principal.is_token_authenticated());
            for _ in 0..500 {
                let mut damaged = message.to_vec();
                damaged[random.next_below(message.len())] ^= 1 << random.next_below(8);
                damaged.truncate(1 + random.next_below(2 * message.len()));
                drop(decode(damaged.into()));
            }
        }
    }
}
