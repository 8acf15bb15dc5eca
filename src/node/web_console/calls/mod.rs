//! The calls of the page. Each takes and returns a JSON object.
//!
//! - `cluster`: brokers, and partitions in trouble.
//! - `quorum`: the controllers.
//! - `topics`: lists and describes topics.
//! - `topic_changes`: creates, changes, empties and deletes topics.
//! - `groups`: lists, describes and deletes groups.
//! - `resets`: plans and executes resets of offsets.
//! - `records`: reads records.
//! - `paging`: the next matches of a search, in either direction.
//! - `reader`: fetches their batches.
//! - `shown`: records as JSON.
//! - `analysis`: the heaviest keys and the batches of topics.
//! - `produce`: writes a record.
//! - `schemas`: subjects, and the schemas of records.
//! - `registration`: checks and registers a schema.
//! - `subject_changes`: changes the compatibility level of a subject, and deletes one.
//! - `mirror`: mirrored topics and their groups.
//! - `access`: ACLs and users; `rights`: what a user may do; `acl_hosts`: from where.
//! - `broker_options`: the options of brokers.
//! - `activity`: connected clients and refused requests.

mod access;
mod acl_hosts;
mod activity;
mod analysis;
mod broker_options;
mod cluster;
mod groups;
mod mirror;
mod paging;
mod produce;
mod quorum;
mod reader;
mod records;
mod registration;
mod resets;
mod rights;
mod schemas;
mod shown;
mod subject_changes;
mod topic_changes;
mod topics;

use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::context::Context;
use crate::failure::Failure;
use crate::values::parse;

/// Whether a call changes the cluster. A read-only console refuses those that do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Changes,
}

/// The execution of a call, which returns the text of its answer.
pub(crate) type JsonFuture<'a> = BoxFuture<'a, Result<String, Failure>>;

/// One endpoint of the page, `POST /api/NAME`.
pub(crate) struct Call {
    pub(crate) name: &'static str,
    pub(crate) effect: Effect,
    /// The permissions that the call needs. They are added to an authorization error, since Kafka's
    /// messages do not name them.
    pub(crate) needs: &'static str,
    pub(crate) execute: for<'a> fn(&'a Context, &'a [u8]) -> JsonFuture<'a>,
    /// The answer of a controller that reaches no broker, given the reason.
    pub(crate) without_brokers: Option<fn(&Context, String) -> Value>,
}

/// Generates `CALLS`. Each row has the name of a call, its `Effect`, its handler, the permissions
/// that it needs, and optionally the function for `Call::without_brokers`.
macro_rules! calls {
    ($($name:literal $effect:ident $handler:path, $needs:literal $(, $fallback:path)?;)*) => {
        pub(crate) static CALLS: &[Call] = &[$(Call {
            name: $name,
            effect: Effect::$effect,
            needs: $needs,
            execute: |ctx, body| Box::pin(async move { Ok($handler(ctx, parse(body)?).await?.to_string()) }),
            without_brokers: calls!(@option $($fallback)?),
        }),*];
    };
    (@option) => { None };
    (@option $fallback:path) => { Some($fallback) };
}

calls! {
    "cluster"           Reads   cluster::describe,          "", cluster::describe_from_metadata;
    "topics"            Reads   topics::list,               "";
    "topic"             Reads   topics::describe,           "Describe on the topic";
    "topic-options"     Reads   topics::options,            "DescribeConfigs on the topic";
    "set-topic-options" Changes topic_changes::set_options, "AlterConfigs on the topic";
    "create-topic"      Changes topic_changes::create,      "Create on the topic or the cluster";
    "empty-topic"       Changes topic_changes::empty,       "Delete on the topic";
    "delete-topic"      Changes topic_changes::delete,      "Delete on the topic";
    "groups"            Reads   groups::list,               "";
    "group"             Reads   groups::describe,           "Describe on the group";
    "delete-group"      Changes groups::delete,             "Delete on the group";
    "plan-reset"        Reads   resets::plan,               "Describe on the group and its topics";
    "reset-offsets"     Changes resets::execute,            "Read on the group and its topics";
    "newest"            Reads   records::newest,            "Read on the topic";
    "seek"              Reads   records::seek,              "Read on the topic";
    "records"           Reads   records::read,              "Read on the topic";
    "analyze-topic"     Reads   analysis::topic,            "Read on the topic";
    "analyze-topics"    Reads   analysis::active_topics,    "";
    "produce"           Changes produce::produce,           "Write on the topic";
    "subjects"          Reads   schemas::subjects,          "";
    "subject"           Reads   schemas::subject,           "";
    "producer-schema"   Reads   schemas::for_producer,      "";
    "schema-sample"     Reads   schemas::sample,            "";
    "check-schema"      Reads   registration::check,        "";
    "register-schema"   Changes registration::register,     "";
    "set-compatibility" Changes subject_changes::set_level, "";
    "delete-subject"    Changes subject_changes::delete,    "";
    "mirror"            Reads   mirror::describe,           "";
    "access"            Reads   access::list,               "Describe on the cluster";
    "create-acls"       Changes access::create_acls,        "Alter on the cluster";
    "delete-acl"        Changes access::delete_acl,         "Alter on the cluster";
    "set-password"      Changes access::set_password,       "Alter on the cluster";
    "delete-user"       Changes access::delete_user,        "Alter on the cluster";
    "rights"            Reads   rights::own,                "";
    "user-rights"       Reads   rights::of_user,            "Describe on the cluster";
    "add-partitions"    Changes topic_changes::grow,        "Alter on the topic";
    "broker-options"    Reads   broker_options::describe,   "DescribeConfigs on the cluster";
    "set-broker-options" Changes broker_options::set,        "AlterConfigs on the cluster";
    "clients"           Reads   activity::clients,          "";
    "refusals"          Reads   activity::refusals,         "";
}
