//! The limits that all connections of a node share: `queued.max.request.bytes`,
//! `queued.max.requests`, and the memory of requests and of logins.
//!
//! A connection reserves all bytes of a request frame at once, and may do so while any are free.
//! The last reservation can exceed the budget, so even the largest frame fits the smallest budget
//! (org.apache.kafka.common.memory.SimpleMemoryPool, not strict).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use super::frame_memory::FrameMemory;
use super::login_memory::LoginMemory;
use super::memory_account::MemoryAccount;
use super::memory_limits::MemoryLimits;
use barnabas_os::per_worker;

/// The memory and the number of requests that the connections of a node may use together.
#[derive(Debug)]
pub struct RequestBudget {
    /// The free bytes; negative while the budget is exceeded, `None` without a limit.
    free_bytes: Option<AtomicI64>,
    bytes_returned: Notify,
    /// Enforces `queued.max.requests`: one permit for each request that is being executed. `None`
    /// if the option is at least the number of worker threads. It cannot be reached then, because a
    /// permit is held only while a worker executes the request.
    request_permits: Option<Semaphore>,
    pub(super) memory: Arc<MemoryAccount>,
    pub(super) logins: LoginMemory,
}

/// The bytes that a request frame occupies in the budget; dropping this value frees them.
#[derive(Debug)]
pub(super) struct ReservedBytes {
    /// `None` without a limit.
    budget: Option<Arc<RequestBudget>>,
    bytes: i64,
    /// The frame's reservation in the `MemoryAccount`. Set for a frame that arrives in parts, and
    /// for every frame while that account is tight.
    pub(super) memory: Option<Box<FrameMemory>>,
}

impl RequestBudget {
    /// Creates a budget; `max_bytes` of 0 or less means no limit.
    pub fn new(
        max_bytes: i64,
        max_requests: i32,
        limits: MemoryLimits,
        memory: Arc<MemoryAccount>,
    ) -> Arc<Self> {
        let requests = usize::try_from(max_requests).unwrap_or(1).max(1);
        Arc::new(Self {
            free_bytes: (max_bytes > 0).then(|| AtomicI64::new(max_bytes)),
            bytes_returned: Notify::new(),
            memory,
            logins: LoginMemory::new(limits.logins),
            request_permits: (requests < per_worker::worker_count())
                .then(|| Semaphore::new(requests)),
        })
    }

    /// Reserves the bytes of one request frame; `None` while the budget has no free bytes.
    pub(super) fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<ReservedBytes> {
        let frame_bytes = i64::try_from(bytes).ok()?;
        if let Some(left) = &self.free_bytes {
            let taken = left.try_update(Ordering::AcqRel, Ordering::Acquire, |left| {
                (left > 0).then_some(left - frame_bytes)
            });
            taken.ok()?;
        }
        Some(ReservedBytes {
            budget: self.free_bytes.is_some().then(|| Arc::clone(self)),
            bytes: frame_bytes,
            memory: None,
        })
    }

    pub(super) async fn wait_for_free_bytes(&self) {
        loop {
            // Registering for the notification before the check avoids a missed wake-up.
            let freed = self.bytes_returned.notified();
            let left = self.free_bytes.as_ref();
            if left.is_none_or(|left| left.load(Ordering::Acquire) > 0) {
                return;
            }
            freed.await;
        }
    }

    /// Waits until one more request may be executed; `queued.max.requests` limits their number.
    pub(super) async fn request_permit(&self) -> Option<SemaphorePermit<'_>> {
        let permits = self.request_permits.as_ref()?;
        match permits.try_acquire() {
            Ok(permit) => Some(permit),
            // This semaphore is never closed, so the result is always a permit.
            Err(_) => permits.acquire().await.ok(),
        }
    }
}

impl ReservedBytes {
    /// The bytes that are reserved for the frame in the `MemoryAccount`.
    pub(super) fn in_account(&self) -> usize {
        self.memory.as_ref().map_or(0, |it| it.reservation.bytes())
    }
}

impl Drop for ReservedBytes {
    fn drop(&mut self) {
        if let Some(budget) = &self.budget
            && let Some(left) = &budget.free_bytes
        {
            let before = left.fetch_add(self.bytes, Ordering::AcqRel);
            if before <= 0 {
                budget.bytes_returned.notify_waiters();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_last_reservation_may_exceed_the_budget_and_the_next_waits() {
        let budget = RequestBudget::new(
            100,
            1,
            MemoryLimits::within(1 << 30),
            MemoryAccount::new(1 << 30),
        );
        let small = budget.try_reserve(99).unwrap();
        let large = budget.try_reserve(5000).unwrap();
        assert!(budget.try_reserve(1).is_none());
        drop(small);
        assert!(budget.try_reserve(1).is_none());
        tokio::join!(biased; budget.wait_for_free_bytes(), async { drop(large) });
        assert_eq!(
            budget.free_bytes.as_ref().unwrap().load(Ordering::Acquire),
            100
        );
    }

    #[tokio::test]
    async fn without_a_limit_every_reservation_succeeds() {
        for none in [-1, 0] {
            let budget = RequestBudget::new(
                none,
                1,
                MemoryLimits::within(1 << 30),
                MemoryAccount::new(1 << 30),
            );
            let _first = budget.try_reserve(usize::MAX >> 1).unwrap();
            let _second = budget.try_reserve(usize::MAX >> 1).unwrap();
            budget.wait_for_free_bytes().await;
        }
    }
}
