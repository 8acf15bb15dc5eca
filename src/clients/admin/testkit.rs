//! A transport for tests that returns prepared responses.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, Message};

use super::transport::{Node, Sent, Transport};
use barnabas_client::{Callable, ClientError, Retries, Target};

/// The brokers 1 and 2, which have a minute for each call.
#[derive(Default)]
pub struct Script {
    /// The responses in their order; `None` for a request that times out.
    responses: VecDeque<Option<(Bytes, i16)>>,
    /// The target of each request so far.
    pub targets: Vec<Target>,
}

impl Script {
    pub fn respond<R: Encodable + Message>(mut self, response: &R) -> Self {
        let mut bytes = BytesMut::new();
        let version = R::VERSIONS.max;
        let encoded = response.encode(&mut bytes, version);
        encoded.expect("the response fits its newest version");
        self.responses.push_back(Some((bytes.freeze(), version)));
        self
    }

    pub fn time_out(mut self) -> Self {
        self.responses.push_back(None);
        self
    }
}

impl Transport for Script {
    fn send<'a, R: Callable>(
        &'a mut self,
        target: Target,
        _: &'a R,
        _: i16,
    ) -> Sent<'a, R::Response> {
        self.targets.push(target);
        let response = self.responses.pop_front().flatten();
        let response = response.map(|(mut bytes, version)| {
            R::Response::decode(&mut bytes, version).expect("the response belongs to the request")
        });
        let address = "script".to_owned();
        let response = response.ok_or(ClientError::TimedOut { address });
        Box::pin(std::future::ready(response))
    }

    fn nodes(&self) -> Vec<Node> {
        [1, 2].map(|id| Node::new(id, "script", 0, None)).into()
    }

    fn retries(&self) -> Option<Retries> {
        Some(Retries::new(Duration::from_secs(60)))
    }
}
