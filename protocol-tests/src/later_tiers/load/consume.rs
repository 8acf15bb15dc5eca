//! Consumers that read only the start of each Fetch response. Without TLS, the kernel discards the
//! records (`MSG_TRUNC`).

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustls::ClientConfig;

use super::batch::Batch;
use super::frames::{
    FETCH_HEAD, FetchFrame, FetchResponseHead, TopicIdPartition, i32_at, parse_fetch_head,
};
use super::produce::correlation_id;
use super::stream::LoadStream;
use super::{LoadTotals, invalid};
use crate::wait::pause;

/// The bytes read from the start of a response. The length field may be four bytes longer than in
/// the shortest response.
const LOOKED_AT: usize = FETCH_HEAD + 4;

/// The time that a Fetch waits for new records, as by default in Java.
pub const POLL: Duration = Duration::from_millis(500);

/// The maximum number of bytes to discard in one call.
const DRAIN: usize = 4 << 20;

/// A load of fetches from partitions that are filled with copies of one batch.
#[derive(Clone, Debug)]
pub struct FetchLoad {
    pub port: u16,
    /// The settings for TLS; `None` without it.
    pub tls: Option<Arc<ClientConfig>>,
    pub targets: Vec<TopicIdPartition>,
    pub batch: Batch,
    pub fetch_bytes: i32,
    /// The bytes of records that each consumer fetches in total.
    pub bytes: u64,
}

/// Runs one consumer for each partition until all have fetched their bytes.
pub fn run(load: &FetchLoad) -> io::Result<LoadTotals> {
    let began = Instant::now();
    let mut all = LoadTotals::default();
    let never = AtomicBool::new(false);
    thread::scope(|scope| {
        let running: Vec<_> = load
            .targets
            .iter()
            .map(|target| scope.spawn(|| consume(load, *target, &never, None)))
            .collect();
        running.into_iter().try_for_each(|consumer| {
            let done = consumer
                .join()
                .unwrap_or_else(|_| Err(invalid("a panic")))?;
            all.requests += done.requests;
            all.bytes += done.bytes;
            Ok::<_, io::Error>(())
        })
    })?;
    all.elapsed = began.elapsed();
    Ok(all)
}

/// Runs one consumer, of the first partition, until it has fetched its bytes or `stop` is set.
pub fn run_until(
    load: &FetchLoad,
    stop: &AtomicBool,
    bytes_per_second: Option<f64>,
) -> io::Result<LoadTotals> {
    consume(load, load.targets[0], stop, bytes_per_second)
}

fn consume(
    load: &FetchLoad,
    target: TopicIdPartition,
    stop: &AtomicBool,
    bytes_per_second: Option<f64>,
) -> io::Result<LoadTotals> {
    let began = Instant::now();
    let stream = LoadStream::open(load.port, load.tls.as_ref())?;
    let mut consumer = Consumer::new(stream, target, POLL, load.fetch_bytes);
    let mut done = LoadTotals::default();
    let mut offset = 0;
    while done.bytes < load.bytes && !stop.load(Ordering::Relaxed) {
        let fetched = consumer.fetch(offset)?;
        consumer.discard_records()?;
        done.requests += 1;
        done.bytes += fetched.records as u64;
        if let Some(rate) = bytes_per_second {
            let due = Duration::from_secs_f64(done.bytes as f64 / rate);
            pause(due.saturating_sub(began.elapsed()));
        }
        let batches = fetched.records / load.batch.bytes.len();
        offset += i64::try_from(batches).map_err(invalid)? * i64::from(load.batch.records);
        if batches == 0 || offset >= fetched.high_watermark {
            if offset == 0 {
                return Err(invalid("there is nothing to fetch"));
            }
            offset = 0;
        }
    }
    Ok(done)
}

pub(super) struct Consumer {
    stream: LoadStream,
    frame: FetchFrame,
    sent: u64,
    head: [u8; LOOKED_AT],
    /// Bytes of the current response that have not been read yet.
    left: usize,
    trash: Vec<u8>,
}

impl Consumer {
    pub(super) fn open(
        port: u16,
        target: TopicIdPartition,
        max_wait: Duration,
        max_bytes: i32,
    ) -> io::Result<Self> {
        let stream = LoadStream::open(port, None)?;
        Ok(Self::new(stream, target, max_wait, max_bytes))
    }

    fn new(
        stream: LoadStream,
        target: TopicIdPartition,
        max_wait: Duration,
        max_bytes: i32,
    ) -> Self {
        Self {
            stream,
            frame: FetchFrame::new(target, max_wait, max_bytes),
            sent: 0,
            head: [0; LOOKED_AT],
            left: 0,
            trash: vec![0; DRAIN],
        }
    }

    /// Sends a Fetch request and reads the start of its response.
    pub(super) fn fetch(&mut self, offset: i64) -> io::Result<FetchResponseHead> {
        let id = correlation_id(self.sent);
        self.sent += 1;
        self.stream.write_all(self.frame.with_offset(id, offset))?;
        // The shortest response, without records, is two bytes longer than FETCH_HEAD.
        self.head = [0; LOOKED_AT];
        let short = FETCH_HEAD + 2;
        self.stream.read_exact(&mut self.head[..short])?;
        let size = i32_at(&self.head, 0);
        let frame = 4 + usize::try_from(size).map_err(invalid)?;
        let looked_at = frame.min(LOOKED_AT);
        if looked_at > short {
            self.stream.read_exact(&mut self.head[short..looked_at])?;
        }
        self.left = frame.saturating_sub(looked_at);
        parse_fetch_head(&self.head[..looked_at], id)
    }

    pub(super) fn discard_records(&mut self) -> io::Result<()> {
        while self.left > 0 {
            let most = self.left.min(DRAIN);
            match self.stream.discard(&mut self.trash[..most])? {
                0 => return Err(invalid("the broker closed the connection")),
                taken => self.left -= taken,
            }
        }
        Ok(())
    }

    pub(super) fn read_records(&mut self, fetched: &FetchResponseHead) -> io::Result<&[u8]> {
        let begun = LOOKED_AT.min(fetched.frame);
        if self.trash.len() < fetched.frame {
            self.trash.resize(fetched.frame, 0);
        }
        self.trash[..begun].copy_from_slice(&self.head[..begun]);
        self.stream
            .read_exact(&mut self.trash[begun..fetched.frame])?;
        self.left = 0;
        Ok(&self.trash[fetched.records_at..fetched.records_at + fetched.records])
    }
}

/// Fetches up to 1 MiB once and returns the number of bytes of records received.
pub fn fetch_once(port: u16, target: TopicIdPartition, offset: i64) -> io::Result<usize> {
    let mut consumer = Consumer::open(port, target, Duration::ZERO, 1 << 20)?;
    let fetched = consumer.fetch(offset)?;
    consumer.discard_records()?;
    Ok(fetched.records)
}
