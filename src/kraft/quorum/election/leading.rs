//! The heartbeats of a leader, and when it resigns.
//!
//! Appends and votes travel on connections that the leader opens, so it can lead even if no node
//! can connect to it. Brokers must connect to it, however. So it also resigns if a majority of the
//! voters cannot reach it, as Kafka's leader does when no voter fetches.

use std::time::{Duration, Instant};

use super::action::{ElectionAction, ResignationCause};
use super::facts::OtherVoter;

/// The number of heartbeats within the time after which a follower gives up its leader.
pub(super) const HEARTBEATS_PER_TIMEOUT: u32 = 4;

/// One leadership of this voter.
#[derive(Debug)]
pub(super) struct LeaderTimers {
    pub(super) epoch: i32,
    pub(super) heartbeat_due: Instant,
    began: Instant,
    fetch_timeout: Duration,
}

impl LeaderTimers {
    pub(super) fn start(epoch: i32, fetch_timeout: Duration, now: Instant) -> Self {
        Self {
            epoch,
            heartbeat_due: now + fetch_timeout / HEARTBEATS_PER_TIMEOUT,
            began: now,
            fetch_timeout,
        }
    }

    /// Returns the heartbeats if they are due, or the resignation that replaces them.
    pub(super) fn advance(
        &mut self,
        others: &[OtherVoter],
        now: Instant,
    ) -> Option<ElectionAction> {
        if now < self.heartbeat_due {
            return None;
        }
        self.heartbeat_due = now + self.fetch_timeout / HEARTBEATS_PER_TIMEOUT;
        Some(match self.cause_to_resign(others, now) {
            Some(cause) => ElectionAction::Resign {
                epoch: self.epoch,
                cause,
            },
            None => ElectionAction::SendHeartbeats,
        })
    }

    /// Why this leader must resign: for one and a half fetch timeouts, no majority has responded,
    /// or a majority has been unable to connect to it.
    fn cause_to_resign(&self, others: &[OtherVoter], now: Instant) -> Option<ResignationCause> {
        let patience = self.fetch_timeout * 3 / 2;
        // Silence counts only from the start of this leadership, because this voter may have sent
        // no requests before.
        let is_long_ago = |time: Instant| now >= time.max(self.began) + patience;
        let responds = |it: &&OtherVoter| !is_long_ago(it.last_response.unwrap_or(self.began));
        let is_shut_out = |it: &&OtherVoter| it.cannot_reach_us_since.is_some_and(is_long_ago);
        // This many other voters are a majority together with the leader.
        let needed = others.len().div_ceil(2);
        if others.iter().filter(responds).count() < needed {
            Some(ResignationCause::NoMajorityResponds)
        } else if others.iter().filter(is_shut_out).count() > needed {
            Some(ResignationCause::MajorityCannotConnect)
        } else {
            None
        }
    }
}
