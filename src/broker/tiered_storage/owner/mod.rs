//! The owner of a store.

mod checks;
mod clusters;
mod original;
mod record;
mod renewal;

pub(crate) use self::checks::Ownership;
pub use self::clusters::{Clusters, Fingerprint, OtherCluster, Sharing, Wait};
pub use self::record::{
    BEHIND, FencingToken, OWNER_KEY, Owner, TOKEN_PARTITION, Usage, token_record,
};
pub(crate) use self::record::{id_of_bucket, is_ahead_of, parse_token};
