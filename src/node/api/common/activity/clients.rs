//! The open connections of this broker's clients.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::recording::start;
use super::visibility::is_restricted;
use crate::context::RequestContext;
use barnabas_base::text::shorten;
use barnabas_net::activity::NAME_BYTES_MAX;
use barnabas_security::session::Session;

const ROWS_MAX: usize = 2000;

/// What the connections in one row have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Row<'a> {
    host: IpAddr,
    user: &'a str,
    listener: &'a str,
    client_id: Option<&'a str>,
    library: Option<(&'a str, &'a str)>,
}

/// Lists the connected clients with their libraries. A user without Describe on the cluster gets
/// only the clients with the user's own principal.
pub fn clients(ctx: &RequestContext) -> Value {
    start(&ctx.broker);
    let sessions = ctx.node.activity.sessions();
    let is_restricted = is_restricted(ctx);
    let mut rows = BTreeMap::<_, (usize, i64)>::new();
    for (session, opened_ms) in &sessions {
        if is_node(session) || (is_restricted && session.principal != ctx.session.principal) {
            continue;
        }
        let row = Row {
            host: session.peer.ip().to_canonical(),
            user: session.principal.name(),
            listener: &session.listener,
            client_id: session.client.get().and_then(|it| it.id.as_deref()),
            library: session.software.get().map(|it| (&*it.name, &*it.version)),
        };
        let (connections, since_ms) = rows.entry(row).or_insert((0, *opened_ms));
        *connections += 1;
        *since_ms = (*since_ms).min(*opened_ms);
    }
    let listed = rows.iter().take(ROWS_MAX);
    let listed = listed.map(|(row, (connections, since_ms))| {
        json!({
            "node": ctx.node.node_id.0,
            "host": row.host.to_string(),
            "user": &*shorten(row.user, NAME_BYTES_MAX),
            "listener": row.listener,
            "clientId": row.client_id,
            "library": row.library.map(|(name, _)| name),
            "libraryVersion": row.library.map(|(_, version)| version),
            "connections": connections,
            "since": since_ms,
        })
    });
    let omitted = rows.len().saturating_sub(ROWS_MAX);
    let mut answer = json!({"clients": Value::from_iter(listed), "omitted": omitted});
    if is_restricted {
        answer["restricted"] = true.into();
    }
    answer
}

/// Whether a connection comes from another node of the cluster, and not from a client.
fn is_node(session: &Session) -> bool {
    match session.client.get() {
        Some(name) => name.is_node,
        // A controller that watches for the exit of this broker sends no further request.
        None => session.watches_exit.get().is_some(),
    }
}
