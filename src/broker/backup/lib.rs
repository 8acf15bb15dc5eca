//! A continuous backup of the whole cluster in the store of tiered storage, and the restore from
//! it. A node without `backup.enable` runs nothing of this.
//!
//! A *cut* is a consistent snapshot of the cluster: its metadata, the start and end offset of each
//! log, and the names of the objects that contain the record batches. In each *round*, every broker
//! writes the new batches of all partitions that it leads into one *pack*, so the number of
//! requests grows with the bytes and not with the partitions. The cut is written last, after all
//! packs that it names. `docs/internals/backup-cut.md` explains why a cut is consistent.
//!
//! - `cut`: what a cut contains.
//! - `difference`: stores a large cut as what has changed.
//! - `catalog`: the names of objects, and which of them may be deleted.
//! - `key`: encrypts and authenticates each object.
//! - `archive`: reads and writes the objects.
//! - `saving`: the work of a running cluster.
//! - `restoring`: brings a cluster or a topic back.
//! - `fault`: why either has failed.

mod archive;
pub mod catalog;
pub mod cut;
mod difference;
mod fault;
#[cfg(test)]
mod fuzz_targets_test;
mod key;
pub mod restoring;
mod saving;
#[cfg(test)]
mod testkit;

pub use self::archive::Archive;
pub use self::fault::Fault;
pub use self::key::Key;
pub use self::saving::Backup;
