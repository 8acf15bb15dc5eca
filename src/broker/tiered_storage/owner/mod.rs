//! The owner of a store.

mod checks;
mod clusters;
mod original;
mod record;
mod renewal;

pub(crate) use self::checks::Ownership;
pub use self::clusters::{OtherCluster, Place, Places, Sharing, Wait};
pub use self::record::{BEHIND, MARK_PARTITION, Mark, OWNER_KEY, Owner, Usage, mark_record};
pub(crate) use self::record::{id_of_bucket, is_ahead_of, parse_mark};
