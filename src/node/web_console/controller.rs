//! What the console does on a node that is only a controller, before each call.

use std::future::ready;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt};

use crate::brokers::{Brokers, unavailable};
use barnabas_api_dispatch::console::Task;
use barnabas_base::NodeId;
use barnabas_config::SecurityProtocol;
use barnabas_os::clock;
use barnabas_protocol::error::Refusal;
use barnabas_security::session::Caller;

/// The broker that served the last call is asked first. The others are asked after this time.
const HEAD_START: Duration = Duration::from_millis(500);
/// How long the search waits for a broker with the newest metadata before it accepts one that is
/// behind. Otherwise a broker that hangs would delay every call.
const PREFERENCE_TIME: Duration = Duration::from_secs(1);
const SEARCH_TIME: Duration = Duration::from_secs(3);

const OPTIONS: &str = "This controller needs the options with which brokers connect to each other: \
    inter.broker.listener.name, its entry in listener.security.protocol.map, and those of TLS or SASL.";

/// Whether a broker has applied all metadata that this controller had when the call began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    CaughtUp,
    Behind,
}

/// Chooses a broker that responds, and prefers one that has caught up, so that the call sees
/// earlier changes. The choice is stored in `brokers.first`. It is made before the call, because
/// the admin client would repeat a refused request until its time limit, and log each attempt.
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
        progress_of(brokers, id, caller, published.end_offset)
            .await
            .map(|progress| (id, progress))
    };
    let answers = FuturesUnordered::from_iter(ids.iter().map(|id| ask(*id)));
    let (id, progress) = best_answer(answers).await?;
    brokers.first.store(id.0, Ordering::Relaxed);
    Ok(progress)
}

/// Asks a broker whether its metadata has reached `end_offset`.
async fn progress_of(
    brokers: &Brokers,
    id: NodeId,
    caller: &Caller,
    end_offset: i64,
) -> Result<Progress, Refusal> {
    let asked = brokers.ask(id, caller, Task::CatchUp(end_offset));
    let late = |_| unavailable(format!("broker {id} does not respond"));
    let answer = clock::timeout(SEARCH_TIME, asked).await.map_err(late)?;
    match serde_json::from_slice(&answer?) {
        Ok(true) => Ok(Progress::CaughtUp),
        Ok(false) => Ok(Progress::Behind),
        Err(why) => Err(unavailable(format!("broker {id} answers wrongly: {why}"))),
    }
}

/// Returns the first broker that has caught up, or else the first that is behind.
async fn best_answer(
    mut answers: impl Stream<Item = Result<(NodeId, Progress), Refusal>> + Unpin,
) -> Result<(NodeId, Progress), Refusal> {
    let began = clock::now();
    let mut why = String::new();
    let first = loop {
        match answers.next().await {
            Some(Ok(answer @ (_, Progress::CaughtUp))) => return Ok(answer),
            Some(Ok(answer)) => break answer,
            Some(Err(refusal)) => why = refusal.message_or_default().to_owned(),
            None => {
                let why = why.trim_end_matches('.');
                let message = format!("No broker serves this node; {why}. {OPTIONS}");
                return Err(unavailable(message));
            }
        }
    };
    let mut caught_up = answers.filter(|it| ready(matches!(it, Ok((_, Progress::CaughtUp)))));
    let time_left = PREFERENCE_TIME.saturating_sub(clock::now() - began);
    let better = clock::timeout(time_left, caught_up.next()).await;
    better.ok().flatten().unwrap_or(Ok(first))
}

/// Checks that a console without logins gives no access that the brokers would deny: all their
/// listeners must be PLAINTEXT. TLS counts as secured, since the metadata does not show whether a
/// broker demands certificates. The error says how to correct that.
pub(crate) fn check_brokers_are_open(brokers: &Brokers) -> Result<(), &'static str> {
    let node = brokers.node().map_err(|_| "the node has stopped")?;
    let published = node.metadata.borrow().clone();
    let own = &node.options.startup_config().endpoints;
    let open = SecurityProtocol::Plaintext;
    let registered = published.image.brokers.sorted();
    let mut endpoints = registered.iter().flat_map(|it| &it.endpoints);
    if endpoints.any(|it| it.security_protocol != open.id()) {
        return Err(
            "brokers use SASL or TLS, and the listener of this controller has no logins. Use the \
             console of a broker, or give that listener SASL or ssl.client.auth=required",
        );
    }
    if own.protocol(&own.inter_broker).is_some_and(|it| it != open) {
        return Err(
            "listener.security.protocol.map of this controller has SASL or TLS for the listener \
             between brokers, and its own listener has no logins. Correct that map, use the console \
             of a broker, or give the own listener SASL or ssl.client.auth=required",
        );
    }
    if node.quorum.is_caught_up(&published) {
        Ok(())
    } else {
        Err("this controller waits for the metadata, and so for the other controllers")
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::Progress::{Behind, CaughtUp};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_hangs_is_not_awaited_once_another_has_answered() {
        for (second, best) in [
            (CaughtUp, (NodeId(2), CaughtUp)),
            (Behind, (NodeId(1), Behind)),
        ] {
            let refusal = Err(unavailable("refused"));
            let answers = [refusal, Ok((NodeId(1), Behind)), Ok((NodeId(2), second))];
            let answers = stream::iter(answers).chain(stream::pending());
            let found = clock::timeout(Duration::from_secs(60), best_answer(answers)).await;
            assert_eq!(found.unwrap().unwrap(), best);
        }
    }
}
