//! Each test runs with the portable functions and, on Linux, with those of Linux.

use std::fs;
use std::io::{self, IoSlice, Read};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use socket2::Socket;

use super::{page_count, page_size};
use crate::allocation::allocated_bytes;
use crate::disk::{Disk, File, OpenMode};
use crate::net::{self, BoundSocket, SocketOptions};
use crate::testkit::TempDir;

macro_rules! on_each_system {
    ($($test:item)*) => {
        #[cfg(target_os = "linux")]
        mod linux {
            use super::*;
            use crate::system::linux as system;
            $($test)*
        }
        mod portable {
            use super::*;
            use crate::system::portable as system;
            $($test)*
        }
    };
}

on_each_system! {
    #[test]
    fn a_range_of_a_file_arrives_whole_through_a_socket_that_fills() {
        let dir = TempDir::new();
        let (file, content) = file_with(&dir, 1_000_000);
        let (sender, mut receiver) = connected_sockets();
        let mut position = 4097;
        let end = 900_001;
        let mut received = Vec::new();
        let mut was_full = false;
        while position < end {
            match system::send_file(&sender, &file, position as i64, end - position) {
                Ok(sent) => {
                    assert!(sent > 0);
                    position += sent;
                }
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                    was_full = true;
                    let unread = (position - 4097 - received.len()) as u64;
                    (&mut receiver).take(unread).read_to_end(&mut received).unwrap();
                }
            }
        }
        drop(sender);
        receiver.read_to_end(&mut received).unwrap();
        assert!(was_full && received == content[4097..end]);
    }

    #[test]
    fn a_send_ends_with_the_file() {
        let dir = TempDir::new();
        let (file, _) = file_with(&dir, 100);
        let (sender, _receiver) = connected_sockets();
        assert_eq!(system::send_file(&sender, &file, 90, 50).unwrap(), 10);
        assert_eq!(system::send_file(&sender, &file, 100, 50).unwrap(), 0);
    }

    #[test]
    fn bytes_that_announce_more_arrive_with_the_rest() {
        let (sender, mut receiver) = connected_sockets();
        for (bytes, more_follows) in [(b"ab", true), (b"cd", false)] {
            let flags = system::send_flags(more_follows);
            sender.send_vectored_with_flags(&[IoSlice::new(bytes)], flags).unwrap();
        }
        let mut received = [0; 4];
        receiver.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"abcd");
    }

    #[test]
    fn one_listener_can_take_a_held_port() {
        let bind = |address| net::bind(address, SocketOptions::default());
        let bound = bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let address = bound.local_addr().unwrap();
        let BoundSocket::Real { socket, .. } = bound else {
            panic!("no simulation runs");
        };
        let _held = system::hold_port(socket).unwrap();
        let runtime = crate::threads::new_runtime().unwrap();
        let _entered = runtime.enter();
        let _listener = bind(address).unwrap().listen().unwrap();
        TcpStream::connect(address).unwrap();
        assert_eq!(bind(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn written_pages_are_cached_and_those_beyond_the_end_are_not() {
        let dir = TempDir::new();
        let (file, _) = file_with(&dir, 100_000);
        assert!(system::is_cached(&file, 70_001, 20_000) || !system::can_read_cached());
        assert!(!system::is_cached(&file, 70_001, 200_000));
    }

    #[test]
    fn a_cached_range_is_read_whole_or_not_at_all() {
        let dir = TempDir::new();
        let (file, content) = file_with(&dir, 10_000);
        let mut buffer = [0; 5000];
        // Some kernels and file systems, such as tmpfs, do not support RWF_NOWAIT.
        let is_read = system::read_if_cached(&file, 4000, &mut buffer);
        assert!(is_read && buffer == content[4000..9000] || !system::can_read_cached());
        assert!(!system::read_if_cached(&file, 5001, &mut buffer));
    }

    #[test]
    fn an_allocated_file_holds_its_space_and_can_grow() {
        let dir = TempDir::new();
        let (file, _) = file_with(&dir, 0);
        for bytes in [4096, 600 << 10] {
            system::allocate(&file, bytes).unwrap();
            assert_eq!(file.len().unwrap(), bytes);
            assert_eq!(allocated_bytes(&dir.path().join("f")), bytes);
        }
    }

    #[test]
    fn a_file_system_without_durable_files_is_not_offered_for_a_sync() {
        let devices = fs::OpenOptions::new().read(true).open("/dev").unwrap();
        assert!(!system::can_sync_file_system(&devices));
        // A sync succeeds only if it is real, and no real one accepts a path without an open file.
        #[cfg(target_os = "linux")]
        {
            use std::os::unix::fs::OpenOptionsExt;
            let mut options = fs::OpenOptions::new();
            let path = options.read(true).custom_flags(libc::O_PATH).open("/dev").unwrap();
            assert!(system::sync_file_system(&path).is_err());
        }
    }

    #[test]
    fn the_programs_of_the_system_are_not_in_memory() {
        assert!(!system::is_in_memory("/usr".as_ref()));
    }

    #[test]
    fn the_memory_of_the_machine_is_in_bytes() {
        let bytes = system::machine_bytes().unwrap();
        assert!((256 << 20..1 << 46).contains(&bytes), "{bytes}");
    }

    #[test]
    fn the_limit_of_open_files_rises_but_not_above_the_hard_limit() {
        assert_eq!(system::open_files_max(300), 300);
        assert!(system::open_files_max(1 << 20) >= 10_240);
    }
}

/// RWF_NOWAIT may fill a hole, since that needs no disk.
#[test]
fn the_portable_read_leaves_out_a_page_that_is_not_cached() {
    let dir = TempDir::new();
    let (file, _) = file_with(&dir, 0);
    file.set_len(1 << 20).unwrap();
    assert!(!super::portable::read_if_cached(&file, 500_000, &mut [0]));
}

#[test]
fn an_infinite_hard_limit_of_open_files_is_not_taken_over() {
    assert!(super::portable::open_files_max(libc::RLIM_INFINITY) <= 1 << 31);
}

#[test]
fn a_range_covers_the_pages_it_touches() {
    assert_eq!(page_count(0, 1, 4096), 1);
    assert_eq!(page_count(4095, 2, 4096), 2);
    assert_eq!(page_count(4096, 4096, 4096), 1);
    assert_eq!(page_count(4096, 60_000, 16_384), 4);
    assert_eq!(page_count(4096, 60_000, 65_536), 1);
    assert!(page_size().is_power_of_two());
}

fn file_with(dir: &TempDir, len: usize) -> (File, Vec<u8>) {
    let content: Vec<u8> = (0..=250).cycle().take(len).collect();
    let file = Disk.open(&dir.path().join("f"), OpenMode::New).unwrap();
    file.write_all_at(&content, 0).unwrap();
    (file, content)
}

/// Returns a non-blocking sender with a small buffer, and a blocking receiver.
fn connected_sockets() -> (Socket, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let receiver = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    receiver
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let sender = Socket::from(listener.accept().unwrap().0);
    sender.set_nonblocking(true).unwrap();
    sender.set_send_buffer_size(64 << 10).unwrap();
    (sender, receiver)
}
