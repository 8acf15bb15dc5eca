//! Ports for the listeners of tests, which run at the same time as threads and as processes.

use std::cell::RefCell;
use std::net::{TcpListener, UdpSocket};
use std::{fs, mem, thread};

use crate::random::{SeededRandom, clock_nanos};

thread_local! {
    /// The reservations of the test that runs on this thread.
    static RESERVATIONS: RefCell<Vec<UdpSocket>> = const { RefCell::new(Vec::new()) };
}

/// Returns a TCP port that is free, and that no other test gets while this one runs.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// Returns the first of so many consecutive free ports. They are below those of outgoing connections:
/// a client that keeps connecting to a stopped broker could otherwise be connected to itself.
pub fn free_ports(count: u16) -> u16 {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let first = range.split_whitespace().next();
    let first = first.and_then(|port| port.parse().ok());
    let ceiling = first.unwrap_or(32_768_usize).clamp(12_000, 60_000) - usize::from(count);
    let mut random = SeededRandom::from_seed(u64::from(std::process::id()) << 32 ^ clock_nanos());
    for _ in 0..1000 {
        let first = u16::try_from(random.number_between(10_000, ceiling)).expect("below 60,000");
        if (first..first + count).all(reserve) {
            return first;
        }
    }
    panic!("no port is free");
}

/// The UDP port with the same number is the reservation, which also holds while a broker is stopped.
fn reserve(port: u16) -> bool {
    let address = ("127.0.0.1", port);
    let reservation = UdpSocket::bind(address).map(keep);
    reservation.is_ok() && TcpListener::bind(address).is_ok()
}

/// Keeps a reservation until its test ends. Under `cargo test`, hundreds of tests share a process,
/// whose descriptors would not suffice for the reservations of all.
fn keep(reservation: UdpSocket) {
    // libtest names the thread of a test. Other threads may end while the port is still in use.
    if thread::current().name().is_some() {
        RESERVATIONS.with_borrow_mut(|kept| kept.push(reservation));
    } else {
        mem::forget(reservation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_given_only_once() {
        let first = free_ports(3);
        assert!((first..first + 3).all(|port| !reserve(port)));
    }
}
