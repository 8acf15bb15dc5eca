//! A TCP proxy on loopback with the latency of a long distance, and no limit on its rate.
//!
//! A [`Link`](crate::link::Link) holds back one chunk after the other, so its delay also limits the
//! rate. Here many chunks are on their way at once, as on a real line.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use crate::ports::free_port;
use crate::wait::pause;

const CHUNK_BYTES: usize = 256 << 10;
/// The most chunks that are on their way in one direction of a connection.
const CHUNKS_MAX: usize = 1024;

/// Returns an address that leads to `target` until the test ends.
pub fn to(target: &str, round_trip: Duration) -> String {
    let address = format!("127.0.0.1:{}", free_port());
    let listener = TcpListener::bind(&address).expect("the port is free");
    let target = target.to_owned();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // A client that cannot be served sees its connection close.
            let _ = serve(near, &target, round_trip / 2);
        }
    });
    address
}

fn serve(near: TcpStream, target: &str, one_way: Duration) -> io::Result<()> {
    let far = TcpStream::connect(target)?;
    for (from, to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
        to.set_nodelay(true)?;
        forward(from, to, one_way);
    }
    Ok(())
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, receiver) = sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(len @ 1..) = from.read(&mut chunk) {
            let due = Instant::now() + delay;
            if sender.send((due, chunk[..len].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in receiver {
            pause(due.saturating_duration_since(Instant::now()));
            to.write_all(&chunk)?;
        }
        to.shutdown(Shutdown::Write)
    });
}
