//! Brings a cluster or a topic back from a cut.
//!
//! - `reading`: checks and downloads the records of a cut.
//! - `plan`: decides the metadata of the restored cluster.
//! - `founding`: prepares its first node, and hands it the store.
//! - `loading`: fills the replicas of a broker before it may lead them.
//! - `topic`: appends saved batches to a new topic of a running cluster.
//! - `groups`: reads the offsets that groups had for that topic.

mod founding;
pub mod groups;
mod loading;
mod plan;
mod reading;
pub mod topic;

pub use self::founding::{Founding, UNFINISHED_FILE, check_directories};
pub use self::loading::{claim_disks, load_at_start};
pub use self::plan::Layout;
pub use self::reading::{Batches, Progress, Selection};
