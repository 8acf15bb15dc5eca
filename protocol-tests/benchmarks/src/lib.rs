//! The benchmarks, which `scripts/bench`, `scripts/storage`, `scripts/first-message` and
//! `scripts/group-scale` build and run. They start brokers with the harness of the protocol tests.

pub mod bench;
pub mod load;
pub mod storage;
