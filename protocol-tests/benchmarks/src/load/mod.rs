//! The loads that only benchmarks use, beside those of [`protocol_tests::load`].
//!
//! `partitions` writes to many partitions in each request, `sessions` reads several, `idle` keeps
//! connections open, and `control` is a minimal broker for comparison.

pub mod control;
pub mod idle;
pub mod partitions;
pub mod sessions;
