//! The control broker: a minimal broker that only reads frames, verifies checksums, appends to
//! files and sends them with `sendfile`. Its cost is what the kernel needs for this work, so it
//! makes results of different machines comparable.

mod connection;
mod partition;
mod requests;

use std::collections::HashMap;
use std::io;
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};

use self::connection::Connection;
use self::requests::{Partitions, WaitingFetch};

/// The epoll token of the listening socket; connections have tokens from 1 on.
const LISTENER: u64 = 0;

/// The size of the shared read buffer. An incomplete frame at its end gets a buffer of its own.
const READ: usize = 128 << 10;

/// Serves requests on this port until the process is killed.
pub fn serve(port: u16, directory: &Path) -> io::Result<()> {
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    listener.set_nonblocking(true)?;
    let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
    epoll.add(&listener, EpollEvent::new(EpollFlags::EPOLLIN, LISTENER))?;
    let mut server = Server {
        topics: Partitions::open(directory)?,
        listener,
        epoll,
        connections: HashMap::new(),
        next: LISTENER + 1,
        polls: Vec::new(),
        scratch: vec![0; READ],
    };
    println!("Kafka Server started");
    loop {
        server.handle_events()?;
    }
}

struct Server {
    topics: Partitions,
    listener: TcpListener,
    epoll: Epoll,
    connections: HashMap<u64, Connection>,
    next: u64,
    polls: Vec<(u64, WaitingFetch)>,
    scratch: Vec<u8>,
}

impl Server {
    fn handle_events(&mut self) -> io::Result<()> {
        let mut events = [EpollEvent::empty(); 64];
        let timeout = self.time_until_first_deadline();
        let count = match self.epoll.wait(&mut events, timeout) {
            // The process was suspended and resumed.
            Err(nix::errno::Errno::EINTR) => 0,
            count => count?,
        };
        for event in &events[..count] {
            match event.data() {
                LISTENER => self.accept()?,
                token => self.serve(token, event.events()),
            }
        }
        if !self.polls.is_empty() {
            self.respond_to_waiting_fetches();
        }
        Ok(())
    }

    fn time_until_first_deadline(&self) -> EpollTimeout {
        let first = self.polls.iter().map(|(_, poll)| poll.deadline).min();
        first.map_or(EpollTimeout::NONE, |first| {
            let left = first.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
            EpollTimeout::try_from(left).unwrap_or(EpollTimeout::NONE)
        })
    }

    fn accept(&mut self) -> io::Result<()> {
        while let Ok((stream, _)) = self.listener.accept() {
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            let token = self.next;
            self.next += 1;
            let event = EpollEvent::new(EpollFlags::EPOLLIN, token);
            self.epoll.add(stream.as_fd(), event)?;
            self.connections.insert(token, Connection::new(stream));
        }
        Ok(())
    }

    /// Handles the events of a connection and closes it after an error.
    fn serve(&mut self, token: u64, ready: EpollFlags) {
        let Some(connection) = self.connections.get_mut(&token) else {
            return;
        };
        let mut kept = Ok(true);
        if ready.intersects(EpollFlags::EPOLLIN | EpollFlags::EPOLLHUP | EpollFlags::EPOLLERR) {
            let (topics, polls) = (&mut self.topics, &mut self.polls);
            kept = connection.read(&mut self.scratch, |frame, out| {
                if let Some(poll) = topics.handle(frame, out)? {
                    polls.push((token, poll));
                }
                Ok(())
            });
        }
        self.flush(token, kept);
    }

    /// Sends pending responses and waits for a writable socket if some remain.
    fn flush(&mut self, token: u64, kept: io::Result<bool>) {
        let Some(connection) = self.connections.get_mut(&token) else {
            return;
        };
        let kept = kept.and_then(|open| connection.write().map(|()| open));
        if !matches!(kept, Ok(true)) {
            self.connections.remove(&token);
            self.polls.retain(|(of, _)| *of != token);
            return;
        }
        if let Some(wanted) = connection.changed_events() {
            let mut event = EpollEvent::new(wanted, token);
            // The socket stays registered as long as the connection exists.
            let _ = self.epoll.modify(connection.stream(), &mut event);
        }
    }

    fn respond_to_waiting_fetches(&mut self) {
        let now = Instant::now();
        let (due, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.polls)
            .into_iter()
            .partition(|(_, poll)| poll.deadline <= now || self.topics.has_records_for(poll));
        self.polls = waiting;
        for (token, poll) in due {
            if let Some(connection) = self.connections.get_mut(&token) {
                self.topics
                    .respond_to_fetch(&poll, connection.pending_responses());
                self.flush(token, Ok(true));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::broker::free_port;
    use crate::load::batch::Batch;
    use crate::load::consume::{self, FetchLoad, POLL};
    use crate::load::frames::TopicIdPartition;
    use crate::load::paced::PacedLoad;
    use crate::load::produce::{self, ProduceLoad};
    use crate::load::{idle, tail};
    use crate::wire::Connection;

    fn start_control_broker() -> (u16, tempfile::TempDir) {
        let port = free_port();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        thread::spawn(move || serve(port, &path).unwrap());
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            thread::yield_now();
        }
        (port, directory)
    }

    fn create_partition(port: u16, topic: &str) -> TopicIdPartition {
        TopicIdPartition {
            topic: Connection::open_to_port(port).create_topic(topic, 1),
            partition: 0,
        }
    }

    #[test]
    fn produced_records_can_be_fetched() {
        let (port, _directory) = start_control_broker();
        let targets = vec![create_partition(port, "a"), create_partition(port, "b")];
        let load = ProduceLoad::new(port, targets, Batch::new(40_000, 9)).with_requests(50, 4);
        assert_eq!(produce::run(&load).unwrap().bytes, 2 * 50 * 40_000);
        let fetches = FetchLoad {
            port,
            tls: None,
            targets: load.targets.clone(),
            batch: load.batch,
            fetch_bytes: 200_000,
            bytes: 4_000_000,
        };
        let drained = consume::run(&fetches).unwrap();
        assert_eq!(drained.bytes, 8_000_000);
        assert_eq!(drained.requests, 40);
    }

    #[test]
    fn a_consumer_at_the_end_gets_every_record() {
        let (port, _directory) = start_control_broker();
        let load = PacedLoad {
            port,
            target: create_partition(port, "a"),
            batch: Batch::new(1024, 1),
            acks: 1,
            rate: 2000,
            requests: 200,
            warm_up: 20,
        };
        let tail = tail::run(&load).unwrap();
        assert_eq!(tail.acknowledged.len(), 180);
        assert_eq!(tail.received.len(), 180);
    }

    #[test]
    fn a_batch_with_a_wrong_checksum_is_rejected() {
        let (port, _directory) = start_control_broker();
        let targets = vec![create_partition(port, "a")];
        let mut load = ProduceLoad::new(port, targets, Batch::new(1024, 1));
        *load.batch.bytes.last_mut().unwrap() ^= 1;
        assert!(produce::run(&load).is_err());
    }

    #[test]
    fn idle_connections_and_long_polls_are_accepted() {
        let (port, _directory) = start_control_broker();
        let mut idle = idle::open_connections(port, 20).unwrap();
        idle::start_long_polls(&mut idle, &[create_partition(port, "a")], POLL).unwrap();
        assert_eq!(idle.len(), 20);
    }
}
