//! Delays the packets that the current network namespace routes. They wait in a queue of netfilter,
//! so TCP has its real handshakes, windows and slow start, which a proxy would hide.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nfq::{Message, Queue, Verdict};
use protocol_tests::process::run;
use protocol_tests::wait::{LIMIT, pause};

const QUEUE: u16 = 0;
const QUEUED_PACKETS_MAX: u32 = 1 << 16;
/// The pause of the thread when it has nothing to do. It adds as much to the delay, at most.
const TICK: Duration = Duration::from_micros(100);

/// Passes packets on until it is dropped.
pub struct PacketDelay {
    is_stopped: Arc<AtomicBool>,
}

impl PacketDelay {
    /// Each direction gets half of the round trip.
    pub fn start(round_trip: Duration) -> io::Result<Self> {
        let mut queue = Queue::open()?;
        queue.bind(QUEUE)?;
        // Only the number of a packet is needed, and large ones need not be split.
        queue.set_copy_range(QUEUE, 0)?;
        queue.set_recv_gso(QUEUE, true)?;
        queue.set_queue_max_len(QUEUE, QUEUED_PACKETS_MAX)?;
        queue.set_nonblocking(true);
        let mut command = Command::new("iptables");
        command.args([
            "-A",
            "FORWARD",
            "-j",
            "NFQUEUE",
            "--queue-num",
            &QUEUE.to_string(),
        ]);
        run("iptables", &mut command, b"", LIMIT).expect_success();
        let is_stopped = Arc::new(AtomicBool::new(false));
        let flag = is_stopped.clone();
        thread::spawn(move || pass_on(queue, round_trip / 2, &flag).expect("the queue works"));
        Ok(Self { is_stopped })
    }
}

impl Drop for PacketDelay {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

fn pass_on(mut queue: Queue, delay: Duration, is_stopped: &AtomicBool) -> io::Result<()> {
    let mut held = VecDeque::<(Instant, Message)>::new();
    while !is_stopped.load(Ordering::Relaxed) {
        let now = Instant::now();
        // The socket is emptied first, because the kernel drops packets while it is full.
        match queue.recv() {
            Ok(packet) => held.push_back((now + delay, packet)),
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Err(_) => match held.pop_front_if(|(due, _)| *due <= now) {
                Some((_, mut packet)) => {
                    packet.set_verdict(Verdict::Accept);
                    queue.verdict(packet)?;
                }
                None => pause(TICK),
            },
        }
    }
    Ok(())
}
