//! Tiered storage (KIP-405): copies closed segments to an object store, deletes them from the disks,
//! and reads them back. A node without `remote.log.storage.url` creates nothing of this.
//!
//! The topic `__remote_log_metadata` lists the remote segments, so neither a start nor an election
//! asks the store. Seven rules keep every offset of a log readable, whichever node stops or freezes:
//!
//! 1. An upload needs no fence. It has a new id, and only synced records below the last stable offset.
//! 2. A local segment goes only when finished copies that agree with its leader epochs cover it.
//! 3. A remote segment goes only below a log start that all in-sync replicas have, and only after
//!    its leader has found itself in metadata that is newer than this decision.
//! 4. A copy of an unknown epoch stays until rule 3 applies, or its records have expired. An
//!    unfinished copy is given up by a record that has no effect if the copy has finished first.
//! 5. The objects of a topic go only if the metadata has passed an offset at which the topic existed.
//! 6. A store has one owner, which is checked before uploads and deletions. A cluster whose list lacks
//!    the last mark of the store only reads.
//! 7. A cluster that may be a copy deletes nothing while its original may return.
//!
//! The store:
//! - `store`: a directory or an S3 bucket.
//! - `objects`: the objects of a segment, with a deadline for each request.
//! - `indexes`: the object that a reader of a segment needs first.
//! - `trial`: tries all requests that a store must support.
//! - `owner`: the object that names the cluster.
//! - `places`: where the brokers of that cluster run, and what follows from a move.
//!
//! What is in it:
//! - `list`: the topic with the remote segments.
//! - `cover`: which segment has each offset of a log.
//! - `comparison`: finds the differences between the list and the store.
//! - `reach`: finds the records that no consumer can read.
//! - `plan`: decides what is copied and deleted.
//!
//! The work of a broker:
//! - `storage`: the state that all of it shares.
//! - `ownership`: checks the owner, and renews its mark.
//! - `renewal`: decides when it does so.
//! - `twin`: finds the running original of a copied cluster.
//! - `rounds`: starts the next four at intervals.
//! - `upload`: the leader copies segments.
//! - `local_retention`: each replica deletes the copied ones.
//! - `expiry`: the leader applies the retention of the whole log.
//! - `removal`: the leaders of the list delete objects.
//! - `verification`: checks a copy before a replica relies on it.
//! - `proof`: finds out that the metadata of this node is current.
//! - `reads`: downloads records for consumers.
//! - `cache`: keeps them on the disk.
//! - `portion`: divides chunks when there are many readers.
//! - `resume`: lets a new replica skip the remote part.
//! - `continuation`: lets a leader that lacks remote records continue behind them.
//! - `backup`: what the backup needs, and the segments that stay for it.
//! - `limits`: bounds the rates and the number of jobs.
//! - `stats`: counts for the metrics.
//! - `fault`: why a job has failed.

mod backup;
mod cache;
pub mod comparison;
mod continuation;
mod cover;
mod expiry;
pub mod fault;
mod indexes;
mod limits;
pub mod list;
mod local_retention;
pub mod objects;
pub mod owner;
mod parts;
mod plan;
mod portion;
mod proof;
pub mod reach;
mod reads;
mod removal;
mod resume;
mod rounds;
pub mod stats;
mod storage;
pub mod store;
pub mod trial;
mod upload;
mod verification;

#[cfg(test)]
mod cover_test;
#[cfg(test)]
mod plan_test;
#[cfg(test)]
mod testkit;

pub use self::storage::{BrokerLinks, TieredStorage};
