//! The control broker: a minimal broker that only reads frames, verifies checksums, appends to
//! files, and sends them to followers and consumers. It has one thread and decompresses nothing. Its
//! cost is what the kernel needs for this work, so it makes results of different machines comparable.

mod client;
mod connection;
mod cursor;
mod fetch;
mod follower;
mod partition;
mod produce;
mod setup;
mod topics;

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use protocol_tests::load::{invalid, orders};
use protocol_tests::wait::wait_until;

use self::client::Client;
use self::connection::Connection;
use self::topics::Topics;

/// The epoll token of the listening socket; connections have tokens from 1 on.
const LISTENER: u64 = 0;

/// The size of the shared read buffer. An incomplete frame at its end gets a buffer of its own.
const READ: usize = 128 << 10;

/// Serves requests on this port until the process is killed.
pub fn serve(port: u16, directory: &Path) -> io::Result<()> {
    Server::bind(Topics::open(directory, &[port], 0)?)?.run()
}

/// The same as one of the nodes with these `ports`, which all have the topic of [`orders`].
pub fn serve_orders(port: u16, directory: &Path, ports: &[u16], partitions: i32) -> io::Result<()> {
    let own = ports.iter().position(|it| *it == port);
    let own = own.ok_or_else(|| invalid("the ports of the cluster lack that of this node"))?;
    let mut topics = Topics::open(directory, ports, own)?;
    topics.create(orders::TOPIC, partitions)?;
    let mut server = Server::bind(topics)?;
    for leader in (0..ports.len()).filter(|it| *it != own) {
        server.follow(leader)?;
    }
    server.run()
}

struct Server {
    topics: Topics,
    listener: TcpListener,
    epoll: Epoll,
    /// A connection without a client leads to a leader.
    connections: HashMap<u64, (Connection, Option<Client>)>,
    next: u64,
    /// The tokens of the clients whose responses wait.
    waiting: BTreeSet<u64>,
    scratch: Vec<u8>,
}

impl Server {
    fn bind(topics: Topics) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", topics.ports[topics.own]))?;
        listener.set_nonblocking(true)?;
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        epoll.add(&listener, EpollEvent::new(EpollFlags::EPOLLIN, LISTENER))?;
        Ok(Self {
            topics,
            listener,
            epoll,
            connections: HashMap::new(),
            next: LISTENER + 1,
            waiting: BTreeSet::new(),
            scratch: vec![0; READ],
        })
    }

    fn follow(&mut self, leader: usize) -> io::Result<()> {
        let mut stream = None;
        wait_until("the leader listens", || {
            stream = TcpStream::connect(("127.0.0.1", self.topics.ports[leader])).ok();
            stream.is_some()
        });
        let token = self.add(stream.expect("it is connected"), None)?;
        let (connection, _) = self.connections.get_mut(&token).expect("it was added");
        let partitions = self.topics.led_by(leader);
        follower::request(&self.topics, 0, &partitions, connection.pending_responses())?;
        connection.write()
    }

    fn run(mut self) -> io::Result<()> {
        println!("Kafka Server started");
        loop {
            self.handle_events()?;
        }
    }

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
        for token in self.waiting.clone() {
            self.serve(token, EpollFlags::empty());
        }
        Ok(())
    }

    fn time_until_first_deadline(&self) -> EpollTimeout {
        let deadline = |token| self.connections[token].1.as_ref()?.deadline();
        let first = self.waiting.iter().filter_map(deadline).min();
        first.map_or(EpollTimeout::NONE, |first| {
            let left = first.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
            EpollTimeout::try_from(left).unwrap_or(EpollTimeout::NONE)
        })
    }

    fn accept(&mut self) -> io::Result<()> {
        while let Ok((stream, _)) = self.listener.accept() {
            self.add(stream, Some(Client::default()))?;
        }
        Ok(())
    }

    fn add(&mut self, stream: TcpStream, client: Option<Client>) -> io::Result<u64> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let token = self.next;
        self.next += 1;
        let event = EpollEvent::new(EpollFlags::EPOLLIN, token);
        self.epoll.add(stream.as_fd(), event)?;
        self.connections
            .insert(token, (Connection::new(stream), client));
        Ok(token)
    }

    /// Handles the events of a connection and closes it after an error.
    fn serve(&mut self, token: u64, ready: EpollFlags) {
        if !matches!(self.try_serve(token, ready), Ok(true)) {
            self.connections.remove(&token);
            self.waiting.remove(&token);
        }
    }

    /// Returns whether the connection is still open.
    fn try_serve(&mut self, token: u64, ready: EpollFlags) -> io::Result<bool> {
        let Some((connection, client)) = self.connections.get_mut(&token) else {
            return Ok(false);
        };
        let topics = &mut self.topics;
        let mut is_open = true;
        if ready.intersects(EpollFlags::EPOLLIN | EpollFlags::EPOLLHUP | EpollFlags::EPOLLERR) {
            is_open = connection.read(&mut self.scratch, |frame, out| match client {
                Some(client) => client.execute(topics, frame),
                None => follower::store(topics, frame, out),
            })?;
        }
        if let Some(client) = client {
            client.respond(topics, connection.pending_responses())?;
            if client.is_waiting() {
                self.waiting.insert(token)
            } else {
                self.waiting.remove(&token)
            };
        }
        connection.write()?;
        if let Some(wanted) = connection.changed_events() {
            let mut event = EpollEvent::new(wanted, token);
            self.epoll.modify(connection.stream(), &mut event)?;
        }
        Ok(is_open)
    }
}

/// The start of the frame of a flexible response, whose size [`set_size`] fills in.
fn begin_response(correlation: i32) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.extend([0; 4]);
    bytes.extend(correlation.to_be_bytes());
    bytes.push(0); // tags
    bytes
}

fn set_size(head: &mut [u8], frame_bytes: usize) {
    let size = u32::try_from(frame_bytes - 4).expect("below 2 GiB");
    head[..4].copy_from_slice(&size.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::load::{idle, sessions};
    use protocol_tests::broker::free_port;
    use protocol_tests::load::batch::Batch;
    use protocol_tests::load::consume::{self, FetchLoad, POLL};
    use protocol_tests::load::frames::TopicIdPartition;
    use protocol_tests::load::paced::PacedLoad;
    use protocol_tests::load::produce::{self, ProduceLoad};
    use protocol_tests::load::tail;
    use protocol_tests::wire::{self, Connection};

    fn start_control_broker() -> (u16, tempfile::TempDir) {
        let port = free_port();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        thread::spawn(move || serve(port, &path).unwrap());
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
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
    fn a_session_returns_short_and_long_ranges_of_several_partitions() {
        let (port, _directory) = start_control_broker();
        let topic = Connection::open_to_port(port).create_topic("a", 2);
        let targets = [0, 1].map(|partition| TopicIdPartition { topic, partition });
        let load = ProduceLoad::new(port, targets.into(), Batch::new(10_000, 9));
        produce::run(&load.clone().with_requests(8, 4)).unwrap();
        for (fetch_bytes, requests) in [(20_000, 20), (80_000, 5)] {
            let fetches = FetchLoad {
                port,
                tls: None,
                targets: load.targets.clone(),
                batch: load.batch.clone(),
                fetch_bytes,
                bytes: 400_000,
            };
            assert_eq!(sessions::run(&fetches, 8).unwrap().requests, requests);
        }
    }

    #[test]
    fn an_acknowledged_batch_is_in_the_files_of_all_nodes() {
        let nodes = [(); 3].map(|()| (free_port(), tempfile::tempdir().unwrap()));
        let ports = nodes.each_ref().map(|it| it.0);
        let start = |index: usize| {
            let path = nodes[index].1.path().to_owned();
            thread::spawn(move || serve_orders(ports[index], &path, &ports, 1).unwrap());
        };
        (0..3).for_each(start);
        wait_until("it listens", || {
            TcpStream::connect(("127.0.0.1", ports[0])).is_ok()
        });
        let request = wire::produce(orders::TOPIC, -1, &[b"v"]);
        let batch = request.topic_data[0].partition_data[0].records.clone();
        let mut client = Connection::open_to_port(ports[0]);
        for count in 1..=3 {
            client.call(10, &request);
            for (_, directory) in &nodes {
                let file = directory.path().read_dir().unwrap().next().unwrap();
                let size = file.unwrap().metadata().unwrap().len();
                assert_eq!(size, count * batch.as_ref().unwrap().len() as u64);
            }
        }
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
