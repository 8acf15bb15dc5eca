//! The benchmark, which compares brokers (`contestant`): in each round (`rounds`) every contestant
//! takes one sample of each measurement (`cells`).
//!
//! The result is the ratio between two contestants within a round, which hardly depends on other
//! load on the machine. Rounds with too much other load are stored but not counted.

pub mod cells;
pub mod chart;
pub mod contestant;
pub mod machine;
pub mod packet_delay;
pub mod report;
pub mod rounds;
pub mod slow_disk;
pub mod statistics;
pub mod summary;
pub mod warm_up;
