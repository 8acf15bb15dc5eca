//! Produce requests at fixed times, even when responses are late (an open loop). Latency counts
//! from the intended time, so a stall cannot hide the delay of the requests that had to wait.

use std::io::{self, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;

use super::batch::{self, Batch};
use super::frames::{ProduceFrame, TopicIdPartition, set_correlation_id};
use super::produce::{ResponseReader, correlation_id};
use super::{PATIENCE, connect, invalid, latency_histogram, record_latency};

/// How long before a send to poll the clock instead of sleeping.
const SPIN: Duration = Duration::from_micros(40);

/// A Produce load with a fixed rate.
#[derive(Clone, Debug)]
pub struct PacedLoad {
    pub port: u16,
    pub target: TopicIdPartition,
    pub batch: Batch,
    pub acks: i16,
    /// Requests per second.
    pub rate: u32,
    pub requests: u64,
    /// The number of requests at the start that are not measured.
    pub warm_up: u64,
}

/// Runs the load and returns the latencies, measured from the intended times.
pub fn run(load: &PacedLoad) -> io::Result<Histogram<u64>> {
    run_with_timestamps(load, None)
}

/// With an `epoch`, each batch begins with its intended send time in nanoseconds since then.
pub(super) fn run_with_timestamps(
    load: &PacedLoad,
    epoch: Option<Instant>,
) -> io::Result<Histogram<u64>> {
    let frame = ProduceFrame::new(load.target, &load.batch, load.acks);
    let stream = connect(load.port)?;
    stream.set_nonblocking(true)?;
    let mut connection = PacedConnection {
        stream,
        stamp: epoch.map(|epoch| (epoch, frame.batch_at, load.batch.first_value_position())),
        frame: frame.bytes,
        began: Instant::now() + Duration::from_millis(2),
        gap: Duration::from_secs(1) / load.rate,
        sent: 0,
        responses: ResponseReader::new(),
        latencies: latency_histogram(),
        warm_up: load.warm_up,
    };
    connection.run(load.requests)?;
    Ok(connection.latencies)
}

struct PacedConnection {
    stream: TcpStream,
    frame: Vec<u8>,
    stamp: Option<(Instant, usize, usize)>,
    began: Instant,
    gap: Duration,
    sent: u64,
    responses: ResponseReader,
    latencies: Histogram<u64>,
    warm_up: u64,
}

impl PacedConnection {
    fn run(&mut self, requests: u64) -> io::Result<()> {
        while self.responses.count < requests {
            let now = Instant::now();
            while self.sent < requests && self.intended_time(self.sent) <= now {
                self.send()?;
            }
            if self.receive()? {
                continue;
            }
            let wait = if self.sent < requests {
                let left = self.intended_time(self.sent).saturating_duration_since(now);
                left.saturating_sub(SPIN)
            } else {
                PATIENCE
            };
            if !wait.is_zero() {
                self.wait_for_socket(PollFlags::POLLIN, wait)?;
            }
        }
        Ok(())
    }

    fn intended_time(&self, number: u64) -> Instant {
        let number = u32::try_from(number).unwrap_or(u32::MAX);
        self.began + self.gap.saturating_mul(number)
    }

    fn send(&mut self) -> io::Result<()> {
        set_correlation_id(&mut self.frame, correlation_id(self.sent));
        if let Some((epoch, batch_at, value_at)) = self.stamp {
            let intended = self.intended_time(self.sent).duration_since(epoch);
            let intended = u64::try_from(intended.as_nanos()).map_err(invalid)?;
            let rest = self.frame.len() - 3;
            let batch = &mut self.frame[batch_at..rest];
            batch[value_at..value_at + 8].copy_from_slice(&intended.to_be_bytes());
            batch::write_checksum(batch);
        }
        self.sent += 1;
        let mut from = 0;
        while from < self.frame.len() {
            match self.stream.write(&self.frame[from..]) {
                Ok(written) => from += written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.wait_for_socket(PollFlags::POLLOUT, PATIENCE)?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads responses, and returns whether there were any.
    fn receive(&mut self) -> io::Result<bool> {
        let first = self.responses.count.max(self.warm_up);
        match self.responses.receive(&mut self.stream) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            result => result?,
        }
        let now = Instant::now();
        for number in first..self.responses.count {
            let latency = now.duration_since(self.intended_time(number));
            record_latency(&mut self.latencies, latency);
        }
        Ok(true)
    }

    fn wait_for_socket(&self, events: PollFlags, limit: Duration) -> io::Result<()> {
        let mut sockets = [PollFd::new(self.stream.as_fd(), events)];
        let ready = ppoll(&mut sockets, Some(TimeSpec::from_duration(limit)), None)?;
        if ready == 0 && limit == PATIENCE {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}
