//! Another broker for tests. It listens on a local port of its own, and serves one API with a
//! function of the test.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::testkit::{new_topic_records, topic_id};
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId};
use barnabas_client::HostAndPort;
use barnabas_metadata::record::{Endpoint, PartitionRecord, Record, RegisterBrokerRecord};
use barnabas_os::net::{self, SocketOptions, TcpStream};
use barnabas_os::tasks::Tasks;

pub(crate) const OTHER_NODE: NodeId = NodeId(2);

type Respond<R> = Box<dyn Fn(&R) -> <R as Request>::Response + Send + Sync>;

/// The broker [`OTHER_NODE`], which serves the requests `R`.
pub(crate) struct FakeBroker<R: Request> {
    pub(crate) address: HostAndPort,
    respond: Respond<R>,
    requests: Mutex<Vec<R>>,
    connections: AtomicUsize,
}

impl<R: Request + Send + 'static> FakeBroker<R> {
    pub(crate) fn start(
        tasks: &Tasks,
        respond: impl Fn(&R) -> R::Response + Send + Sync + 'static,
    ) -> Arc<Self> {
        let listener = net::listen(([127, 0, 0, 1], 0).into(), SocketOptions::default()).unwrap();
        let broker = Arc::new(Self {
            address: HostAndPort {
                host: "127.0.0.1".to_owned(),
                port: listener.local_addr().unwrap().port(),
            },
            respond: Box::new(respond),
            requests: Mutex::default(),
            connections: AtomicUsize::new(0),
        });
        let server = broker.clone();
        let connections = tasks.clone();
        tasks.spawn_until_stopped("accept", async move {
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn_until_stopped("serve", server.clone().serve(stream));
            }
        });
        broker
    }

    /// The metadata record that registers this broker as unfenced.
    pub(crate) fn registration(&self) -> Record {
        let endpoint = Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: self.address.host.clone(),
            port: self.address.port,
            security_protocol: 0,
        };
        Record::from(RegisterBrokerRecord {
            broker_id: OTHER_NODE,
            end_points: vec![endpoint],
            fenced: false,
            ..Default::default()
        })
    }

    /// The requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<R> {
        std::mem::take(&mut self.requests.lock())
    }

    /// How many connections were opened so far.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream) {
        self.connections.fetch_add(1, Ordering::Relaxed);
        while self.serve_request(&mut stream).await.is_some() {}
    }

    /// Returns `None` when the client has closed the connection.
    async fn serve_request(&self, stream: &mut TcpStream) -> Option<()> {
        let mut frame = vec![0; stream.read_u32().await.ok()? as usize];
        stream.read_exact(&mut frame).await.ok()?;
        let response = self.response_to(frame.into());
        let size = u32::try_from(response.len()).unwrap().to_be_bytes();
        let frame = [&size[..], &response].concat();
        stream.write_all(&frame).await.ok()
    }

    fn response_to(&self, frame: Bytes) -> BytesMut {
        if frame.starts_with(&ApiVersionsRequest::KEY.to_be_bytes()) {
            let api = ApiVersion::default()
                .with_api_key(R::KEY)
                .with_min_version(R::VERSIONS.min)
                .with_max_version(R::VERSIONS.max);
            let versions = ApiVersionsResponse::default().with_api_keys(vec![api]);
            return exchange(frame, |_: ApiVersionsRequest| versions);
        }
        exchange(frame, |request: R| {
            let response = (self.respond)(&request);
            self.requests.lock().push(request);
            response
        })
    }
}

/// Decodes a request and encodes its response.
fn exchange<R: Request>(mut frame: Bytes, respond: impl FnOnce(R) -> R::Response) -> BytesMut {
    let version = i16::from_be_bytes([frame[2], frame[3]]);
    let header = RequestHeader::decode(&mut frame, R::header_version(version)).unwrap();
    let response = respond(R::decode(&mut frame, version).unwrap());
    let header = ResponseHeader::default().with_correlation_id(header.correlation_id);
    let header_version = R::Response::header_version(version);
    let mut bytes = BytesMut::new();
    header.encode(&mut bytes, header_version).unwrap();
    response.encode(&mut bytes, version).unwrap();
    bytes
}

/// The records that create a topic whose only replicas are on [`OTHER_NODE`], in leader epoch 5.
pub(crate) fn remote_topic(name: &str, number: u8, partitions: i32, leader: NodeId) -> Vec<Record> {
    let partition = |index| PartitionRecord {
        topic_id: topic_id(number),
        partition_id: index,
        replicas: vec![OTHER_NODE],
        isr: vec![OTHER_NODE],
        leader,
        leader_epoch: LeaderEpoch(5),
        directories: vec![DirectoryId::UNASSIGNED],
        ..PartitionRecord::default()
    };
    let mut records = new_topic_records(name, topic_id(number), 0);
    records.extend((0..partitions).map(partition).map(Record::from));
    records
}

/// Runs `work` while the paused clock advances in small steps. By itself, that clock would jump to
/// the next timeout whenever a task waits for a socket.
pub(crate) async fn in_small_steps<T>(work: impl Future<Output = T>) -> T {
    let mut work = Box::pin(work);
    loop {
        tokio::select! {
            biased;
            done = &mut work => return done,
            () = tokio::time::advance(Duration::from_micros(200)) => {}
        }
    }
}
