//! Connection limits of a broker with several listeners.

use std::time::Duration;

use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use protocol_tests::broker::free_port;
use protocol_tests::wire::{Connection, fetch, frame, metadata, produce};
use protocol_tests::{Broker, BrokerKind};

/// Opens a connection that the broker has accepted.
fn accepted_connection(port: u16) -> Connection {
    let mut connection = Connection::open_to_port(port);
    connection.check_api_versions();
    connection
}

fn accepted_connections(port: u16, count: usize) -> Vec<Connection> {
    (0..count).map(|_| accepted_connection(port)).collect()
}

/// Opens a connection that waits in the kernel, because the broker is at its limit.
fn unaccepted_connection(port: u16) -> Connection {
    let mut connection = Connection::open_to_port(port);
    connection
        .send(&frame(0, 1, &ApiVersionsRequest::default()))
        .unwrap();
    assert!(connection.is_silent(Duration::from_millis(400)));
    connection
}

/// Starts a broker with a second listener, `SIDE`, which advertises another address.
fn broker_with_second_listener(settings: &[(&str, &str)]) -> (Broker, u16) {
    let side = free_port();
    let controller = free_port();
    let mut broker = Broker::prepare(settings);
    let main = broker.port();
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{main},SIDE://127.0.0.1:{side},CONTROLLER://127.0.0.1:{controller}"
    );
    let advertised = format!("PLAINTEXT://127.0.0.1:{main},SIDE://side.example:7777");
    for (key, value) in [
        ("listeners", listeners.as_str()),
        ("advertised.listeners", &advertised),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SIDE:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("controller.listener.names", "CONTROLLER"),
        (
            "controller.quorum.voters",
            &format!("1@127.0.0.1:{controller}"),
        ),
        ("inter.broker.listener.name", "PLAINTEXT"),
    ] {
        broker.set_option(key, value);
    }
    broker.restart();
    (broker, side)
}

#[test]
fn each_listener_returns_its_own_advertised_address() {
    let (broker, side) = broker_with_second_listener(&[]);
    let everything = MetadataRequest::default().with_topics(Some(vec![]));
    for (port, host, advertised_port) in [
        (broker.port(), "127.0.0.1", broker.port()),
        (side, "side.example", 7777),
    ] {
        let response = accepted_connection(port).call(12, &everything);
        let brokers = response.brokers.iter();
        let brokers: Vec<_> = brokers
            .map(|broker| (broker.host.as_str(), broker.port))
            .collect();
        assert_eq!(brokers, [(host, i32::from(advertised_port))]);
    }
}

#[test]
fn a_full_listener_accepts_a_connection_when_another_closes() {
    let (broker, side) =
        broker_with_second_listener(&[("listener.name.side.max.connections", "2")]);
    let first = accepted_connection(side);
    let _second = accepted_connection(side);
    let mut third = unaccepted_connection(side);
    // The limit of one listener does not apply to the other.
    let _others = accepted_connections(broker.port(), 5);
    drop(first);
    assert!(third.receive().unwrap().is_some());
}

#[test]
fn an_inter_broker_connection_replaces_the_longest_idle_one_at_the_limit() {
    let (broker, side) = broker_with_second_listener(&[("max.connections", "3")]);
    let oldest = accepted_connection(side);
    let _second = accepted_connection(side);
    let _third = accepted_connection(side);
    let _fourth = unaccepted_connection(side);
    // A connection to the inter-broker listener replaces the one that was idle longest.
    let _broker_side = accepted_connection(broker.port());
    oldest.expect_closed("a connection of a broker replaced it");
}

#[test]
fn connections_per_ip_address_are_limited() {
    let broker = Broker::start_with(&[("max.connections.per.ip", "3")]);
    let mut kept = accepted_connections(broker.port(), 3);
    for _ in 0..3 {
        Connection::open(&broker).expect_closed("one connection too many");
    }
    kept.pop();
    broker.wait_until("the closed connection no longer counts", || {
        let mut again = Connection::open(&broker);
        let request = again.send(&frame(0, 1, &ApiVersionsRequest::default()));
        request.is_ok() && matches!(again.receive(), Ok(Some(_)))
    });
    for connection in &mut kept {
        connection.check_api_versions();
    }
}

#[test]
fn the_limit_of_an_ip_address_overrides_the_default() {
    let broker = Broker::start_with(&[
        ("max.connections.per.ip", "1"),
        ("max.connections.per.ip.overrides", "127.0.0.1:2,10.1.1.1:7"),
    ]);
    let _kept = accepted_connections(broker.port(), 2);
    let refused = Connection::open(&broker);
    let peer = refused.local_address().to_string();
    refused.expect_closed("one connection too many");
    if broker.kind() == BrokerKind::Barnabas {
        let line = broker.wait_for_log(&peer);
        assert!(line.contains("PLAINTEXT") && line.contains("2 connections"));
    }
}

#[test]
fn large_requests_share_a_memory_limit_and_all_succeed() {
    let broker = Broker::start_with(&[
        ("socket.request.max.bytes", "2000000"),
        ("queued.max.request.bytes", "2000000"),
        ("queued.max.requests", "1"),
    ]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("budget", 1);
    let value = vec![7; 900_000];
    // An incomplete request reserves the bytes received so far, which leaves room for others.
    let mut stuck = Connection::open(&broker);
    let whole = frame(9, 1, &produce("budget", 1, &[&value]));
    stuck.send(&whole[..500_000]).unwrap();
    let port = broker.port();
    let writers: Vec<_> = (0..6)
        .map(|_| {
            let value = value.clone();
            std::thread::spawn(move || {
                let mut client = Connection::open_to_port(port);
                for _ in 0..10 {
                    client.produce("budget", 1, &[&value]);
                }
            })
        })
        .collect();
    for writer in writers {
        writer.join().unwrap();
    }
    assert_eq!(client.end_offset("budget", 0), 60);
    stuck.send(&whole[500_000..]).unwrap();
    assert!(stuck.receive().unwrap().is_some());
    client.call(12, &metadata("budget"));
    client.call(12, &fetch("budget", 60));
}

#[test]
fn sockets_are_not_read_while_requests_use_all_memory() {
    let broker = Broker::start_with(&[
        ("socket.request.max.bytes", "2000000"),
        ("queued.max.request.bytes", "2000000"),
    ]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("budget", 1);
    let value = vec![7; 900_000];
    let whole = frame(9, 1, &produce("budget", 1, &[&value]));
    let mut stuck: Vec<_> = (0..3)
        .map(|_| {
            let mut stuck = Connection::open(&broker);
            stuck.send(&whole[..500_000]).unwrap();
            stuck
        })
        .collect();
    // The received bytes are counted after a short delay.
    loop {
        let question = frame(0, 7, &ApiVersionsRequest::default());
        client.send(&question).unwrap();
        if client.is_silent(Duration::from_millis(400)) {
            break;
        }
        client.receive().unwrap();
    }
    stuck[0].send(&whole[500_000..]).unwrap();
    assert!(stuck[0].receive().unwrap().is_some());
    assert!(client.receive().unwrap().is_some());
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::io::{Read, Write};
    use std::net::TcpStream;
    use std::time::Instant;

    use protocol_tests::wait::pause;

    use super::*;

    #[test]
    fn the_rate_of_new_connections_is_limited() {
        let broker =
            Broker::start_with(&[("listener.name.plaintext.max.connection.creation.rate", "5")]);
        // The rate is averaged over ten seconds, so only the last twenty connections are delayed.
        let start = Instant::now();
        let _kept = accepted_connections(broker.port(), 70);
        assert!(start.elapsed() > Duration::from_secs(3));
    }

    #[test]
    fn a_client_that_reads_slowly_is_not_idle() {
        let broker = Broker::start_with(&[
            ("connections.max.idle.ms", "6000"),
            ("connection.failed.authentication.delay.ms", "0"),
        ]);
        let mut client = Connection::open(&broker);
        client.create_topic_with_leaders("slow", 1);
        let value = vec![7; 1_000_000];
        for _ in 0..30 {
            client.produce("slow", 1, &[&value]);
        }
        // Reading this response takes twelve seconds, twice the idle limit of a connection.
        let mut reader = TcpStream::connect(("127.0.0.1", broker.port())).unwrap();
        reader.write_all(&frame(12, 1, &fetch("slow", 0))).unwrap();
        let mut size = [0; 4];
        reader.read_exact(&mut size).unwrap();
        let size = u32::from_be_bytes(size) as usize;
        assert!(size > 30_000_000);
        let mut piece = vec![0; size / 20];
        for _ in 0..20 {
            reader.read_exact(&mut piece).unwrap();
            pause(Duration::from_millis(600));
        }
        reader.read_exact(&mut piece[..size % 20]).unwrap();
        // The connection is still open and accepts another request.
        let question = frame(0, 2, &ApiVersionsRequest::default());
        reader.write_all(&question).unwrap();
        reader.read_exact(&mut [0; 4]).unwrap();
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_connection_is_closed_after_the_idle_limit() {
        let broker = Broker::start_with(&[
            ("connections.max.idle.ms", "6000"),
            ("connection.failed.authentication.delay.ms", "0"),
        ]);
        let start = Instant::now();
        // The busy connection is the older one, so that only its requests keep it open.
        let mut busy = accepted_connection(broker.port());
        let idle = accepted_connection(broker.port());
        let watch = std::thread::spawn(move || {
            idle.expect_closed("silence");
            start.elapsed()
        });
        while !watch.is_finished() {
            busy.check_api_versions();
            assert!(busy.is_silent(Duration::from_millis(100)));
        }
        let closed_after = watch.join().unwrap();
        let expected = Duration::from_millis(5900)..Duration::from_secs(20);
        assert!(expected.contains(&closed_after), "{closed_after:?}");
        busy.check_api_versions();
    }
}
