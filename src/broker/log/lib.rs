//! The log on disk, in Kafka's own file format: a partition is a directory of segments, and a
//! segment is a file of record batches with indexes. Everything here is synchronous.
//!
//! The log of one partition:
//!
//! - [`log`]: appends to the log
//! - [`pipelined_batches`]: appends several batches with one write
//! - [`copied_batches`]: appends the batches of another log
//! - [`abort_markers`]: ends the transactions that are open in such a copy
//! - [`read`]: reads it without locking it
//! - [`large_batches`]: limits the memory of reads that decompress
//! - [`batch_list`]: lists the batches at an offset
//! - [`record_time`]: finds the timestamp at an offset
//! - [`marker_search`]: finds the marker of a transaction
//! - [`record_count`]: counts the records that consumers get
//! - [`validator`]: checks a batch before a leader appends it
//! - [`rejection`]: why a batch is not appended
//! - [`refusal`]: the answer to the producer of such a batch
//! - [`prepare`]: stores directory and topic id before a batch
//! - [`epoch_file`]: stores the leader epochs
//! - [`roll`]: starts a new segment
//! - [`flush`]: makes appended batches durable
//! - [`salvage`]: finds and keeps the records that a rebuild of the quorum loses
//! - [`truncate`]: removes the newest batches
//! - [`retention`]: removes the oldest segments
//! - [`retention_forecast`]: predicts when it removes a record
//! - [`remote_part`]: keeps its start when the oldest segments move to remote storage
//! - [`mark`]: the file with the two starts of such a log
//! - [`lost_tail`]: the file that says that such a log may lack uploaded records
//! - [`closed_segment`]: describes a segment for its copy there
//! - [`excerpt`]: batches that have come back from there
//! - [`record_ages`]: the age that jumps of the clock add to records
//! - [`config`]: its options
//! - [`leader_epochs`]: the first offset of each leader epoch
//! - [`producers`]: the sequences and open transactions of its producers
//! - [`active_segment`]: the state of the segment that is appended to
//! - [`flush_state`]: what is not durable yet
//! - [`resume_points`]: positions from which a recovery can start
//! - [`segment`]: one file of batches with its indexes
//! - [`index`]: the indexes of offsets, times and aborted transactions
//! - [`recovery`]: opens a log, after an orderly stop or a crash
//! - [`contiguous`]: the segments between which a gap proves a power loss
//! - [`rebuild_producers`]: restores the state of producers from snapshots and batches
//! - [`clean`]: compaction, which keeps the newest record of each key
//!
//! Around it:
//!
//! - [`dirs`]: the log directories of a node
//! - [`layout`]: the names of files and directories
//! - [`checkpoint`]: small files of offsets
//! - [`file_cache`]: limits the number of open files
//! - [`fault`]: errors of the disk, and corrupt files

mod abort_markers;
mod active_segment;
pub mod batch_list;
mod checkpoint;
pub mod clean;
pub mod closed_segment;
pub mod config;
mod contiguous;
pub mod copied_batches;
pub mod dirs;
mod epoch_file;
pub mod excerpt;
pub mod fault;
pub mod file_cache;
pub mod flush;
pub mod flush_state;
pub mod index;
mod large_batches;
pub mod layout;
pub mod leader_epochs;
pub mod log;
mod lost_tail;
pub mod mark;
pub mod marker_search;
mod pipelined_batches;
mod prepare;
pub mod producers;
pub mod read;
mod rebuild_producers;
pub mod record_ages;
mod record_count;
mod record_time;
pub mod recovery;
pub mod refusal;
pub mod rejection;
pub mod remote_part;
mod resume_points;
pub mod retention;
pub mod retention_forecast;
mod roll;
pub mod salvage;
mod segment;
mod truncate;
pub mod validator;

#[cfg(test)]
mod deleted_files_test;
#[cfg(test)]
mod epoch_file_test;
#[cfg(test)]
mod fuzz_targets_test;
#[cfg(test)]
mod log_test;
#[cfg(test)]
mod lost_tail_test;
#[cfg(test)]
mod remote_part_test;
#[cfg(test)]
mod roll_test;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
