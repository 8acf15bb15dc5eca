//! The load of an ordinary application, with stock clients: one producer of keyed records of 1,000
//! bytes, with lz4, `linger.ms=5` and `acks=all`, and groups of one consumer each.
//!
//! The programs take the arguments `BOOTSTRAP GROUPS [OPTION=VALUE...]`. Each line `RATE SECONDS` of
//! their input is a phase. When all groups have read its records, they print `result` and the fields
//! of [`Delays`] in nanoseconds. At the end of the input, the consumers commit and leave their groups.

use std::time::Duration;

use crate::process::RunningProgram;
use crate::tools::{start_java_source_at, start_python_script_at};

pub const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug)]
pub enum Library {
    Java,
    Librdkafka,
}

/// Times since a record was due to be sent.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// Until a consumer has polled it.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub longest_acknowledgement_ms: f64,
}

/// The running clients.
pub struct Orders(RunningProgram);

impl Orders {
    pub fn start(library: Library, bootstrap: &str, groups: u32, options: &[String]) -> Self {
        let groups = groups.to_string();
        let arguments: Vec<_> = [&groups]
            .into_iter()
            .chain(options)
            .map(String::as_str)
            .collect();
        Self(match library {
            Library::Java => start_java_source_at("Orders.java", bootstrap, &arguments),
            Library::Librdkafka => start_python_script_at("orders.py", bootstrap, &arguments),
        })
    }

    /// Sends `rate` records a second, and waits until every group has all of them.
    pub fn run(&mut self, rate: u32, time: Duration) -> Delays {
        self.run_beside(rate, time, || {})
    }

    /// Ends the clients, so that others can continue in their groups at once.
    pub fn finish(mut self) {
        self.0.close_input();
        self.0.wait_for_exit(LIMIT);
    }

    pub fn run_beside(&mut self, rate: u32, time: Duration, event: impl FnOnce()) -> Delays {
        let from = self.0.line_count();
        self.0.write_line(&format!("{rate} {}", time.as_secs()));
        event();
        let line = self
            .0
            .wait_for_line(from, |it| it.starts_with("result "), LIMIT);
        let millis = |at| {
            line.split(' ')
                .nth(at)
                .and_then(|it| it.parse::<f64>().ok())
                .expect("a number")
                / 1e6
        };
        Delays {
            p50_ms: millis(1),
            p99_ms: millis(2),
            longest_acknowledgement_ms: millis(3),
        }
    }
}
