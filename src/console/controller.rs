//! What the console does on a node that is only a controller, before each call.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::brokers::{Brokers, unavailable};
use barnabas_api::console::Task;
use barnabas_base::NodeId;
use barnabas_config::SecurityProtocol;
use barnabas_os::clock;
use barnabas_protocol::error::Refusal;
use barnabas_security::session::Caller;

/// The time that the broker of the last call has, before all others are asked too.
const HEAD_START: Duration = Duration::from_millis(500);
const SEARCH_TIME: Duration = Duration::from_secs(3);

const OPTIONS: &str = "This controller needs the options with which brokers connect to each other: \
    inter.broker.listener.name, its entry in listener.security.protocol.map, and those of TLS or SASL.";

/// Whether a broker has applied all metadata that this controller had when the call began.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    CaughtUp,
    Behind,
}

/// Chooses a broker that responds, and prefers one that has caught up, so that the call sees earlier
/// changes. A client would repeat a refused request until its time limit, and log each attempt.
pub(crate) async fn first_broker(brokers: &Brokers, caller: &Caller) -> Result<Progress, Refusal> {
    let node = brokers.node()?;
    let published = node.metadata.borrow().clone();
    let listener = &node.options.startup_config().endpoints.inter_broker;
    let Some(any) = published.image.alive_brokers().next() else {
        return Err(unavailable("No broker runs."));
    };
    let ids = published.image.alive_broker_addresses(listener);
    let ids = Vec::from_iter(ids.map(|it| it.id));
    if ids.is_empty() {
        let names = Vec::from_iter(any.endpoints.iter().map(|it| it.name.as_str())).join(", ");
        let why = format!("The brokers have no listener {listener}, but {names}. {OPTIONS}");
        return Err(unavailable(why));
    }
    let last = NodeId(brokers.first.load(Ordering::Relaxed));
    let last = if ids.contains(&last) { last } else { ids[0] };
    let ask = async |id| {
        if id != last {
            clock::sleep(HEAD_START).await;
        }
        let asked = brokers.ask(id, caller, Task::CatchUp(published.end_offset));
        let late = |_| unavailable(format!("broker {id} does not respond"));
        let answer = clock::timeout(SEARCH_TIME, asked).await.map_err(late)?;
        let has_caught_up = serde_json::from_slice::<bool>(&answer?);
        let garbled = |why| unavailable(format!("broker {id} gives an invalid answer: {why}"));
        Ok::<_, Refusal>((id, has_caught_up.map_err(garbled)?))
    };
    let mut answers = FuturesUnordered::from_iter(ids.iter().map(|id| ask(*id)));
    let (mut found, mut why) = (None, String::new());
    while let Some(answer) = answers.next().await {
        match answer {
            Ok((id, true)) => {
                found = Some((id, Progress::CaughtUp));
                break;
            }
            Ok((id, false)) => found = found.or(Some((id, Progress::Behind))),
            Err(refusal) => {
                why = refusal
                    .message_or_default()
                    .trim_end_matches('.')
                    .to_owned()
            }
        }
    }
    let (id, progress) = found
        .ok_or_else(|| unavailable(format!("No broker serves this node; {why}. {OPTIONS}")))?;
    brokers.first.store(id.0, Ordering::Relaxed);
    Ok(progress)
}

/// Fails with the way out unless a console without logins is sure that the brokers have none either.
/// It cannot know whether the TLS of a broker demands certificates.
pub(crate) fn check_brokers_are_open(brokers: &Brokers) -> Result<(), &'static str> {
    let node = brokers.node().map_err(|_| "the node has stopped")?;
    let published = node.metadata.borrow().clone();
    let (own, open) = (
        &node.options.startup_config().endpoints,
        SecurityProtocol::Plaintext,
    );
    let registered = published.image.brokers.sorted();
    let mut endpoints = registered.iter().flat_map(|it| &it.endpoints);
    if own.protocol(&own.inter_broker).is_some_and(|it| it != open)
        || endpoints.any(|it| it.security_protocol != open.id())
    {
        return Err(
            "brokers use SASL or TLS, and the listener of this controller has no logins. Use the \
             console of a broker, or give that listener SASL or ssl.client.auth=required",
        );
    }
    match node.quorum.is_caught_up(&published) {
        true => Ok(()),
        false => Err("this controller waits for the metadata, and so for the other controllers"),
    }
}
