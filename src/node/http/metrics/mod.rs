//! Metrics for Prometheus. The parts of the node own their counters, and a scrape reads them; nothing
//! runs in between.
//!
//! - `table`: the declarations of all metrics.
//! - `markdown`: the page of the manual that lists them.
//! - `scraper`: performs a scrape.
//! - `exposition`: writes its text.
//! - `caps`: the limits on series.
//! - `busiest`: chooses what stays within them.
//! - `recent`: earlier readings, for rates.
//!
//! The values, by subject:
//! - `requests`: requests, clients and listeners.
//! - `memory`: the memory of requests and of stored state.
//! - `clients`: what clients have pushed.
//! - `replicas`: topics and partitions.
//! - `groups`: groups.
//! - `lag`: how far they are behind.
//! - `losses`: the records that were deleted before they read them.
//! - `uncommitted`: the partitions in which they have no offset.
//! - `share_state`: the share coordinator and dead letters.
//! - `share_partitions`: share sessions, and the records in flight.
//! - `share_groups`: the offsets of share groups.
//! - `storage`: directories and compaction.
//! - `mirror`: mirrored topics and their groups.
//! - `registry`: the schema registry.
//! - `tiered`: the remote segments, and the traffic with their store.
//! - `quorum`: the quorum and the controller.
//! - `features`: the levels of features.
//! - `process`: the program and its process.
//!
//! The path of a scrape:
//!
//! 1. `http/routes.rs` takes the request.
//! 2. `http/metrics/scraper.rs` asks the coordinators for their groups.
//! 3. `coordinator/lag.rs` asks the leaders for high watermarks and timestamps.
//! 4. A thread that ends with the scrape reads all other counters.

mod busiest;
mod caps;
mod clients;
mod exposition;
mod features;
mod groups;
mod lag;
mod losses;
mod markdown;
mod memory;
mod mirror;
mod process;
mod quorum;
mod recent;
mod registry;
mod replicas;
mod requests;
mod scraper;
mod share_groups;
mod share_partitions;
mod share_state;
mod storage;
mod table;
mod tiered;
mod uncommitted;

pub use self::markdown::metrics_as_markdown;
pub(super) use self::scraper::Scraper;
