//! Writes one record.

use serde::Deserialize;
use serde_json::json;

use super::schemas::{find_registry, get_schema};
use crate::context::{Context, describe_topic};
use crate::failure::{Answer, Failure};
use crate::values::{Base64, Exact, Type};
use barnabas_admin::Attempts;
use barnabas_base::murmur2::murmur2;
use barnabas_client::Target;
use barnabas_os::{clock, random};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_record_text::encoder::{Encoder, SchemaChoice};
use barnabas_record_text::schemas::Side;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct NewRecord {
    topic: String,
    /// If this is `None`, the key selects the partition as in Java's producer.
    partition: Option<i32>,
    key: Option<Base64>,
    value: Option<Base64>,
    /// How to encode the key, and below the value. With `None`, the bytes are written as they are.
    key_as: Option<Encoding>,
    value_as: Option<Encoding>,
    #[serde(default)]
    headers: Vec<Header>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    name: String,
    value: Option<Base64>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a type, a subject, or the id of a schema"
)]
enum Encoding {
    Scalar(Type),
    Subject {
        subject: String,
        message: Option<String>,
    },
    Id {
        id: i32,
        message: Option<String>,
    },
}

async fn encoder(ctx: &Context, encoding: Encoding) -> Result<Encoder, Failure> {
    let (choice, message) = match encoding {
        Encoding::Scalar(Type(scalar)) => return Ok(Encoder::Scalar(scalar)),
        Encoding::Subject { subject, message } => (SchemaChoice::Subject(subject), message),
        Encoding::Id { id, message } => (SchemaChoice::Id(id), message),
    };
    let registry = find_registry(ctx).await?;
    let found = Encoder::load(&choice, message, &|it| get_schema(ctx, registry, it)).await;
    found
        .map_err(Failure::invalid)?
        .ok_or_else(|| Failure::invalid(format_args!("The registry has no {choice}.")))
}

/// Replaces the typed key and value of `record` by their encodings, where one is chosen.
async fn encode(ctx: &Context, record: &mut NewRecord) -> Result<(), Failure> {
    for (side, data, encoding) in [
        (Side::Key, &mut record.key, record.key_as.take()),
        (Side::Value, &mut record.value, record.value_as.take()),
    ] {
        if let (Some(Base64(data)), Some(encoding)) = (data, encoding) {
            let encoded = encoder(ctx, encoding).await?.encode(data);
            *data = encoded
                .map_err(|why| Failure::invalid(format_args!("The {} {why}.", side.name())))?;
            // Readers prefer a header that names a schema to the id in the data, so it must go.
            record.headers.retain(|it| it.name != side.header());
        }
    }
    Ok(())
}

fn bytes(data: &Option<Base64>) -> Option<&[u8]> {
    data.as_ref().map(|it| &it.0[..])
}

pub(super) async fn produce(ctx: &Context, mut record: NewRecord) -> Answer {
    encode(ctx, &mut record).await?;
    let mut admin = ctx.writer(Attempts::Single).await?;
    let partitions = describe_topic(&mut admin, &record.topic).await?.partitions;
    let count = i64::try_from(partitions.len().max(1)).unwrap_or(1);
    let online = Vec::from_iter(partitions.iter().filter(|it| it.leader.is_some()));
    let index = match (record.partition, bytes(&record.key)) {
        (Some(index), _) => index.into(),
        (None, Some(key)) => i64::from(murmur2(key) & 0x7fff_ffff) % count,
        (None, None) => {
            let chosen = usize::try_from(random::random_below(online.len().max(1) as u64));
            online
                .get(chosen.unwrap_or(0))
                .map_or(0, |it| it.index.into())
        }
    };
    let partition = partitions.iter().find(|it| i64::from(it.index) == index);
    let partition = partition
        .ok_or_else(|| Failure::invalid(format_args!("The topic has no partition {index}.")))?;
    let leader = Target::Broker(partition.leader.ok_or(ErrorCode::LeaderNotAvailable)?);
    let headers = Vec::from_iter(
        record
            .headers
            .iter()
            .map(|it| (it.name.as_bytes(), bytes(&it.value))),
    );
    let mut batch = BatchBuilder::new(0);
    batch.append(
        clock::wall_ms(),
        bytes(&record.key),
        bytes(&record.value),
        &headers,
    );
    let batch = batch.build().map_err(Failure::invalid)?;
    let key = (record.topic.clone(), partition.index);
    let error = match admin.produce_at(leader, &key, batch.into()).await {
        Ok(offset) => return Ok(json!({"partition": index, "offset": Exact(offset)})),
        Err(error) => error,
    };
    let mut failure = Failure::from(error);
    let uncertain = [
        ErrorCode::RequestTimedOut,
        ErrorCode::NotEnoughReplicasAfterAppend,
        ErrorCode::NotLeaderOrFollower,
    ];
    if failure.code == "unavailable" || uncertain.iter().any(|it| it.name() == failure.code) {
        failure.message +=
            " The record may have been written, so look for it before you send it again.";
    }
    Err(failure)
}
