//! The load generator. It sends requests as clients do, but encodes them once and hardly parses
//! responses, so that its CPU time stays far below the broker's.
//!
//! `produce` keeps a constant number of requests in flight, `paced` sends at fixed times, `consume`
//! discards what it fetches, `share` consumes in a share group, `orders` runs stock clients, and
//! `stream` is a connection with or without TLS.

pub mod batch;
pub mod commits;
pub mod consume;
pub mod frames;
pub mod orders;
pub mod paced;
pub mod produce;
pub mod share;
pub mod stream;
pub mod tail;

use std::fmt::Display;
use std::io;
use std::net::TcpStream;
use std::time::Duration;

use hdrhistogram::Histogram;

/// The time limit for a response.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) const LOOPBACK: &str = "127.0.0.1";

pub fn connect(port: u16) -> io::Result<TcpStream> {
    connect_to(LOOPBACK, port)
}

fn connect_to(host: &str, port: u16) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((host, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    Ok(stream)
}

pub fn invalid(what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

/// The work that a load has done.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LoadTotals {
    pub requests: u64,
    /// Bytes of record batches, including incomplete ones at the end of Fetch responses.
    pub bytes: u64,
    pub elapsed: Duration,
}

/// A histogram for latencies up to one minute in nanoseconds, with three significant digits.
pub fn latency_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3).expect("the bounds are in order")
}

pub fn record_latency(latencies: &mut Histogram<u64>, latency: Duration) {
    let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
    latencies.saturating_record(nanos.max(1));
}
