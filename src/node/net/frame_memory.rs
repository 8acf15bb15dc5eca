//! Reserves memory for the frame that a connection receives, and limits its reads to that.
//!
//! Reservations are made in the `MemoryAccount` ("the account"), which is *tight* when it is so
//! full that every read needs a reservation, and *short* while some connection waits for memory.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;

use super::buffers::BUFFER_BYTES;
use super::memory_account::{Holder, KeptMemory, MemoryAccount, Purpose, Reservation};
use super::stall::StallWatch;
use super::{Route, Service};
use barnabas_os::clock;
use barnabas_os::net::TcpStream;
use barnabas_protocol::frame::{FrameBuffer, SIZE_LEN};
use barnabas_security::session::Session;

/// A connection may read this much without a reservation. It is enough to determine the `Route` of
/// a request.
pub(super) const SMALL_FRAME_BYTES: usize = 4 << 10;
/// The input that a connection keeps outside the account of memory: what it reads without a reservation.
pub(super) const UNCOUNTED_BYTES: usize = 2 * SMALL_FRAME_BYTES + SIZE_LEN;

/// A request of the size that producers allow by default is reserved at once, so that it never waits halfway.
const FIRST_STEP_BYTES: usize = (1 << 20) + (128 << 10);
/// The reservation of a larger frame grows to this multiple of the bytes received so far, so a
/// client cannot reserve much more than it sends.
const STEP_FACTOR: usize = 4;

/// A waiting frame counts as quick if this much of it reaches the socket in a tenth of a second.
/// A new socket takes little more before it is read.
const QUICK_BYTES: usize = 48 << 10;
/// The pause after each look at the socket of a waiting frame.
const SPEED_CHECKS: [Duration; 3] = [
    Duration::from_millis(5),
    Duration::from_millis(95),
    Duration::ZERO,
];

/// The memory of one frame, from its first bytes to the end of its handler.
#[derive(Debug)]
pub(super) struct FrameMemory {
    pub(super) reservation: Reservation,
    /// What the reservation has to grow to before the connection goes on.
    wanted: usize,
    /// How many of `SPEED_CHECKS` were made, and for which value of `wanted`.
    speed_checks: usize,
    checked_for: usize,
    pub(super) watch: StallWatch,
    /// Set after each read from the client, and cleared by `watch`.
    pub(super) has_progressed: AtomicBool,
}

impl FrameMemory {
    /// Waits for the memory that `ArrivingFrame::try_reserve` could not get. `on_check` runs each
    /// second.
    pub(super) async fn wait(
        &mut self,
        frame: ArrivingFrame<'_>,
        stream: &TcpStream,
        on_check: impl Fn(),
    ) {
        if std::mem::replace(&mut self.checked_for, self.wanted) != self.wanted {
            self.speed_checks = 0;
        }
        let purpose = || {
            on_check();
            frame.purpose_on(frame.route())
        };
        while let Some(pause) = SPEED_CHECKS.get(self.speed_checks) {
            self.speed_checks += 1;
            let missing = frame.size.saturating_sub(frame.received.len());
            if stream.unread_bytes() >= missing.min(QUICK_BYTES) {
                self.reservation.allow_overtaking();
                break;
            }
            let grown = self.reservation.grow(self.wanted, frame.session, &purpose);
            if clock::timeout(*pause, grown).await.is_ok() {
                return;
            }
        }
        self.reservation
            .grow(self.wanted, frame.session, purpose)
            .await;
    }
}

/// A frame of which `received` has arrived, with its size field.
#[derive(Clone, Copy)]
pub(super) struct ArrivingFrame<'a> {
    pub(super) service: &'a dyn Service,
    pub(super) session: &'a Arc<Session>,
    pub(super) received: &'a [u8],
    pub(super) size: usize,
}

impl ArrivingFrame<'_> {
    fn route(&self) -> Route {
        self.service.route(self.session, self.received)
    }

    /// The queue of the account in which this frame waits, given its route.
    fn purpose_on(&self, route: Route) -> Purpose {
        match route {
            Route::ToSlowDisk => Purpose::WriteToSlowDisk,
            _ if self.size <= SMALL_FRAME_BYTES => Purpose::SmallRequest,
            Route::BesideSlowDisk => Purpose::FrameBesideSlowDisk,
            Route::Usual | Route::OfNode => Purpose::Frame,
        }
    }

    /// Extends the memory of the frame for the next read or for its execution. Returns false if that has
    /// to wait.
    pub(super) fn try_reserve(
        &self,
        memory: &mut Option<Box<FrameMemory>>,
        kept: &KeptMemory,
    ) -> bool {
        let reserved = memory.as_ref().map_or(0, |it| it.reservation.bytes());
        if reserved >= self.size || reserved > self.received.len() {
            return true;
        }
        let account = kept.account();
        let route = if account.is_tight() || account.is_short() {
            self.route()
        } else {
            Route::Usual
        };
        let memory = memory.get_or_insert_with(|| {
            let holder = if route == Route::OfNode {
                Holder::NODES
            } else {
                kept.holder
            };
            Box::new(FrameMemory {
                reservation: account.reservation(holder),
                wanted: 0,
                speed_checks: 0,
                checked_for: 0,
                watch: StallWatch::default(),
                has_progressed: false.into(),
            })
        });
        memory.wanted = self
            .size
            .min(FIRST_STEP_BYTES.max(STEP_FACTOR * self.received.len()));
        memory
            .reservation
            .try_grow(memory.wanted, self.purpose_on(route))
    }
}

/// Removes the next frame, and returns it with the number of bytes that it keeps allocated. A frame
/// that shares the read buffer keeps all of it alive, so it is copied out while the account is
/// tight.
pub(super) fn take_frame(
    frames: &mut FrameBuffer,
    size: usize,
    account: &MemoryAccount,
) -> (Bytes, usize) {
    let may_share_buffer = (SMALL_FRAME_BYTES + 1..BUFFER_BYTES).contains(&size)
        && frames.capacity() > size + UNCOUNTED_BYTES;
    let frame = if may_share_buffer && account.is_tight() {
        frames.copy_frame(size)
    } else {
        frames.remove_frame(size)
    };
    let bytes = if may_share_buffer && !frame.is_unique() {
        BUFFER_BYTES
    } else {
        size
    };
    (frame, bytes)
}
