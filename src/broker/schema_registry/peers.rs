//! The messages between the registries of two brokers. They use the listener between brokers, since
//! the metadata has no HTTP addresses. A message is one line of JSON followed by an optional body.
//! The member `ask` of that line names the operation.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::error::Error;
use crate::routes::{Request, Response};
use crate::service::{Attempt, Registry, SHORT_WAIT, Setback};
use crate::subjects::excerpt::Excerpt;
use barnabas_base::NodeId;
use barnabas_coordinator::group::requests::DescribeGroups;
use barnabas_coordinator::shards::leader_of;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, SCHEMAS_TOPIC};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::private_apis::RegistryMessageRequest;
use barnabas_schemas::json::Json;
use barnabas_security::principal::Principal;
use barnabas_security::session::{Caller, Session};

/// The group in which Confluent's registry and Karapace elect their writer.
const GROUP: &str = "schema-registry";
/// How long a deletion waits for the other brokers to confirm its announcement.
const DELETION_WAIT: Duration = Duration::from_secs(1);

impl Registry {
    /// Sends a message to the registry of broker `node`, and returns the JSON line and the body of
    /// its answer.
    async fn ask(
        &self,
        node: NodeId,
        mut line: Json,
        body: &[u8],
    ) -> Result<(Json, Bytes), Setback> {
        line.set("node", node.0);
        let response = self
            .peers
            .call(node, &RegistryMessageRequest(join(&line, &[body])))
            .await;
        let response = response.ok_or_else(|| Setback::Uncertain(Error::forwarding(node)))?;
        if response.error_code != 0 {
            self.peers.record_refusal(node);
            let why = String::from_utf8_lossy(&response.content);
            return Err(Setback::NotExecuted(Error::store(format_args!(
                "broker {node} refuses this one: {why}"
            ))));
        }
        // The answer of a broker that has stopped in the middle is empty.
        split(response.content).ok_or_else(|| Setback::Uncertain(Error::forwarding(node)))
    }

    /// Asks a broker for one number. The question has no side effect, so every failure counts as
    /// `NotExecuted`.
    async fn ask_number(&self, node: NodeId, question: &str) -> Result<i64, Setback> {
        let answer = self
            .ask(node, Json::object([("ask", question.into())]), &[])
            .await;
        let (line, _) = answer.map_err(|(Setback::Uncertain(it) | Setback::NotExecuted(it))| {
            Setback::NotExecuted(it)
        })?;
        let number = line.get("number").and_then(Json::as_number);
        number.ok_or_else(|| Setback::NotExecuted(Error::forwarding(node)))
    }

    /// Has the leader execute a request in the name of `caller`, and stores the excerpt that comes
    /// with the response, if any.
    pub(crate) async fn forward(
        &self,
        leader: NodeId,
        caller: &Caller,
        request: &Request,
    ) -> Attempt {
        let line = Json::object([
            ("ask", "execute".into()),
            ("kind", caller.principal.kind().into()),
            ("name", caller.principal.name().into()),
            ("isToken", caller.principal.is_token_authenticated().into()),
            ("host", caller.host.to_string().into()),
            ("method", request.method.as_str().into()),
            ("target", request.target.as_str().into()),
            ("keepsExcerpts", true.into()),
        ]);
        let (line, mut body) = self.ask(leader, line, &request.body).await?;
        let size = line.get("excerptBytes").and_then(Json::as_number::<usize>);
        if let Some(excerpt) =
            size.and_then(|it| Excerpt::decode(body.split_to(it.min(body.len()))))
        {
            self.keep(excerpt);
        }
        if let Some(status) = line.get("status").and_then(Json::as_number) {
            return Ok(Response { status, body });
        }
        let error = Error {
            code: line
                .get("error_code")
                .and_then(Json::as_number)
                .unwrap_or(50003),
            message: line.text_at("message").unwrap_or_default().to_owned(),
        };
        match line.get("isUncertain").and_then(Json::as_bool) {
            Some(false) => Err(Setback::NotExecuted(error)),
            Some(true) | None => Err(Setback::Uncertain(error)),
        }
    }

    /// Sends a deletion to all brokers that may have kept the deleted schemas. The wait is limited,
    /// so that a broker that hangs does not block deletions.
    pub(crate) async fn announce_deletion(&self, excerpt: Excerpt) {
        let image = self.image();
        let body = excerpt.encode();
        let mut asked = Vec::new();
        for broker in image.alive_brokers() {
            if broker.serves_schema_registry() && broker.id != self.links.node {
                asked.push(self.ask(broker.id, Json::object([("ask", "keep".into())]), &body));
            }
        }
        self.keep(excerpt);
        let _ = clock::timeout(DELETION_WAIT, join_all(asked)).await;
    }

    /// Fails unless `image` is still right about the leader of the topic, or about its absence.
    ///
    /// A broker that has acknowledged a schema has the metadata that made it the leader, and so do
    /// its followers. This broker therefore asks the replicas (all brokers, if the topic is
    /// missing) for their metadata offsets, catches up with the highest, and compares again.
    pub(crate) async fn confirm_view(&self, image: &MetadataImage) -> Result<(), Setback> {
        let partition = image.partition(SCHEMAS_TOPIC, 0);
        let brokers = image
            .alive_brokers()
            .map(|it| it.id)
            .filter(|it| *it != self.links.node);
        let brokers: Vec<_> = brokers
            .filter(|id| partition.is_none_or(|it| it.replicas.contains(id)))
            .collect();
        // A write reaches at least min.insync.replicas replicas. Enough answers are needed that
        // every set of that size includes this broker or one that has answered.
        let topic = image.topics.topic_id(SCHEMAS_TOPIC);
        let replica = topic.and_then(|id| self.links.replicas.partition(id, 0));
        let needed = replica.map_or(usize::MAX, |it| {
            let role = it.leader_and_isr();
            (role.replicas.len() - role.required_in_sync()).max(1)
        });
        let offsets = self
            .metadata_offsets(&brokers, needed.min(brokers.len()))
            .await?;
        let newest = offsets.into_iter().max().unwrap_or(0);
        let mut metadata = self.links.metadata.clone();
        let current = metadata
            .wait_for(|it| it.end_offset >= newest)
            .await
            .map(|it| it.image.clone());
        let leadership = |image: &MetadataImage| {
            let topic = image.topics.topic_id(SCHEMAS_TOPIC);
            (
                topic,
                image.partition(SCHEMAS_TOPIC, 0).map(|it| it.leader_epoch),
            )
        };
        if current.is_ok_and(|it| leadership(&it) == leadership(image)) {
            Ok(())
        } else {
            Err(Setback::NotExecuted(Error::no_leader()))
        }
    }

    /// Asks brokers for the end offsets of their metadata. Returns when all have answered, or once
    /// `SHORT_WAIT` has passed and `needed` have. Fails if fewer than `needed` succeed.
    async fn metadata_offsets(
        &self,
        brokers: &[NodeId],
        needed: usize,
    ) -> Result<Vec<i64>, Setback> {
        let mut asked = FuturesUnordered::new();
        for id in brokers {
            asked.push(self.ask_number(*id, "metadataOffset"));
        }
        let mut offsets = Vec::new();
        let mut failure = None;
        let mut wait = pin!(clock::sleep(SHORT_WAIT));
        loop {
            let answer = tokio::select! {
                biased;
                answer = asked.next() => answer,
                () = &mut wait, if offsets.len() >= needed => None,
            };
            match answer {
                Some(Ok(offset)) => offsets.push(offset),
                Some(Err(setback)) => failure = Some(setback),
                None => {
                    return failure
                        .filter(|_| offsets.len() < needed)
                        .map_or(Ok(offsets), Err);
                }
            }
        }
    }

    /// Whether the election group of Confluent's registry or Karapace has members. Such a registry
    /// may write to `_schemas` too.
    pub(crate) async fn has_other_registry(&self) -> Result<bool, Setback> {
        let image = self.image();
        if image.topics.topic_id(GROUP_METADATA_TOPIC).is_none() {
            return Ok(false);
        }
        let members = match leader_of(&image, GROUP_METADATA_TOPIC, GROUP) {
            Some(node) if node != self.links.node => Some(self.ask_number(node, "members").await?),
            Some(_) | None => self.members().await,
        };
        let unknown = || {
            Setback::NotExecuted(Error::timed_out(
                "the group schema-registry has no coordinator",
            ))
        };
        Ok(members.ok_or_else(unknown)? > 0)
    }

    /// The number of members of `GROUP`, or `None` if the local coordinator cannot describe it.
    async fn members(&self) -> Option<i64> {
        let describe = DescribeGroups {
            groups: vec![GROUP.into()],
        };
        match self.links.groups.send(GROUP, describe).await.ok()?.pop()? {
            Ok(group) => group.members.len().try_into().ok(),
            Err(refusal) => (refusal.code == ErrorCode::GroupIdNotFound).then_some(0),
        }
    }

    /// Answers the message of another broker, which must have been authorized as one.
    pub fn answer<'a>(
        self: &'a Arc<Self>,
        sender: &'a Session,
        message: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, &'static str>> {
        const MALFORMED: &str = "the message is malformed";
        Box::pin(async move {
            let (line, body) = split(message).ok_or(MALFORMED)?;
            if line.get("node").and_then(Json::as_number) != Some(self.links.node.0) {
                return Err("the message is for another broker");
            }
            let number = match line.text_at("ask") {
                Some("metadataOffset") => Some(self.links.metadata.borrow().end_offset),
                Some("members") => self.members().await,
                Some("execute") => {
                    let (caller, request) = read_request(&line, body).ok_or(MALFORMED)?;
                    let mut excerpt = None;
                    let attempt = match self.execute(&caller, &request, Some(sender)).await {
                        Ok(executed) => {
                            // A broker of release 0.5 would pass an excerpt on to its client, so
                            // only a broker that asks for excerpts gets one.
                            let keeps = line.get("keepsExcerpts").is_some();
                            if let Some(shown) = executed.shown.filter(|_| keeps) {
                                excerpt = shown.excerpt().await;
                            }
                            Ok(executed.response)
                        }
                        Err(setback) => Err(setback),
                    };
                    return Ok(write_attempt(attempt, excerpt));
                }
                Some("keep") => {
                    self.keep(Excerpt::decode(body).ok_or(MALFORMED)?);
                    None
                }
                _ => return Err(MALFORMED),
            };
            Ok(join(&Json::object([("number", number.into())]), &[]))
        })
    }
}

/// Encodes a message from its JSON line and the parts of its body.
fn join(line: &Json, body: &[&[u8]]) -> Bytes {
    let mut message = format!("{line}\n").into_bytes();
    body.iter().for_each(|it| message.extend_from_slice(it));
    message.into()
}

/// Decodes a message into its JSON line and its body.
fn split(mut message: Bytes) -> Option<(Json, Bytes)> {
    const LINE_BYTES_MAX: usize = 64 << 10;
    let end = message
        .iter()
        .take(LINE_BYTES_MAX)
        .position(|it| *it == b'\n')?;
    let line = Json::parse(str::from_utf8(&message[..end]).ok()?).ok()?;
    message.advance(end + 1);
    Some((line, message))
}

/// Decodes the caller and the request that `forward` has encoded.
fn read_request(line: &Json, body: Bytes) -> Option<(Caller, Request)> {
    let text = |key| line.text_at(key).map(str::to_owned);
    let mut principal = Principal::new(text("kind")?, text("name")?);
    if line.get("isToken")?.as_bool()? {
        principal = principal.authenticated_by_token();
    }
    let caller = Caller {
        principal,
        host: line.text_at("host")?.parse().ok()?,
    };
    Some((
        caller,
        Request {
            method: text("method")?,
            target: text("target")?,
            body,
        },
    ))
}

/// Encodes the answer to a forwarded request. An excerpt precedes the body of the response.
fn write_attempt(attempt: Attempt, excerpt: Option<Excerpt>) -> Bytes {
    let (error, is_uncertain) = match attempt {
        Ok(response) => {
            let excerpt = excerpt.map(|it| it.encode());
            let size = excerpt.as_ref().and_then(|it| i64::try_from(it.len()).ok());
            let line = Json::object([
                ("status", i32::from(response.status).into()),
                ("excerptBytes", size.into()),
            ]);
            return join(&line, &[&excerpt.unwrap_or_default(), &response.body]);
        }
        Err(Setback::NotExecuted(error)) => (error, false),
        Err(Setback::Uncertain(error)) => (error, true),
    };
    let mut line = error.to_json();
    line.set("isUncertain", is_uncertain);
    join(&line, &[])
}
