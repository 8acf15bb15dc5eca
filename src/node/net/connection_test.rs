use futures_util::future::BoxFuture;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::activity::Activity;
use crate::limits::ConnectionLimits;
use crate::memory_account::MemoryAccount;
use crate::memory_limits::MemoryLimits;
use crate::registry::{AcceptingListener, Connections};
use barnabas_os::net::connected_sockets;
use barnabas_protocol::chunk::Chunk;
use barnabas_security::principal::Principal;
use barnabas_security::session::{ListenerKind, ReadPause};

/// A test service that returns each frame as its response: "later" after 50 ms, "never" not at all.
/// The frame "close" closes the connection. The handler of "wait" waits 50 ms before it replies.
/// After "slow", the client is throttled for [`THROTTLE_TIME`].
pub(crate) struct EchoService;

const THROTTLE_TIME: Duration = Duration::from_secs(3600);

impl Service for EchoService {
    fn frame_limit(&self) -> usize {
        1000
    }

    fn call(
        &self,
        session: &Arc<Session>,
        frame: Bytes,
    ) -> BoxFuture<'static, Result<EncodedReply, CloseConnection>> {
        let later = |answer| EncodedReply::Pending {
            response: answer,
            allows_pipelining: true,
            kept_bytes: 0,
        };
        if frame == "wait" {
            return Box::pin(async {
                clock::sleep(Duration::from_millis(50)).await;
                Ok(EncodedReply::Now(vec![Chunk::Bytes(frame)]))
            });
        }
        if frame == "slow" {
            let millis = THROTTLE_TIME.as_millis().try_into().unwrap();
            session.read_pause.set_ms(millis);
        }
        let reply = match &frame[..] {
            b"close" => Err(CloseConnection::new("it was asked for")),
            b"never" => Ok(later(Box::pin(std::future::pending()))),
            b"later" => Ok(later(Box::pin(async {
                clock::sleep(Duration::from_millis(50)).await;
                Ok(vec![Chunk::Bytes(frame)])
            }))),
            _ => Ok(EncodedReply::Now(vec![Chunk::Bytes(frame)])),
        };
        Box::pin(std::future::ready(reply))
    }

    fn refuse(&self, _: Bytes, refusal: &Refusal) -> Option<Chunks> {
        Some(vec![Chunk::Bytes(
            encode_frames(&[refusal.code.name()]).into(),
        )])
    }
}

pub(crate) fn encode_frames(frames: &[&str]) -> Vec<u8> {
    let frames = frames.iter().map(|frame| {
        let size = u32::try_from(frame.len()).unwrap().to_be_bytes();
        [&size[..], frame.as_bytes()].concat()
    });
    frames.collect::<Vec<_>>().concat()
}

/// Sends frames and returns all responses until the connection is closed. With `ends_sending`, the
/// client shuts down its sending half after the last frame.
async fn responses_to(sent: &[&str], ends_sending: bool) -> String {
    let (mut client, server) = connected_sockets().await;
    let (guard, session) = register_connection(server).await;
    let talk = async {
        client.write_all(&encode_frames(sent)).await.unwrap();
        if ends_sending {
            client.shutdown().await.unwrap();
        }
        let mut got = String::new();
        client.read_to_string(&mut got).await.unwrap();
        drop(client);
        got
    };
    tokio::join!(serve_connection(guard, session, listener_context()), talk).1
}

/// An [`EchoService`] that records its activity.
struct RecordingService(Arc<Activity>);

impl Service for RecordingService {
    fn frame_limit(&self) -> usize {
        EchoService.frame_limit()
    }

    fn activity(&self) -> Option<&Activity> {
        Some(&self.0)
    }

    fn call(
        &self,
        session: &Arc<Session>,
        frame: Bytes,
    ) -> BoxFuture<'static, Result<EncodedReply, CloseConnection>> {
        EchoService.call(session, frame)
    }

    fn refuse(&self, frame: Bytes, refusal: &Refusal) -> Option<Chunks> {
        EchoService.refuse(frame, refusal)
    }
}

pub(crate) fn recording_context() -> (Arc<ListenerContext>, Arc<Activity>) {
    let mut context = listener_context();
    let activity = Arc::<Activity>::default();
    activity.start();
    Arc::get_mut(&mut context).unwrap().service = Arc::new(RecordingService(activity.clone()));
    (context, activity)
}

pub(crate) async fn register_connection(stream: TcpStream) -> (ConnectionGuard, Arc<Session>) {
    register_in(&Connections::new(), stream).await
}

async fn register_in(
    connections: &Arc<Connections>,
    stream: TcpStream,
) -> (ConnectionGuard, Arc<Session>) {
    let config = barnabas_config::BrokerConfig::from_properties(&[])
        .unwrap()
        .0;
    let limits = ConnectionLimits::read_options(&config, "PLAINTEXT").await;
    let listener: Arc<str> = "PLAINTEXT".into();
    let accepting = AcceptingListener {
        name: &listener,
        limits: &limits,
        is_protected: false,
    };
    let peer = stream.peer_addr().unwrap();
    let local = stream.local_addr().unwrap();
    let guard = connections.register(accepting, stream, peer).unwrap();
    let kind = ListenerKind::Broker;
    let session = Session {
        listener,
        kind,
        peer,
        local,
        principal: Principal::ANONYMOUS,
        election_waits: Default::default(),
        refused_batches: Default::default(),
        read_pause: ReadPause::default(),
        end: Default::default(),
        watches_exit: Default::default(),
        traffic: Default::default(),
        software: Default::default(),
        client: Default::default(),
    };
    (guard, Arc::new(session))
}

pub(crate) fn listener_context() -> Arc<ListenerContext> {
    Arc::new(ListenerContext {
        service: Arc::new(EchoService),
        budget: RequestBudget::new(
            -1,
            1,
            MemoryLimits::within(1 << 30),
            MemoryAccount::new(1 << 30),
        ),
        queued_responses_max: 64,
        tasks: Tasks::new(),
        tls: None,
        authentication: None,
        stats: ListenerStats::new("test".into(), Connections::new()),
        log_limit: LogLimit::default(),
    })
}

#[tokio::test]
async fn requests_get_responses_until_the_client_closes() {
    let (mut client, server) = connected_sockets().await;
    let (guard, session) = register_connection(server).await;
    let talk = async {
        client.write_all(b"\0\0\0\x03one\0\0\0\x03t").await.unwrap();
        client.write_all(b"wo").await.unwrap();
        client.shutdown().await.unwrap();
        let mut got = Vec::new();
        client.read_to_end(&mut got).await.unwrap();
        got
    };
    let ((), got) = tokio::join!(serve_connection(guard, session, listener_context()), talk);
    assert_eq!(got, b"onetwo");
}

#[tokio::test]
async fn responses_are_sent_before_a_later_request_closes_the_connection() {
    let got = responses_to(&["one", "later", "two", "close", "three"], false).await;
    assert_eq!(got, "onelatertwo");
}

/// Also while the handler before the closing request waits.
#[tokio::test]
async fn requests_behind_a_waiting_handler_are_executed_after_it() {
    let got = responses_to(&["one", "wait", "two", "wait", "close", "three"], false).await;
    assert_eq!(got, "onewaittwowait");
    assert_eq!(
        responses_to(&["later", "wait", "two"], true).await,
        "laterwaittwo"
    );
}

#[tokio::test]
async fn a_response_is_sent_while_the_next_handler_waits() {
    let (mut client, server) = connected_sockets().await;
    let (guard, session) = register_connection(server).await;
    let context = listener_context();
    let talk = async {
        client
            .write_all(&encode_frames(&["one", "wait"]))
            .await
            .unwrap();
        let mut first = [0; 3];
        client.read_exact(&mut first).await.unwrap();
        assert_eq!(&first, b"one");
        // The second response has not been sent, and its handler needs no permit.
        let mut rest = [0; 4];
        assert!(client.try_read(&mut rest).is_err());
        assert!(context.budget.request_permit().now_or_never().is_some());
        client.read_exact(&mut rest).await.unwrap();
        drop(client);
    };
    tokio::join!(serve_connection(guard, session, context.clone()), talk);
}

#[tokio::test]
async fn an_oversized_frame_closes_the_connection_after_earlier_responses() {
    let too_large = "x".repeat(1001);
    let got = responses_to(&["later", "one", &too_large], false).await;
    assert_eq!(got, "laterone");
}

#[tokio::test]
async fn a_half_closed_client_still_gets_pending_responses() {
    let got = responses_to(&["one", "later", "two"], true).await;
    assert_eq!(got, "onelatertwo");
}

/// The clock of tokio is paused: it jumps ahead whenever all tasks wait for a timer.
#[tokio::test(start_paused = true)]
async fn pending_responses_of_a_half_closed_connection_time_out() {
    let start = clock::now();
    let got = responses_to(&["one", "never", "two"], true).await;
    assert_eq!(got, "one");
    let waited = clock::now() - start;
    assert!(
        waited >= PENDING_RESPONSE_TIMEOUT && waited < 2 * PENDING_RESPONSE_TIMEOUT,
        "{waited:?}"
    );
}

/// The clock of tokio is paused: it jumps ahead whenever all tasks wait for a timer.
#[tokio::test(start_paused = true)]
async fn a_throttled_connection_reads_on_after_the_throttle_time() {
    let start = clock::now();
    assert_eq!(responses_to(&["one", "slow"], true).await, "oneslow");
    assert_eq!(responses_to(&["slow", "next"], true).await, "slownext");
    let waited = clock::now() - start;
    assert!(waited >= THROTTLE_TIME, "{waited:?}");
}

#[tokio::test]
async fn only_the_connection_of_the_throttled_client_pauses() {
    let (mut client, server) = connected_sockets().await;
    let (guard, session) = register_connection(server).await;
    let talk = async {
        let frames = encode_frames(&["slow", "next"]);
        client.write_all(&frames).await.unwrap();
        let mut response = [0; 4];
        client.read_exact(&mut response).await.unwrap();
        assert_eq!(&response, b"slow");
        // This connection is served while the other one pauses.
        assert_eq!(responses_to(&["one", "two"], true).await, "onetwo");
        assert!(client.try_read(&mut response).is_err());
    };
    tokio::select! {
        () = serve_connection(guard, session, listener_context()) => panic!("it ended"),
        () = talk => {}
    }
}

#[tokio::test]
async fn the_activity_has_an_open_connection_and_then_the_cause_of_its_end() {
    let (mut client, server) = connected_sockets().await;
    let connections = Connections::new();
    let (context, activity) = recording_context();
    activity.set_connections(&connections);
    let (guard, session) = register_in(&connections, server).await;
    let talk = async {
        client.write_all(&encode_frames(&["a"])).await.unwrap();
        client.read_u8().await.unwrap();
        assert_eq!(activity.sessions()[0].0.peer, client.local_addr().unwrap());
        client.write_all(&[0x16, 3, 1, 0]).await.unwrap();
    };
    tokio::join!(serve_connection(guard, session, context), talk);
    assert!(activity.sessions().is_empty());
    let cause = activity.refusals().remove(0).refused.message.unwrap();
    assert_eq!(&*cause, "the client uses TLS, but this listener does not");
}
