//! Classifies a request by its first bytes, before the rest is read. Its class, a `Route`, decides
//! how soon it gets memory while memory is short.

use std::sync::Arc;

use barnabas_api_common::context::{BrokerServices, NodeServices};
use barnabas_api_common::definition::{Api, find_api};
use barnabas_base::TopicId;
use barnabas_net::Route;
use barnabas_protocol::private_apis::is_private;
use barnabas_protocol::simple_fetch::FETCH_KEY;
use barnabas_protocol::simple_fields::{RequestStart, RequestedTopic};
use barnabas_protocol::simple_produce::first_partition;
use barnabas_security::session::{ListenerKind, Session};

/// The followers of both Barnabas and Kafka have this in their client ids. The replica id cannot be
/// used instead, since recent versions have it at the end of the Fetch request.
const FOLLOWER_MARK: &str = "-fetcher-";

/// Distinguishes requests between nodes from those of clients. While a log directory is slow, it
/// also distinguishes the requests that write to such a directory from the rest.
pub(super) fn find_route(
    node: &NodeServices,
    broker: Option<&BrokerServices>,
    session: &Arc<Session>,
    received: &[u8],
) -> Route {
    let start = RequestStart::read(received);
    if start
        .as_ref()
        .is_some_and(|it| is_between_nodes(node.apis, session.kind, it))
        && node.may_act_as_node(session)
    {
        return Route::OfNode;
    }
    let Some(broker) = broker.filter(|it| {
        it.replicas
            .dirs()
            .dirs()
            .iter()
            .any(|dir| !dir.watch.is_working())
    }) else {
        return Route::Usual;
    };
    match start.and_then(|it| writes_to_slow_disk(broker, &it)) {
        Some(true) => Route::ToSlowDisk,
        Some(false) | None => Route::BesideSlowDisk,
    }
}

fn is_between_nodes(apis: &[Api], kind: ListenerKind, start: &RequestStart<'_>) -> bool {
    let key = start.prefix.api_key;
    let version = start.prefix.api_version;
    (key == FETCH_KEY && start.client_id.is_some_and(|it| it.contains(FOLLOWER_MARK)))
        || (is_private(key) && kind == ListenerKind::Controller)
        || find_api(apis, key).is_some_and(|it| it.is_between_nodes(kind, version))
}

/// Whether the first partition of a request is in a slow log directory; `None` if that is unknown.
fn writes_to_slow_disk(broker: &BrokerServices, start: &RequestStart<'_>) -> Option<bool> {
    let (topic, index) = first_partition(start)?;
    let id = match topic {
        RequestedTopic::Id(id) => TopicId(id.into()),
        RequestedTopic::Name(name) => {
            broker
                .node
                .metadata
                .borrow()
                .image
                .topics
                .topic_by_name(name)?
                .id
        }
    };
    Some(
        !broker
            .replicas
            .partition(id, index)?
            .dir()
            .watch
            .is_working(),
    )
}
