//! The Kafka protocol: frames, headers, requests, responses, record batches and error codes.
//!
//! - `frame`: the frames of requests and responses.
//! - `header`: their headers.
//! - `layout`: checks requests before they are decoded.
//! - `request`: checks and decodes small requests.
//! - `response`: encodes responses.
//! - `text`: decodes strings that are not valid UTF-8.
//! - `chunk`: the parts of a response, in memory or in a file.
//! - `fetch`: Fetch responses that send records directly from log files.
//! - `share_fetch_frame`: ShareFetch responses that do the same.
//! - `produce`: Produce responses.
//! - `refused_batches`: keeps the batches of a producer in order after a refusal.
//! - `simple_produce`: Produce requests with one batch, read in place.
//! - `simple_fetch`: Fetch requests for one partition, read in place, and their responses.
//! - `simple_fields`: the reader of such requests.
//! - `follower_fetch`: the Fetch requests that followers send.
//! - `alter_partition`: the AlterPartition requests that leaders send.
//! - `records`: record batches and their records.
//! - `codec`: encodes and decodes the messages that the `kafka_protocol` crate does not have.
//! - `messages`: the requests and responses for which the types of that crate do not suffice.
//! - `inspect`: the fields of messages, for printing.
//! - `error`: error codes and refusals.
//! - `subscription`: subscriptions and assignments of consumer groups.
//! - `otlp`: the metrics that clients push.
//! - `private_apis`: the APIs that only the nodes of Barnabas use.
//! - `mirror`: the messages of `barnabas mirror`.
//! - `tags`: fields added to Kafka's messages.
//! - `sync_proof`: the field that shows which logs have lost nothing in a crash.
//! - `process_check`: the field that shows whether a connection leads straight to a process.
//! - `unread`: the fields about records that are deleted before a group has read them.

pub mod alter_partition;
pub mod chunk;
pub mod codec;
pub mod error;
pub mod fetch;
pub mod follower_fetch;
pub mod frame;
#[cfg(test)]
mod fuzz_targets_test;
pub mod header;
pub mod inspect;
pub mod layout;
pub mod messages;
pub mod mirror;
pub mod otlp;
pub mod private_apis;
pub mod process_check;
pub mod produce;
pub mod records;
pub mod refused_batches;
pub mod request;
pub mod response;
pub mod share_fetch_frame;
pub mod simple_fetch;
pub mod simple_fields;
pub mod simple_produce;
pub mod subscription;
pub mod sync_proof;
pub mod tags;
pub mod text;
pub mod unread;
