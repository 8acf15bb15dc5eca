//! Brings a cluster or a topic back from a cut.
//!
//! - `reading`: selects logs of a cut, and checks their objects.
//! - `download`: reads their batches, and leaves out lost objects on request.
//! - `segments`: reads their remote segments.
//! - `patience`: waits for a store that fails.
//! - `plan`: decides the metadata of the restored cluster.
//! - `job`: records a restore in the store before it begins.
//! - `founding`: prepares the nodes of that cluster, and hands it the store.
//! - `directories`: marks their data directories until they are complete.
//! - `loading`: fills the replicas of a broker before it may lead them.
//! - `markers`: ends their open transactions.
//! - `checkpoint`: lets that continue after a kill.
//! - `segment_list`: builds the list of remote segments.
//! - `topic`: appends saved batches to a new topic of a running cluster.
//! - `groups`: reads the offsets that groups had for that topic.

mod checkpoint;
mod directories;
mod download;
mod founding;
pub mod groups;
#[cfg(test)]
mod groups_test;
pub(crate) mod job;
mod loading;
mod markers;
mod patience;
mod plan;
mod reading;
#[cfg(test)]
mod reading_test;
mod segment_list;
mod segments;
pub mod topic;

pub use self::directories::{UNFINISHED_FILE, check_directories, unfinished_job};
pub use self::download::{Damage, Download, LostRange, Part, Piece, Tolerance};
pub use self::founding::{Founding, Order};
pub use self::job::Job;
pub use self::loading::{LoadSource, check_late_start, claim_disks, load_at_start};
pub use self::patience::Patience;
pub use self::plan::Layout;
pub use self::reading::{Batches, Progress, Selection};
