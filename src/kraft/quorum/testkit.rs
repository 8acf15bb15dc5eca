//! Metadata logs for tests, and other controllers whose responses a test writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, BeginQuorumEpochRequest, EndQuorumEpochRequest,
    FetchRequest, FetchSnapshotRequest, RequestHeader, ResponseHeader, VoteRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot, watch};

use crate::driver::build_shared_state;
use crate::quorum_test::option_record;
use crate::rpc::peers::{RequestError, ResponseFuture, VoterTransport};
use crate::rpc::wire::VoterRequest;
use crate::settings::Settings;
use crate::shared::Shared;
use crate::storage::control;
use crate::storage::open::{self, PARTITION_DIR};
use crate::storage::segment::file_name;
use crate::storage::snapshot::{self, SnapshotContent, SnapshotHeader, SnapshotId};
use barnabas_base::{DirectoryId, NodeId, Uuid};
use barnabas_client::HostAndPort;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::net::{self, SocketOptions, TcpListener, TcpStream};
use barnabas_os::tasks::Tasks;

/// A timeout that only a failing test reaches.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of node 1 as a single voter.
pub(crate) fn settings(dir: &Path) -> Settings {
    Settings::single_voter(NodeId(1), DirectoryId(Uuid::ONE), dir.to_owned())
}

/// Opens a log without running a quorum on it.
pub(crate) fn open_shared(settings: &Settings) -> Arc<Shared> {
    let opened = open::open(settings, Disk).unwrap();
    build_shared_state(settings, Disk, opened).unwrap().shared
}

/// A batch with one record, which sets the option `a` to `value`.
pub(crate) fn batch(offset: i64, epoch: i32, value: &str) -> Vec<u8> {
    let records = [option_record("a", value)];
    let mut batch = control::metadata_batch(&records, MetadataVersion::NEWEST, 0);
    control::set_offset_and_epoch(&mut batch, offset, epoch);
    batch
}

/// A batch of one record for each of the leader epochs, from the offset `start` on.
pub(crate) fn batches(start: i64, epochs: &[i32]) -> Vec<u8> {
    let places = (start..).zip(epochs);
    places
        .flat_map(|(offset, epoch)| batch(offset, *epoch, "1"))
        .collect()
}

/// Writes a segment into a data directory, and returns its path.
pub(crate) fn write_segment(dir: &Path, base_offset: i64, bytes: &[u8]) -> PathBuf {
    let dir = dir.join(PARTITION_DIR);
    fs::create_dir_all(&dir).unwrap();
    let path = dir.join(file_name(base_offset, "log"));
    fs::write(&path, bytes).unwrap();
    path
}

/// Writes a snapshot with one record into a data directory, and returns its path.
pub(crate) fn write_snapshot(dir: &Path, id: SnapshotId) -> PathBuf {
    let dir = dir.join(PARTITION_DIR);
    fs::create_dir_all(&dir).unwrap();
    let header = SnapshotHeader {
        last_timestamp: 0,
        voters: SnapshotContent::default().voter_info(&[NodeId(1)]),
        metadata_version: MetadataVersion::NEWEST,
    };
    let records = [option_record("a", id.end_offset)];
    snapshot::write(Disk, &dir, id, &header, &records, 0).unwrap()
}

pub(crate) fn snapshot_id(end_offset: i64, epoch: i32) -> SnapshotId {
    SnapshotId { end_offset, epoch }
}

/// Returns the encoded response to a request, or `None` if its receiver is unreachable.
type Script = Box<dyn FnMut(VoterRequest) -> Option<Bytes> + Send>;

/// The other voters of a quorum. They are unreachable until a test gives them a script.
#[derive(Default)]
pub(crate) struct ScriptedVoters {
    script: Mutex<Option<Script>>,
    sent: watch::Sender<Vec<Bytes>>,
}

impl ScriptedVoters {
    pub(crate) fn respond_with(
        &self,
        script: impl FnMut(VoterRequest) -> Option<Bytes> + Send + 'static,
    ) {
        *self.script.lock() = Some(Box::new(script));
    }

    /// Removes and returns the requests so far.
    pub(crate) fn take_requests(&self) -> Vec<VoterRequest> {
        let sent = self.sent.send_replace(Vec::new());
        let decode = |message: &Bytes| VoterRequest::decode(message).unwrap();
        sent.iter().map(decode).collect()
    }

    /// Waits for the first request for a vote, and returns its epoch.
    pub(crate) async fn epoch_of_first_election(&self) -> i32 {
        let mut sent = self.sent.subscribe();
        loop {
            for request in self.take_requests() {
                if let VoterRequest::Vote(request) = request {
                    return request.vote.epoch;
                }
            }
            drop(sent.wait_for(|it| !it.is_empty()).await.unwrap());
        }
    }
}

impl VoterTransport for ScriptedVoters {
    fn send_request(&self, _: NodeId, message: Bytes, _: Duration) -> ResponseFuture {
        let request = VoterRequest::decode(&message).unwrap();
        self.sent.send_modify(|sent| sent.push(message));
        let response = self.script.lock().as_mut().and_then(|it| it(request));
        Box::pin(async { response.ok_or_else(|| RequestError::failed("it does not run")) })
    }

    fn disconnect(&self, _: NodeId) {}
}

/// The ApiVersions response of a controller of Apache Kafka whose newest Fetch has this version.
pub(crate) fn kafka_versions(fetch_version: i16) -> ApiVersionsResponse {
    let newest = [
        (FetchRequest::KEY, fetch_version),
        (FetchSnapshotRequest::KEY, 1),
        (VoteRequest::KEY, 2),
        (BeginQuorumEpochRequest::KEY, 1),
        (EndQuorumEpochRequest::KEY, 1),
    ];
    let apis = newest.map(|(key, version)| {
        ApiVersion::default()
            .with_api_key(key)
            .with_max_version(version)
    });
    ApiVersionsResponse::default().with_api_keys(apis.into())
}

/// Listeners that respond to ApiVersions, and pass all other requests to the test.
pub(crate) struct KafkaControllers {
    pub(crate) addresses: Vec<HostAndPort>,
    requests: mpsc::Receiver<Exchange>,
}

impl KafkaControllers {
    /// Starts controllers with the APIs of Kafka 4.1.
    pub(crate) fn start(count: usize) -> Self {
        Self::with_versions(count, &kafka_versions(18))
    }

    pub(crate) fn with_versions(count: usize, versions: &ApiVersionsResponse) -> Self {
        let (sender, requests) = mpsc::channel(1);
        let tasks = Tasks::new();
        let mut addresses = Vec::new();
        for index in 0..count {
            let any_port = ([127, 0, 0, 1], 0).into();
            let listener = net::listen(any_port, SocketOptions::default()).unwrap();
            addresses.push(HostAndPort {
                host: "127.0.0.1".to_owned(),
                port: listener.local_addr().unwrap().port(),
            });
            let server = Server {
                index,
                versions: versions.clone(),
                requests: sender.clone(),
            };
            tasks.spawn("accept", server.accept(listener, tasks.clone()));
        }
        Self {
            addresses,
            requests,
        }
    }

    /// Waits for the next request to any controller, which must be an `R`.
    pub(crate) async fn receive<R: Request>(&mut self) -> Received<R> {
        let exchange = clock::timeout(TIMEOUT, self.requests.recv()).await;
        exchange.expect("a request arrives").unwrap().decode()
    }
}

/// A request that waits for its response. Dropping it closes its connection.
pub(crate) struct Received<R> {
    /// The index of the receiver in [`KafkaControllers::addresses`].
    pub(crate) controller: usize,
    pub(crate) request: R,
    header: RequestHeader,
    response: oneshot::Sender<Bytes>,
}

impl<R: Request> Received<R> {
    /// Sends the response, and returns the request.
    pub(crate) fn respond(self, response: &R::Response) -> R {
        let version = self.header.request_api_version;
        let header = ResponseHeader::default().with_correlation_id(self.header.correlation_id);
        let header_version = R::Response::header_version(version);
        let mut frame = BytesMut::new();
        header.encode(&mut frame, header_version).unwrap();
        response.encode(&mut frame, version).unwrap();
        self.response.send(frame.freeze()).unwrap();
        self.request
    }
}

struct Exchange {
    controller: usize,
    frame: Bytes,
    response: oneshot::Sender<Bytes>,
}

impl Exchange {
    fn api_key(&self) -> i16 {
        i16::from_be_bytes([self.frame[0], self.frame[1]])
    }

    fn decode<R: Request>(mut self) -> Received<R> {
        assert_eq!(self.api_key(), R::KEY, "the request is of another API");
        let version = i16::from_be_bytes([self.frame[2], self.frame[3]]);
        let header = RequestHeader::decode(&mut self.frame, R::header_version(version)).unwrap();
        Received {
            controller: self.controller,
            request: R::decode(&mut self.frame, version).unwrap(),
            header,
            response: self.response,
        }
    }
}

#[derive(Clone)]
struct Server {
    index: usize,
    versions: ApiVersionsResponse,
    requests: mpsc::Sender<Exchange>,
}

impl Server {
    async fn accept(self, listener: TcpListener, tasks: Tasks) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let server = self.clone();
            tasks.spawn("serve", async move {
                while server.serve_request(&mut stream).await.is_some() {}
            });
        }
    }

    /// Returns `None` when either side has ended the connection.
    async fn serve_request(&self, stream: &mut TcpStream) -> Option<()> {
        let mut frame = vec![0; stream.read_u32().await.ok()? as usize];
        stream.read_exact(&mut frame).await.ok()?;
        let (response, responded) = oneshot::channel();
        let exchange = Exchange {
            controller: self.index,
            frame: frame.into(),
            response,
        };
        if exchange.api_key() == ApiVersionsRequest::KEY {
            let received = exchange.decode::<ApiVersionsRequest>();
            received.respond(&self.versions);
        } else {
            self.requests.send(exchange).await.ok()?;
        }
        let frame = responded.await.ok()?;
        let size = u32::try_from(frame.len()).ok()?.to_be_bytes();
        stream.write_all(&[&size[..], &frame].concat()).await.ok()
    }
}
