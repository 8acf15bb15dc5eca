//! Produce, versions 9 to 13.

use std::io;

use protocol_tests::load::frames::{TopicIdPartition, i16_at, put_varint};
use protocol_tests::load::invalid;

use super::cursor::Cursor;
use super::topics::Topics;
use super::{begin_response, set_size};

/// The response to a request whose batches are appended.
pub(super) struct Produced {
    pub(super) response: Vec<u8>,
    /// The end offsets that the followers have to reach before it is sent.
    awaited: Vec<(TopicIdPartition, i64)>,
}

impl Produced {
    pub(super) fn is_ready(&self, topics: &Topics) -> bool {
        self.awaited.iter().all(|(target, end)| {
            topics
                .partition(*target)
                .is_ok_and(|it| it.high_watermark() >= *end)
        })
    }
}

pub(super) fn produce(
    topics: &mut Topics,
    (version, correlation): (i16, i32),
    mut request: Cursor<'_>,
) -> io::Result<Produced> {
    let mut response = begin_response(correlation);
    let mut awaited = Vec::new();
    request.sized()?; // transactional id
    let acks = i16_at(request.take(2 + 4)?, 0);
    let count = request.length()?;
    put_varint(&mut response, count as u64 + 1);
    for _ in 0..count {
        let topic = if version >= 13 {
            let id = request.uuid()?;
            response.extend(id.as_bytes());
            id
        } else {
            let name = &*request.sized()?;
            put_varint(&mut response, name.len() as u64 + 1);
            response.extend(name);
            let found = topics.names.get(str::from_utf8(name).map_err(invalid)?);
            found.ok_or_else(|| invalid("an unknown topic"))?.0
        };
        let count = request.length()?;
        put_varint(&mut response, count as u64 + 1);
        for _ in 0..count {
            let partition = request.i32()?;
            let target = TopicIdPartition { topic, partition };
            let log = topics.partition_mut(target)?;
            let offset = log.append(request.sized()?)?;
            request.skip_tags()?;
            if acks == -1 && log.high_watermark() < log.end_offset {
                awaited.push((target, log.end_offset));
            }
            response.extend(partition.to_be_bytes());
            response.extend(0_i16.to_be_bytes());
            response.extend(offset.to_be_bytes());
            response.extend((-1_i64).to_be_bytes()); // append time
            response.extend(0_i64.to_be_bytes()); // log start offset
            response.extend([1, 0, 0]); // no record errors, no message, tags
        }
        request.skip_tags()?;
        response.push(0);
    }
    response.extend([0; 4 + 1]); // throttle time, tags
    let size = response.len();
    set_size(&mut response, size);
    Ok(Produced { response, awaited })
}
