//! The transports that carry requests to the nodes of a cluster: connections to all of them, or one
//! connection to one. The crate `server` has a third, within the process of a broker.

use futures_util::future::BoxFuture;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};

use barnabas_client::names::topic_name;
use barnabas_client::{Callable, ClientError, Cluster, Connection, EndpointType, Retries, Target};

/// The default of `request.timeout.ms`.
const REQUEST_TIMEOUT_MS: i32 = 30_000;

/// The future of a request, which yields its response.
pub type Sent<'a, T> = BoxFuture<'a, Result<T, ClientError>>;

/// A broker or a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: i32,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
    pub is_fenced: bool,
}

/// Sends requests. A transport to a single node needs only `send`, and never repeats a request.
pub trait Transport: Send {
    /// Sends a request once, in a version of at most `newest`.
    fn send<'a, R: Callable>(
        &'a mut self,
        target: Target,
        request: &'a R,
        newest: i16,
    ) -> Sent<'a, R::Response>;

    /// Requests some topics, or all, without creating them. The response renews [`Self::nodes`].
    fn metadata<'a>(&'a mut self, topics: Option<&'a [&'a str]>) -> Sent<'a, MetadataResponse> {
        let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(topics.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        Box::pin(async move { self.send(Target::Any, &request, i16::MAX).await })
    }

    /// Renews [`Self::nodes`], and finds the active controller.
    fn refresh(&mut self) -> Sent<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The nodes that can be targets, by id.
    fn nodes(&self) -> Vec<Node> {
        Vec::new()
    }

    fn endpoint_type(&self) -> EndpointType {
        EndpointType::Broker
    }

    /// Starts the time limit of a call with its repetitions.
    fn retries(&self) -> Option<Retries> {
        None
    }

    fn request_timeout_ms(&self) -> i32 {
        REQUEST_TIMEOUT_MS
    }
}

impl Transport for Cluster {
    fn send<'a, R: Callable>(
        &'a mut self,
        target: Target,
        request: &'a R,
        newest: i16,
    ) -> Sent<'a, R::Response> {
        Box::pin(self.call_once(target, request, newest))
    }

    fn metadata<'a>(&'a mut self, topics: Option<&'a [&'a str]>) -> Sent<'a, MetadataResponse> {
        Box::pin(self.metadata(topics))
    }

    fn refresh(&mut self) -> Sent<'_, ()> {
        Box::pin(self.refresh())
    }

    fn nodes(&self) -> Vec<Node> {
        let nodes = self.brokers().iter().map(|(id, address)| Node {
            id: *id,
            host: address.host.clone(),
            port: address.port,
            rack: address.rack.clone(),
            is_fenced: false,
        });
        nodes.collect()
    }

    fn endpoint_type(&self) -> EndpointType {
        self.endpoint_type()
    }

    fn retries(&self) -> Option<Retries> {
        Some(self.retries())
    }

    fn request_timeout_ms(&self) -> i32 {
        self.request_timeout_ms()
    }
}

impl Transport for Connection {
    fn send<'a, R: Callable>(
        &'a mut self,
        _: Target,
        request: &'a R,
        newest: i16,
    ) -> Sent<'a, R::Response> {
        Box::pin(self.call_up_to(request, newest))
    }
}

impl Node {
    pub(crate) fn new(id: i32, host: &str, port: i32, rack: Option<&str>) -> Self {
        Self {
            id,
            host: host.to_owned(),
            port: u16::try_from(port).unwrap_or_default(),
            rack: rack.map(str::to_owned),
            is_fenced: false,
        }
    }
}
