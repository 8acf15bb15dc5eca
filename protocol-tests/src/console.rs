//! A client of the calls that the page of the console makes.

use std::net::TcpStream;

use serde_json::{Value, json};

use crate::broker::{Broker, free_port};
use crate::dev::DevCluster;
use crate::http::{self, Response};
use crate::wait::{LIMIT, poll, wait_until};

#[derive(Clone)]
pub struct Console {
    pub address: String,
    session: String,
}

impl Console {
    /// Gives a node that has not started a console.
    pub fn enable(node: &mut Broker) -> Self {
        let console = Self::at(&format!("127.0.0.1:{}", free_port()));
        node.set_option("console.address", &console.address);
        console
    }

    pub fn start(options: &[(&str, &str)]) -> (Broker, Self) {
        let mut broker = Broker::prepare(options);
        let console = Self::enable(&mut broker);
        broker.restart();
        console.wait_until_open();
        (broker, console)
    }

    pub fn of_dev(cluster: &DevCluster) -> Self {
        Self::at(cluster.control_address())
    }

    pub fn at(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            session: String::new(),
        }
    }

    pub fn wait_until_open(&self) {
        wait_until("the console listens", || {
            TcpStream::connect(&self.address).is_ok()
        });
    }

    /// Returns the client of a new session.
    #[track_caller]
    pub fn log_in(&self, credentials: Value) -> Self {
        let answer = self.call("login", credentials);
        Self {
            address: self.address.clone(),
            session: answer["session"].as_str().expect("a session").to_owned(),
        }
    }

    /// Sends a request with exactly these lines of headers, besides its length.
    #[track_caller]
    pub fn send(&self, request: &str, headers: &[&str], body: &str) -> Response {
        let request = http::request(request, &[headers, &["Connection: close"]].concat(), body);
        http::send(&self.address, &request).expect("a response")
    }

    /// Returns the answer, which may be a failure.
    #[track_caller]
    pub fn try_call(&self, name: &str, arguments: &Value) -> Value {
        let session = format!("Authorization: Bearer {}", self.session);
        let headers = [
            "Host: localhost",
            "Content-Type: application/json",
            &session,
        ];
        let response = self.send(
            &format!("POST /api/{name}"),
            &headers,
            &arguments.to_string(),
        );
        serde_json::from_str(&response.body).expect("JSON")
    }

    #[track_caller]
    pub fn call(&self, name: &str, arguments: Value) -> Value {
        let answer = self.try_call(name, &arguments);
        assert!(answer["error"].is_null(), "{name} {arguments}: {answer}");
        answer
    }

    /// The code of a failure; empty for a success.
    #[track_caller]
    pub fn failure(&self, name: &str, arguments: Value) -> String {
        let answer = self.try_call(name, &arguments);
        answer["error"].as_str().unwrap_or_default().to_owned()
    }

    /// Repeats a call until its answer is as wanted, since lists can be a second old.
    #[track_caller]
    pub fn wait_for(
        &self,
        name: &str,
        arguments: Value,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Value {
        let mut last = Value::Null;
        let found = poll(LIMIT, || {
            last = self.try_call(name, &arguments);
            (last["error"].is_null() && is_wanted(&last)).then_some(())
        });
        assert!(found.is_some(), "{name} {arguments}: {last}");
        last
    }

    /// Searches from the position of `seek` to the end. Returns the records.
    #[track_caller]
    pub fn search(&self, seek: Value, filter: &Value, limit: usize) -> Vec<Value> {
        let topic = seek["topic"].clone();
        let mut records = Vec::new();
        let mut cursor = self.call("seek", seek)["cursor"].take();
        wait_until_done(|| {
            let arguments =
                json!({"topic": topic, "cursor": cursor, "filter": filter, "limit": limit});
            let mut answer = self.call("records", arguments);
            records.extend(rows(&answer["records"]).iter().cloned());
            cursor = answer["cursor"].take();
            rows(&cursor).iter().all(|it| it["next"] == it["end"])
        });
        records
    }
}

/// Repeats a step without pauses.
#[track_caller]
fn wait_until_done(mut step: impl FnMut() -> bool) {
    let began = std::time::Instant::now();
    while !step() {
        assert!(began.elapsed() < LIMIT, "the search does not end");
    }
}

#[track_caller]
pub fn rows(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

/// One member of each row, as text.
#[track_caller]
pub fn column(list: &Value, name: &str) -> Vec<String> {
    let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    rows(list).iter().map(|it| text(&it[name])).collect()
}
