//! Removes superseded records from one batch of format 0 or 1 during compaction, and converts the
//! rest to format 2 (org.apache.kafka.common.record.MemoryRecords.filterTo).
//!
//! The new batch starts at the first remaining record and ends at the last. It keeps the
//! compression codec and timestamp type, and has no producer and no leader epoch. If it contains
//! tombstones, it gets a delete horizon immediately (KIP-534).

use super::filter::{BatchRetention, FilteredBatch, RetainedBytes, empty_batch};
use barnabas_protocol::records::batch::BatchHeader;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::legacy::{DECOMPRESSED_BYTES_MAX, LegacyBatch, Message};
use barnabas_protocol::records::record::{BadMessages, BadRecord};

/// Removes the messages of a batch for which `is_retained` returns false.
///
/// If no message of the last batch remains, Apache Kafka fails to compact the log. Here an empty
/// batch preserves the log end offset, as in format 2.
pub(crate) fn filter_legacy_batch(
    batch: &LegacyBatch<'_>,
    retention: BatchRetention,
    mut is_retained: impl FnMut(&Message<'_>) -> Result<bool, BadMessages>,
) -> Result<FilteredBatch, BadRecord> {
    let messages = batch.messages(DECOMPRESSED_BYTES_MAX)?;
    let mut kept = Vec::new();
    for message in messages.iter() {
        let message = message?;
        if is_retained(&message)? {
            kept.push(message);
        }
    }
    let Some(first) = kept.first() else {
        let header = header(batch, batch.last_offset())?;
        return Ok(empty_batch(&header, retention));
    };
    let mut has_tombstones = false;
    for message in &kept {
        has_tombstones |= !message.has_value()?;
    }
    let horizon = has_tombstones.then_some(retention.new_delete_horizon_ms);
    let mut builder = BatchBuilder::with_header_fields_of(&header(batch, first.offset)?, horizon)?;
    let mut from = first.offset;
    for message in &kept {
        let delta = checked_offset_delta(message, from, first.offset, batch.last_offset())?;
        builder.append_at_offset_delta(delta, message.timestamp, message.key()?, message.value()?);
        from = message.offset + 1;
    }
    Ok(FilteredBatch {
        kept: RetainedBytes::Rewritten(builder.build()?),
        records: kept.len() as u64,
    })
}

/// Validates offset and timestamp of a message and returns its offset relative to `base`. The
/// offset must lie within `from..=to`: after the previous message, and inside the batch.
fn checked_offset_delta(
    message: &Message<'_>,
    from: i64,
    base: i64,
    to: i64,
) -> Result<i32, BadMessages> {
    let Message {
        offset, timestamp, ..
    } = *message;
    if timestamp < -1 {
        return Err(BadMessages::Timestamp(timestamp));
    }
    let delta = i32::try_from(offset.saturating_sub(base));
    match delta {
        Ok(delta) if from >= 0 && (from..=to).contains(&offset) => Ok(delta),
        Ok(_) | Err(_) => Err(BadMessages::Offset { offset, from, to }),
    }
}

/// Creates the header of an empty batch of format 2 that starts at `base_offset`.
fn header(batch: &LegacyBatch<'_>, base_offset: i64) -> Result<BatchHeader, BadRecord> {
    let mut header = BatchBuilder::new(base_offset).header();
    header.set_codec(batch.codec()?);
    header.set_timestamp_type(batch.timestamp_type());
    header.max_timestamp = batch.max_timestamp();
    Ok(header)
}
