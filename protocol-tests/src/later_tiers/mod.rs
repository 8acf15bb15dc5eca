//! The parts of the harness that the first tier does not need, and so does not compile. The root of
//! the crate exports them. Their own tests are in the second tier.

pub mod applications;
pub mod azurite;
pub mod browser;
pub mod callgrind;
pub mod checked_load;
pub mod containers;
pub mod first_message;
pub mod group_scale;
pub mod health;
pub mod kubernetes;
pub mod load;
pub mod long_link;
pub mod machines;
pub mod memory_limit;
pub mod minio;
pub mod mirror_maker;
pub mod network;
pub mod older_kafka;
pub mod postgres;
pub mod prometheus;
pub mod recording_proxy;
pub mod shop;
pub mod slow_disk;
pub mod swollen;
pub mod text;
pub mod tool_steps;
