//! Produce requests with a constant number in flight on each connection (a closed loop).

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use rustls::ClientConfig;

use super::batch::Batch;
use super::frames::{ProduceFrame, TopicIdPartition, i32_at, produced_offset, set_correlation_id};
use super::stream::LoadStream;
use super::{LOOPBACK, LoadTotals, connect, invalid};

const READ: usize = 64 << 10;

/// A Produce load with a constant number of requests in flight.
#[derive(Clone, Debug)]
pub struct ProduceLoad {
    pub host: String,
    pub port: u16,
    /// The settings for TLS; `None` without it.
    pub tls: Option<Arc<ClientConfig>>,
    /// The partition of each connection; a partition may be listed more than once.
    pub targets: Vec<TopicIdPartition>,
    pub batch: Batch,
    pub acks: i16,
    pub depth: usize,
    /// The total number of requests of each connection.
    pub requests: u64,
}

impl ProduceLoad {
    /// A load of one request for each partition, with acks=1.
    pub fn new(port: u16, targets: Vec<TopicIdPartition>, batch: Batch) -> Self {
        Self {
            host: LOOPBACK.to_owned(),
            port,
            tls: None,
            targets,
            batch,
            acks: 1,
            depth: 1,
            requests: 1,
        }
    }

    pub fn with_requests(mut self, requests: u64, in_flight: usize) -> Self {
        self.requests = requests;
        self.depth = in_flight;
        self
    }
}

pub fn run(load: &ProduceLoad) -> io::Result<LoadTotals> {
    let began = Instant::now();
    thread::scope(|scope| {
        let running: Vec<_> = load
            .targets
            .iter()
            .map(|target| scope.spawn(|| LoadConnection::open(load, *target)?.run(load.requests)))
            .collect();
        running
            .into_iter()
            .try_for_each(|one| one.join().unwrap_or_else(|_| Err(invalid("a panic"))))
    })?;
    let requests = load.requests * load.targets.len() as u64;
    Ok(LoadTotals {
        requests,
        bytes: requests * load.batch.bytes.len() as u64,
        elapsed: began.elapsed(),
    })
}

/// A connection with one frame for each request in flight, side by side to send several at once.
struct LoadConnection {
    stream: LoadStream,
    frames: Vec<u8>,
    frame: usize,
    depth: u64,
    sent: u64,
    responses: ResponseReader,
}

impl LoadConnection {
    fn open(load: &ProduceLoad, target: TopicIdPartition) -> io::Result<Self> {
        let frame = ProduceFrame::new(target, &load.batch, load.acks).bytes;
        Ok(Self {
            stream: LoadStream::open_at(&load.host, load.port, load.tls.as_ref())?,
            frames: frame.repeat(load.depth),
            frame: frame.len(),
            depth: load.depth as u64,
            sent: 0,
            responses: ResponseReader::new(),
        })
    }

    fn run(mut self, requests: u64) -> io::Result<()> {
        while self.responses.count < requests {
            self.send(requests.min(self.responses.count + self.depth))?;
            self.responses.receive(&mut self.stream)?;
        }
        Ok(())
    }

    /// Sends requests until `until` requests have been sent in total.
    fn send(&mut self, until: u64) -> io::Result<()> {
        while self.sent < until {
            let first = to_usize(self.sent % self.depth);
            let count = to_usize((until - self.sent).min(self.depth - first as u64));
            for at in first..first + count {
                let frame = &mut self.frames[at * self.frame..][..self.frame];
                set_correlation_id(frame, correlation_id(self.sent));
                self.sent += 1;
            }
            let due = first * self.frame..(first + count) * self.frame;
            self.stream.write_all(&self.frames[due])?;
        }
        Ok(())
    }
}

/// Checks the responses to Produce requests, and counts them.
pub(super) struct ResponseReader {
    pub(super) count: u64,
    bytes: Vec<u8>,
    filled: usize,
}

impl ResponseReader {
    pub(super) fn new() -> Self {
        Self {
            count: 0,
            bytes: vec![0; READ],
            filled: 0,
        }
    }

    pub(super) fn receive(&mut self, stream: &mut impl Read) -> io::Result<()> {
        let read = stream.read(&mut self.bytes[self.filled..])?;
        if read == 0 {
            return Err(invalid("the broker closed the connection"));
        }
        self.filled += read;
        let mut at = 0;
        while let Some(response) = first_frame(&self.bytes[at..self.filled])? {
            produced_offset(response, correlation_id(self.count))?;
            self.count += 1;
            at += response.len();
        }
        self.bytes.copy_within(at..self.filled, 0);
        self.filled -= at;
        Ok(())
    }
}

/// A connection for batches that all differ from each other.
pub struct BatchSender {
    stream: TcpStream,
    target: TopicIdPartition,
    acks: i16,
    sent: u64,
    responses: ResponseReader,
}

impl BatchSender {
    pub fn open(port: u16, target: TopicIdPartition, acks: i16) -> io::Result<Self> {
        Ok(Self {
            stream: connect(port)?,
            target,
            acks,
            sent: 0,
            responses: ResponseReader::new(),
        })
    }

    /// Sends a batch and waits until at most one request is unacknowledged.
    pub fn send(&mut self, batch: &Batch) -> io::Result<()> {
        let mut frame = ProduceFrame::new(self.target, batch, self.acks).bytes;
        set_correlation_id(&mut frame, correlation_id(self.sent));
        self.sent += 1;
        self.stream.write_all(&frame)?;
        self.wait_until_in_flight(1)
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.wait_until_in_flight(0)
    }

    fn wait_until_in_flight(&mut self, max_in_flight: u64) -> io::Result<()> {
        while self.sent - self.responses.count > max_in_flight {
            self.responses.receive(&mut self.stream)?;
        }
        Ok(())
    }
}

/// Returns the first frame in `bytes`, including its size field, if it is complete.
pub fn first_frame(bytes: &[u8]) -> io::Result<Option<&[u8]>> {
    if bytes.len() < 4 {
        return Ok(None);
    }
    let size = 4 + usize::try_from(i32_at(bytes, 0)).map_err(invalid)?;
    Ok(bytes.get(..size))
}

/// The correlation id of a request, which starts at zero again after 2^31 requests.
pub(super) fn correlation_id(number: u64) -> i32 {
    i32::try_from(number & 0x7fff_ffff).expect("31 bits")
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).expect("a place in memory")
}
