//! Translates the options of Java's producer into those of our producer, and our errors into Java's
//! exceptions.

use barnabas_client::producer::{
    FailedBatch, Partitioner, Producer, ProducerOptions, TransactionOptions,
};
use barnabas_client::{Cluster, EndpointType};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::compress::{Codec, Compression};
use barnabas_tool_support::client_options::{ClientKind, invalid_value, unsupported};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::session::ClientProperties;

/// The most batches in flight with idempotence: a broker detects duplicates only among the last
/// five batches of a producer.
const IDEMPOTENT_IN_FLIGHT_MAX: u64 = 5;

pub(super) async fn new_producer(
    properties: &ClientProperties,
    servers: &str,
    client_id: &str,
    topic: &str,
) -> Result<Producer, Exception> {
    let cluster = properties.cluster_options_of(ClientKind::Producer, servers, client_id)?;
    let options = producer_options(properties)?;
    let cluster = Cluster::unconnected(EndpointType::Broker, cluster).await?;
    Ok(Producer::new(cluster, topic, options))
}

/// Converts properties whose types are already validated. The defaults are those of Java's
/// producer.
fn producer_options(properties: &ClientProperties) -> Result<ProducerOptions, Exception> {
    let size =
        |name, default| usize::try_from(properties.number(name, default)).unwrap_or(usize::MAX);
    let acks = properties
        .get("acks")
        .and_then(|it| it.parse().ok())
        .unwrap_or(-1);
    let retries = properties.number("retries", u64::MAX);
    let is_idempotent = is_idempotent(properties, acks, retries)?;
    // Without idempotence, a repeated batch could overtake the next one.
    let in_flight = if is_idempotent {
        IDEMPOTENT_IN_FLIGHT_MAX
    } else {
        1
    };
    let timeout_ms = properties.integer("transaction.timeout.ms", 60_000);
    Ok(ProducerOptions {
        acks,
        is_idempotent,
        transactions: properties
            .get("transactional.id")
            .map(|id| TransactionOptions {
                id: id.to_owned(),
                timeout_ms,
            }),
        compression: compression(properties)?,
        partitioner: partitioner(properties)?,
        batch_bytes: size("batch.size", 16 << 10),
        buffer_bytes: size("buffer.memory", 32 << 20),
        record_bytes_max: properties.number("max.request.size", 1 << 20),
        in_flight_max: size("max.in.flight.requests.per.connection", in_flight),
        retries,
        retry_backoff: properties.duration("retry.backoff.ms", 100),
        delivery_timeout: properties.duration("delivery.timeout.ms", 120_000),
        max_block: properties.duration("max.block.ms", 60_000),
        metadata_max_age: properties.duration("metadata.max.age.ms", 300_000),
    })
}

/// Whether the producer is idempotent. Conflicting `acks` or `retries` turn idempotence off, or are
/// an error if it was enabled explicitly.
fn is_idempotent(
    properties: &ClientProperties,
    acks: i16,
    retries: u64,
) -> Result<bool, Exception> {
    let wanted = properties.boolean("enable.idempotence");
    let in_flight = properties.number("max.in.flight.requests.per.connection", 1);
    let is_idempotent = wanted != Some(false) && acks == -1 && retries > 0;
    let why = if wanted == Some(true) && retries == 0 {
        "Must set retries to non-zero when using the idempotent producer.".to_owned()
    } else if wanted == Some(true) && acks != -1 {
        "Must set acks to all in order to use the idempotent producer. Otherwise we cannot guarantee idempotence.".to_owned()
    } else if is_idempotent && in_flight > IDEMPOTENT_IN_FLIGHT_MAX {
        format!(
            "To use the idempotent producer, max.in.flight.requests.per.connection must be set to at \
             most 5. Current value is {in_flight}."
        )
    } else if !is_idempotent && properties.get("transactional.id").is_some() {
        "Cannot set a transactional.id without also enabling idempotence.".to_owned()
    } else {
        return Ok(is_idempotent);
    };
    Err(Exception::config(why))
}

fn compression(properties: &ClientProperties) -> Result<Compression, Exception> {
    let name = properties.get("compression.type").unwrap_or_default();
    let (codec, level_max) = match name {
        "gzip" => (Codec::Gzip, 9),
        "lz4" => (Codec::Lz4, 17),
        "zstd" => (Codec::Zstd, 22),
        "snappy" => return Ok(Codec::Snappy.into()),
        _ => return Ok(Codec::None.into()),
    };
    let option = format!("compression.{name}.level");
    let level = properties
        .get(&option)
        .and_then(|it| it.parse::<i32>().ok());
    if let Some(level) = level.filter(|it| *it > level_max) {
        let why = format!("Value must be no more than {level_max}");
        return Err(invalid_value(&option, &level.to_string(), &why));
    }
    // The gzip level -1 stands for the default.
    let level = level.filter(|it| (codec, *it) != (Codec::Gzip, -1));
    Ok(Compression { codec, level })
}

fn partitioner(properties: &ClientProperties) -> Result<Partitioner, Exception> {
    match properties.get("partitioner.class") {
        Some("org.apache.kafka.clients.producer.RoundRobinPartitioner") => {
            Ok(Partitioner::RoundRobin)
        }
        Some(class) => Err(unsupported("partitioner.class", class)),
        None if properties.boolean("partitioner.ignore.keys") == Some(true) => {
            Ok(Partitioner::Sticky)
        }
        None => Ok(Partitioner::ByKey),
    }
}

/// The exception with which Java's producer reports records that it has given up.
pub(super) fn exception_of(topic: &str, batch: &FailedBatch) -> Exception {
    if batch.error == ErrorCode::TopicAuthorizationFailed {
        Exception::unauthorized_topic(topic)
    } else {
        Exception::from_code(batch.error.code(), batch.message.as_deref())
    }
}
