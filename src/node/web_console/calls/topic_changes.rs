//! Creates, changes, empties and deletes topics. A deletion names what the user has seen, and affects
//! nothing that was created or written since.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use crate::context::{Context, describe_topic};
use crate::failure::{Answer, Failure};
use crate::values::Exact;
use barnabas_admin::configs::{ConfigChange, Resource};
use barnabas_admin::topics::{NewPartitions, NewTopic, OverQuota};
use barnabas_admin::{Admin, Attempts, Mode, Outcome, Results};
use barnabas_base::Uuid;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Creation {
    name: String,
    partitions: Option<i32>,
    replicas: Option<i16>,
    #[serde(default)]
    options: BTreeMap<String, String>,
}

pub(super) async fn create(ctx: &Context, creation: Creation) -> Answer {
    let topics = [NewTopic {
        name: creation.name,
        partitions: creation.partitions,
        replicas: creation.replicas,
        assignment: Vec::new(),
        options: Vec::from_iter(creation.options),
    }];
    let mut admin = ctx.writer(Attempts::Single).await?;
    done(
        admin
            .create_topics(&topics, Mode::Execute, OverQuota::Refuse)
            .await?,
    )
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewOptions {
    name: String,
    /// Null returns an option to its default.
    values: BTreeMap<String, Option<String>>,
}

pub(super) async fn set_options(ctx: &Context, new: NewOptions) -> Answer {
    let changes = [ConfigChange {
        resource: Resource::topic(&new.name),
        values: Vec::from_iter(new.values),
    }];
    let mut admin = ctx.writer(Attempts::Single).await?;
    done(admin.alter_configs(&changes, Mode::Execute).await?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Emptying {
    name: String,
    id: String,
    ends: Vec<End>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct End {
    index: i32,
    end: Exact,
}

/// Deletes the records below the `ends` that the user has seen.
pub(super) async fn empty(ctx: &Context, Emptying { name, id, ends }: Emptying) -> Answer {
    // For DeleteRecords, -1 stands for all records.
    if ends.is_empty() || ends.iter().any(|it| it.end.0 < 0) {
        return Err(Failure::invalid("The end of each partition must be known."));
    }
    // DeleteRecords has only names, so a later attempt could meet a new topic.
    let mut admin = ctx.writer(Attempts::Single).await?;
    check_id(&mut admin, &name, &id).await?;
    let mut offsets = BTreeMap::new();
    for it in ends {
        offsets.insert((name.clone(), it.index), it.end.0);
    }
    done_in_all(admin.delete_records(&offsets).await?)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Deletion {
    name: String,
    id: String,
}

pub(super) async fn delete(ctx: &Context, Deletion { name, id }: Deletion) -> Answer {
    let mut admin = ctx.writer(Attempts::Single).await?;
    let id = check_id(&mut admin, &name, &id).await?;
    admin.delete_topic_by_id(id.into()).await?;
    Ok(json!({}))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Growth {
    name: String,
    id: String,
    total: i32,
}

pub(super) async fn grow(ctx: &Context, Growth { name, id, total }: Growth) -> Answer {
    let mut admin = ctx.writer(Attempts::Single).await?;
    check_id(&mut admin, &name, &id).await?;
    let topics = [NewPartitions {
        topic: name,
        total,
        assignment: None,
    }];
    done(
        admin
            .create_partitions(&topics, Mode::Execute, OverQuota::Refuse)
            .await?,
    )
}

/// Returns the id of the topic `name`. Fails if it is not the one that the page has `shown`, which
/// means that the topic was deleted and created again.
async fn check_id(admin: &mut Admin, name: &str, shown: &str) -> Result<Uuid, Failure> {
    let id = Uuid::from(describe_topic(admin, name).await?.id);
    if id.to_string() == shown {
        Ok(id)
    } else {
        Err(Failure::changed("The topic was created anew"))
    }
}

/// An empty answer if all outcomes are successes, and otherwise the first refusal.
pub(super) fn done(outcomes: Vec<Outcome>) -> Answer {
    outcomes.into_iter().collect::<Outcome>()?;
    Ok(json!({}))
}

/// A change of partitions can succeed in part, which the message then says.
pub(super) fn done_in_all<T>(results: Results<T>) -> Answer {
    let all = results.len();
    let changed = results.values().filter(|it| it.is_ok()).count();
    let Some(((topic, index), Err(refusal))) = results.into_iter().find(|it| it.1.is_err()) else {
        return Ok(json!({}));
    };
    let mut failure = Failure::from(refusal);
    let reason = failure.message.trim_end_matches('.');
    failure.message =
        format!("{changed} of {all} partitions were changed. {topic}-{index}: {reason}.");
    Err(failure)
}
