//! The calls of the page. Each takes and returns a JSON object.
//!
//! - `cluster`: brokers, and partitions in trouble.
//! - `topics`: lists and describes topics.
//! - `topic_changes`: creates, changes, empties and deletes topics.
//! - `groups`: lists, describes and deletes groups.
//! - `resets`: plans and executes resets of offsets.
//! - `records`: reads records.
//! - `reader`: fetches their batches.
//! - `shown`: records as JSON.
//! - `produce`: writes a record.
//! - `schemas`: subjects, and the decoding of records.
//! - `activity`: connected clients and refused requests.

mod activity;
mod cluster;
mod groups;
mod produce;
mod reader;
mod records;
mod resets;
mod schemas;
mod shown;
mod topic_changes;
mod topics;

use futures_util::future::BoxFuture;

use crate::context::Context;
use crate::failure::Answer;
use crate::values::parse;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Changes,
}

pub(crate) struct Call {
    pub(crate) name: &'static str,
    pub(crate) effect: Effect,
    pub(crate) execute: for<'a> fn(&'a Context, &'a [u8]) -> BoxFuture<'a, Answer>,
}

macro_rules! calls {
    ($($name:literal $effect:ident $handler:path;)*) => {
        pub(crate) static CALLS: &[Call] = &[$(Call {
            name: $name,
            effect: Effect::$effect,
            execute: |ctx, body| Box::pin(async move { $handler(ctx, parse(body)?).await }),
        }),*];
    };
}

calls! {
    "cluster"           Reads   cluster::describe;
    "topics"            Reads   topics::list;
    "topic"             Reads   topics::describe;
    "topic-options"     Reads   topics::options;
    "set-topic-options" Changes topic_changes::set_options;
    "create-topic"      Changes topic_changes::create;
    "empty-topic"       Changes topic_changes::empty;
    "delete-topic"      Changes topic_changes::delete;
    "groups"            Reads   groups::list;
    "group"             Reads   groups::describe;
    "delete-group"      Changes groups::delete;
    "plan-reset"        Reads   resets::plan;
    "reset-offsets"     Changes resets::execute;
    "newest"            Reads   records::newest;
    "seek"              Reads   records::seek;
    "records"           Reads   records::read;
    "produce"           Changes produce::produce;
    "subjects"          Reads   schemas::subjects;
    "subject"           Reads   schemas::subject;
    "clients"           Reads   activity::clients;
    "refusals"          Reads   activity::refusals;
}
