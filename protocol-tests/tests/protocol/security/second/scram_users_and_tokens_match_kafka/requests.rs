//! Raw requests for delegation tokens in every version, to a broker and to a controller.

use std::fmt::Debug;

use bytes::Bytes;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use protocol_tests::recording::{Key, assert_same_as_kafka};
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::{Connection, frame};

use super::nodes::{
    ANONYMOUS, HOUR_MS, Nodes, SECRET, creation, decode, description, expiry, renewal,
};

#[test]
fn token_requests_get_the_responses_of_kafka() {
    let key = Key::of_kafka()
        .with_source(include_str!("requests.rs"))
        .with_source(include_str!("nodes.rs"));
    assert_same_as_kafka("token_requests", key, |kind| {
        let mut client = Recorder {
            nodes: Nodes::start(&[kind], &[SECRET]),
            transcript: Transcript::default(),
            tokens: Vec::new(),
        };
        for version in 1..=3 {
            client.use_tokens(version);
            client.use_unsuitable_connections(version);
        }
        client.use_a_token_of_another_owner();
        client.transcript
    });
}

/// How a request reaches the node.
#[derive(Clone, Copy, Debug)]
enum Route {
    Tls(&'static str),
    Plaintext,
    Controller,
    /// In an Envelope, with this serialized principal.
    Forwarded(&'static str),
}

const ANN: Route = Route::Tls("ann");
const BOB: Route = Route::Tls("bob");
const EVE: Route = Route::Tls("eve");
const FORWARDED_ANN: Route = Route::Forwarded("\0\0\x05User\x04ann\0\0");
const FORWARDED_ANN_WITH_TOKEN: Route = Route::Forwarded("\0\0\x05User\x04ann\x01\0");
const FORWARDED_ANONYMOUS: Route = Route::Forwarded("\0\0\x05User\x0aANONYMOUS\0\0");

struct Recorder {
    nodes: Nodes,
    transcript: Transcript,
    /// All tokens that were created, in this order.
    tokens: Vec<CreateDelegationTokenResponse>,
}

impl Recorder {
    fn use_tokens(&mut self, version: i16) {
        let older = version.min(2);
        let request = creation(None, &["User:bob"]).with_max_lifetime_ms(100 * HOUR_MS);
        let hmac = self.create(ANN, version, &request);
        self.create(ANN, version, &creation(None, &["User:bob", "Group:x"]));
        self.nodes.settle();
        for users in [None, Some(&[][..]), Some(&["eve"]), Some(&["eve", "bob"])] {
            self.describe(EVE, version, &description(users));
        }
        for route in [BOB, EVE] {
            self.record(route, older, &renewal(&hmac, 3 * HOUR_MS));
            self.record(route, older, &expiry(&hmac, 50 * HOUR_MS));
        }
        for period_ms in [-1, 0, i64::MAX] {
            self.record(ANN, older, &renewal(&hmac, period_ms));
        }
        self.record(ANN, older, &expiry(&hmac, i64::MAX));
        for wrong in [Bytes::new(), hmac.slice(1..), vec![0; 64].into()] {
            self.record(ANN, older, &renewal(&wrong, 1));
            self.record(ANN, older, &expiry(&wrong, 1));
        }
        self.record(BOB, older, &expiry(&hmac, -1));
        self.nodes.settle();
        self.record(ANN, older, &renewal(&hmac, -1));
    }

    fn use_unsuitable_connections(&mut self, version: i16) {
        let owner = (version >= 3).then_some("User:bob");
        let of_brokers = [Route::Plaintext, Route::Tls(ANONYMOUS)];
        let of_controllers = [
            Route::Controller,
            FORWARDED_ANN,
            FORWARDED_ANN_WITH_TOKEN,
            FORWARDED_ANONYMOUS,
        ];
        for route in of_brokers.into_iter().chain(of_controllers) {
            self.create(route, version, &creation(owner, &["Group:x"]));
            self.record(route, version.min(2), &renewal(&"x".into(), 1));
            self.record(route, version.min(2), &expiry(&"x".into(), 1));
        }
        for route in of_brokers {
            self.describe(route, version, &description(None));
        }
    }

    fn use_a_token_of_another_owner(&mut self) {
        self.create(ANN, 3, &creation(Some("Group:a:b"), &[]));
        self.create(FORWARDED_ANONYMOUS, 3, &creation(Some("Group:"), &[]));
        let hmac = self.create(FORWARDED_ANN, 3, &creation(Some("User:bob"), &[]));
        self.nodes.settle();
        self.describe(BOB, 3, &description(None));
        self.describe(BOB, 2, &description(Some(&["ann"])));
        self.record(ANN, 2, &renewal(&hmac, HOUR_MS));
        self.record(BOB, 2, &renewal(&hmac, HOUR_MS));
    }

    /// Returns the HMAC of the token.
    fn create(
        &mut self,
        route: Route,
        version: i16,
        request: &CreateDelegationTokenRequest,
    ) -> Bytes {
        let response = self.call(route, version, request);
        if response.error_code == 0 {
            assert_eq!((response.token_id.len(), response.hmac.len()), (22, 64));
            self.tokens.push(response.clone());
        }
        self.push::<CreateDelegationTokenRequest>(route, version, &response);
        response.hmac
    }

    fn describe(&mut self, route: Route, version: i16, request: &DescribeDelegationTokenRequest) {
        let mut response = self.call(route, version, request);
        // Apache Kafka lists tokens in no particular order.
        let position = |id: &str| self.tokens.iter().position(|it| *it.token_id == *id);
        response.tokens.sort_by_key(|it| position(&it.token_id));
        self.push::<DescribeDelegationTokenRequest>(route, version, &response);
    }

    fn record<R: Request<Response: Debug>>(&mut self, route: Route, version: i16, request: &R) {
        let response = self.call(route, version, request);
        self.push::<R>(route, version, &response);
    }

    fn call<R: Request>(&self, route: Route, version: i16, request: &R) -> R::Response {
        let node = self.nodes.cluster.node(1);
        let controller = || Connection::open_to_port(node.controller_port());
        match route {
            Route::Tls(user) => self.nodes.call(1, user, version, request),
            Route::Plaintext => Connection::open(node).call(version, request),
            Route::Controller => controller().call(version, request),
            Route::Forwarded(principal) => {
                let envelope = EnvelopeRequest::default()
                    .with_request_data(Bytes::from(frame(version, 1, request)).slice(4..))
                    .with_request_principal(Some(principal.into()))
                    .with_client_host_address(vec![127, 0, 0, 1].into());
                let response = controller().call(0, &envelope).response_data;
                decode::<R>(response.unwrap(), version)
            }
        }
    }

    /// Adds a response, with numbers for ids and HMACs, and times in hours after the first token.
    fn push<R: Request>(&mut self, route: Route, version: i16, response: &impl Debug) {
        let mut text = format!("{response:?}").replace(", unknown_tagged_fields: {}", "");
        for (number, token) in self.tokens.iter().enumerate() {
            text = text.replace(&*token.token_id, &format!("ID {number}"));
            text = text.replace(&format!("{:?}", token.hmac), &format!("HMAC {number}"));
        }
        let start_ms = self.tokens.first().map_or(0, |it| it.issue_timestamp_ms);
        let words = text
            .split(' ')
            .map(|word| match word.trim_end_matches(',').parse::<i64>() {
                Ok(ms) if ms > HOUR_MS => format!("{}h,", (ms - start_ms + HOUR_MS / 2) / HOUR_MS),
                _ => word.to_owned(),
            });
        let step = format!("API {} v{version} {route:?}", R::KEY);
        self.transcript
            .push(step, words.collect::<Vec<_>>().join(" "));
    }
}
