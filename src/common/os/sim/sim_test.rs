//! Tests that simulated faults have the effects of real ones.

use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::host::{Crash, Host};
use super::net::{Detour, Link, end_connections_to, set_detour, set_link, stall_connections};
use super::process::Process;
use crate::clock;
use crate::disk::{Disk, OpenMode};
use crate::net::{self, SocketOptions, TcpStream};
use crate::testkit::TempDir;

/// Runs a test as a client that is connected to a server, which returns every byte.
fn with_echo_server(test: impl AsyncFnOnce(Rc<Process>, TcpStream) + Send + 'static) {
    let dir = TempDir::new();
    super::run(1, async || {
        let server = Process::start(&Host::new(1, dir.path()), async {
            let listener =
                net::listen(([127, 0, 1, 1], 7).into(), SocketOptions::default()).unwrap();
            let (mut stream, _) = listener.accept().await.unwrap();
            while let Ok(byte) = stream.read_u8().await {
                stream.write_u8(byte).await.unwrap();
            }
        });
        clock::sleep(Duration::from_secs(1)).await;
        let client = Process::start(&Host::new(2, dir.path()), std::future::pending());
        let test = client.spawn(async { test(server, connect().await.unwrap()).await });
        test.await.unwrap();
    });
}

async fn connect() -> Result<TcpStream, ErrorKind> {
    soon(net::connect("127.0.1.1", 7)).await
}

async fn soon<T>(work: impl Future<Output = io::Result<T>>) -> Result<T, ErrorKind> {
    let result = clock::timeout(Duration::from_secs(10), work).await;
    result
        .map_err(|_| ErrorKind::TimedOut)?
        .map_err(|error| error.kind())
}

#[test]
fn a_killed_process_closes_its_connections_and_refuses_new_ones() {
    with_echo_server(async |server, mut stream| {
        server.crash(Crash::Kill);
        assert_eq!(soon(stream.read_u8()).await, Err(ErrorKind::UnexpectedEof));
        assert_eq!(connect().await.err(), Some(ErrorKind::ConnectionRefused));
    });
}

#[test]
fn a_host_without_power_is_silent_and_resets_connections_when_it_is_back() {
    with_echo_server(async |server, mut stream| {
        server.crash(Crash::PowerLoss);
        stream.write_u8(1).await.unwrap();
        assert_eq!(soon(stream.read_u8()).await, Err(ErrorKind::TimedOut));
        assert_eq!(connect().await.err(), Some(ErrorKind::TimedOut));
        Process::start(&server.host, async {});
        assert_eq!(
            soon(stream.read_u8()).await,
            Err(ErrorKind::ConnectionReset)
        );
    });
}

#[test]
fn a_frozen_process_gets_connections_and_responds_when_it_resumes() {
    with_echo_server(async |server, mut stream| {
        server.freeze();
        stream.write_u8(1).await.unwrap();
        assert_eq!(soon(stream.read_u8()).await, Err(ErrorKind::TimedOut));
        assert!(connect().await.is_ok());
        server.resume();
        assert_eq!(soon(stream.read_u8()).await, Ok(1));
    });
}

#[test]
fn a_cut_holds_back_one_direction_until_it_is_repaired() {
    with_echo_server(async |server, mut stream| {
        let from = server.host.ip();
        let to = stream.local_addr().unwrap().ip();
        set_link(from, to, Link::CUT);
        stream.write_u16(0x0102).await.unwrap();
        stream.shutdown().await.unwrap();
        assert_eq!(soon(stream.read_u8()).await, Err(ErrorKind::TimedOut));
        assert!(!server.is_alive(), "the server has read to the end");
        set_link(from, to, Link::HEALTHY);
        assert_eq!(soon(stream.read_u16()).await, Ok(0x0102));
    });
}

#[test]
fn a_detour_affects_only_new_connections() {
    with_echo_server(async |_, mut stream| {
        let client = stream.local_addr().unwrap();
        let server = stream.peer_addr().unwrap();
        set_detour(client.ip(), server, Some(Detour::Refused));
        assert_eq!(connect().await.err(), Some(ErrorKind::ConnectionRefused));
        stream.write_u8(1).await.unwrap();
        assert_eq!(soon(stream.read_u8()).await, Ok(1));

        set_detour(client.ip(), server, None);
        let unused = ([127, 0, 1, 3], 7).into();
        set_detour(client.ip(), unused, Some(Detour::To(server.ip())));
        let detoured = soon(net::connect("127.0.1.3", 7)).await.unwrap();
        assert_eq!(detoured.peer_addr().unwrap(), server);
    });
}

#[test]
fn a_proxy_closes_its_connections_in_order() {
    with_echo_server(async |_, mut direct| {
        let client = direct.local_addr().unwrap();
        let server = direct.peer_addr().unwrap();
        set_detour(client.ip(), server, Some(Detour::Proxy));
        let mut proxied = connect().await.unwrap();
        end_connections_to(client.ip(), server);
        assert_eq!(soon(proxied.read_u8()).await, Err(ErrorKind::UnexpectedEof));
        assert_eq!(
            soon(direct.read_u8()).await,
            Err(ErrorKind::ConnectionReset)
        );
    });
}

#[test]
fn a_stall_delays_only_present_connections() {
    with_echo_server(async |_, mut stream| {
        let client = stream.local_addr().unwrap();
        let server = stream.peer_addr().unwrap();
        stall_connections(client.ip(), server, Duration::from_secs(25));
        stream.write_u8(1).await.unwrap();
        assert_eq!(soon(stream.read_u8()).await, Err(ErrorKind::TimedOut));
        assert!(connect().await.is_ok());
        assert_eq!(soon(stream.read_u8()).await, Err(ErrorKind::TimedOut));
        assert_eq!(soon(stream.read_u8()).await, Ok(1));
    });
}

#[test]
fn a_slow_link_holds_up_the_writer_once_the_send_buffer_is_full() {
    with_echo_server(async |server, mut stream| {
        server.freeze();
        let slow = Link {
            bytes_per_second: Some(64 << 10),
            ..Link::HEALTHY
        };
        set_link(stream.local_addr().unwrap().ip(), server.host.ip(), slow);
        let start = super::elapsed();
        stream.write_all(&vec![0; 4 * (64 << 10)]).await.unwrap();
        assert_eq!((super::elapsed() - start).as_secs(), 3);
    });
}

#[test]
fn only_a_power_loss_loses_unsynced_data() {
    let len_after = |crash, seed| {
        let dir = TempDir::new();
        super::run(seed, async || {
            let host = Host::new(1, dir.path());
            let process = Process::start(&host, std::future::pending());
            let path = host.dir().join("f");
            let writer = process.clone().spawn(async move {
                Disk.write_atomically(&path, b"a").unwrap();
                let file = Disk.open(&path, OpenMode::Write).unwrap();
                process.host.planned_crash.set(Some((1, crash)));
                file.write_all_at(b"b", 1).unwrap();
                file.write_all_at(b"c", 2).unwrap_err();
                path
            });
            let path = writer.await.unwrap();
            Process::start(&host, async {});
            Disk.read(&path).unwrap().len()
        })
    };
    assert!((0..20).all(|seed| len_after(Crash::Kill, seed) == 2));
    let lens = (0..20).map(|seed| len_after(Crash::PowerLoss, seed));
    assert_eq!(lens.min(), Some(1));
}

#[test]
fn the_order_of_a_hash_map_depends_only_on_the_seed() {
    let order = |seed| {
        let numbers = super::run(seed, async || {
            std::collections::HashSet::<u8>::from_iter(0..50)
        });
        Vec::from_iter(numbers)
    };
    assert_eq!(order(1), order(1));
    assert_ne!(order(1), order(2));
}
