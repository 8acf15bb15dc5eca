//! Measurements of the storage engine under load, started by hand with `scripts/storage`. Each
//! takes minutes and prints ratios to the same machine without the load, or CPU time per GiB.

pub mod cold;
pub mod compaction;
pub mod durability;
mod machine;
pub mod recovery;
pub mod start;

const GIB: u64 = 1 << 30;

fn gib(bytes: u64) -> f64 {
    bytes as f64 / GIB as f64
}
