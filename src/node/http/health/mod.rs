//! The health checks. Each runs only when it is requested; docs/monitor/health.md has their meaning.
//!
//! - `answer`: the questions, and the form of their answers.
//! - `readiness`: whether this node can do its job.
//! - `catch_up`: whether its replicas have caught up since its start.
//! - `can_stop`: whether this node can be stopped now.
//! - `can_shrink`: whether the brokers with the highest ids can be removed.
//! - `voters`: which voters of the quorum are up to date right now.
//! - `partitions`: what the loss of a broker does to its partitions.

mod answer;
mod can_shrink;
mod can_stop;
mod catch_up;
mod partitions;
mod readiness;
mod voters;

pub use self::answer::{ACCEPT_UNAVOIDABLE, Answer, FROM_ID, HAS_REPLICAS, Question};
pub(super) use self::can_shrink::can_shrink;
pub(super) use self::can_stop::StopCheck;
pub use self::readiness::FREE_BYTES_MIN;
pub(super) use self::readiness::ReadinessCheck;
