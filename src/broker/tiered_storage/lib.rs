//! Tiered storage (KIP-405): copies closed segments to an object store, deletes them from the
//! disks, and reads them back. A node without `remote.log.storage.url` creates nothing of this.
//!
//! The topic `__remote_log_metadata` lists the remote segments, so neither a start nor an election
//! has to ask the store. Names in this crate call that topic the segment list, or `list`.
//!
//! These rules keep every offset of a log readable, whichever node stops or freezes:
//!
//! - An upload needs no fencing, so a former leader may finish one. Its objects have new keys, and
//!   it has only synced records below the last stable offset (`upload`).
//! - A replica deletes a local segment only when finished copies cover it, and their leader epochs
//!   agree with its own (`local_retention`).
//! - A remote segment is deleted only below a log start offset that all in-sync replicas have.
//!   After that decision, the leader confirms with current metadata that it still leads (`expiry`).
//! - A copy whose leader epochs the log does not have is *hidden*. It stays until the log start
//!   offset passes it, or its records have expired (`expiry`).
//! - An unfinished copy is given up by a record that has no effect if the copy has finished first
//!   (`list::state`).
//! - The objects of a deleted topic are deleted only if the metadata has passed an offset at which
//!   the topic existed (`removal`).
//! - A store has one owner, which is checked before uploads and deletions. A cluster that may be a
//!   copy deletes nothing while its original may return (`owner`).
//!
//! The store:
//! - `store`: a directory, an S3 bucket or an Azure container.
//! - `objects`: the objects of a segment, with a deadline for each request.
//! - `indexes`: the object that a reader of a segment needs first.
//! - `trial`: tries all requests that a store must support.
//! - `owner`: decides whether this broker may upload and delete.
//!
//! What is in it:
//! - `list`: reads and writes `__remote_log_metadata`.
//! - `cover`: which remote segment has each offset of a log.
//! - `comparison`: finds the differences between `__remote_log_metadata` and the store.
//! - `reach`: finds the records that no consumer can read.
//! - `plan`: decides what is copied and deleted.
//!
//! The work of a broker:
//! - `storage`: the state that all of it shares.
//! - `rounds`: starts the next four at intervals.
//! - `upload`: the leader copies segments.
//! - `local_retention`: each replica deletes the copied ones.
//! - `expiry`: the leader applies the retention of the whole log.
//! - `removal`: the leaders of `__remote_log_metadata` delete objects.
//! - `parts`: reuses the buffers of uploads.
//! - `verification`: checks a copy before a replica relies on it.
//! - `proof`: finds out that the metadata of this node is current.
//! - `reads`: downloads records for consumers.
//! - `cache`: keeps them on the disk.
//! - `portion`: divides chunks when there are many readers.
//! - `resume`: lets a new replica skip the remote part.
//! - `continuation`: lets a leader that lacks remote records continue after them.
//! - `unlisted`: finds such records in the store if the list has lost them.
//! - `reversal`: lets a leader give up the remote records beyond the fork of a mirror.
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
mod reversal;
mod rounds;
pub mod stats;
mod storage;
pub mod store;
pub mod trial;
mod unlisted;
mod upload;
mod verification;

#[cfg(test)]
mod cover_test;
#[cfg(test)]
mod fuzz_targets_test;
#[cfg(test)]
mod plan_test;
#[cfg(test)]
mod testkit;

pub use self::storage::{BrokerLinks, TieredStorage};
