//! The HTTP endpoint of a node.
//!
//! - `metrics`: metrics for Prometheus.

pub(crate) mod metrics;
