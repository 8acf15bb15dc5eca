//! Fetch, versions 15 to 17, with or without a session.

use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use protocol_tests::load::frames::{TopicIdPartition, put_varint};

use super::connection::{ResponsePart, Responses};
use super::cursor::Cursor;
use super::partition::Partition;
use super::topics::Topics;
use super::{begin_response, set_size};

/// Up to this size, a copy is cheaper than a system call and a packet for the records alone.
const COPIED_BYTES_MAX: usize = 32 << 10;

/// The partitions that one connection fetches.
#[derive(Default)]
pub(super) struct Session {
    positions: Vec<Position>,
    is_of_follower: bool,
}

struct Position {
    target: TopicIdPartition,
    offset: i64,
    max_bytes: u64,
    sent_high_watermark: i64,
}

pub(super) struct WaitingFetch {
    correlation: i32,
    epoch: i32,
    pub(super) deadline: Instant,
}

impl Session {
    /// Applies a request. That of a follower also acknowledges the records before its offsets.
    pub(super) fn update(
        &mut self,
        topics: &mut Topics,
        (follower, correlation): (Option<usize>, i32),
        mut request: Cursor<'_>,
    ) -> io::Result<WaitingFetch> {
        let wait = Duration::from_millis(request.i32()?.try_into().unwrap_or(0));
        request.take(4 + 4 + 1 + 4)?; // bytes, isolation, session id
        let epoch = request.i32()?;
        if epoch <= 0 {
            self.positions.clear();
        }
        self.is_of_follower = follower.is_some();
        for _ in 0..request.length()? {
            let topic = request.uuid()?;
            for _ in 0..request.length()? {
                let partition = request.i32()?;
                let _leader_epoch = request.i32()?;
                let target = TopicIdPartition { topic, partition };
                let offset = request.i64()?;
                request.take(4 + 8)?; // last fetched epoch, log start offset
                self.set(target, offset, request.i32()?.try_into().unwrap_or(0));
                request.skip_tags()?;
                if let Some(node) = follower {
                    topics
                        .partition_mut(target)?
                        .follower_offsets
                        .insert(node, offset);
                }
            }
            request.skip_tags()?;
        }
        for _ in 0..request.length()? {
            let topic = request.uuid()?;
            for _ in 0..request.length()? {
                let partition = request.i32()?;
                let forgotten = TopicIdPartition { topic, partition };
                self.positions.retain(|it| it.target != forgotten);
            }
            request.skip_tags()?;
        }
        Ok(WaitingFetch {
            correlation,
            epoch,
            deadline: Instant::now() + wait,
        })
    }

    /// An unknown partition ends the wait, and then the connection.
    pub(super) fn has_records(&self, topics: &Topics) -> bool {
        self.positions.iter().any(|it| {
            topics
                .partition(it.target)
                .map_or(true, |log| it.offset < self.end_of(log))
        })
    }

    pub(super) fn respond(
        &mut self,
        topics: &Topics,
        fetch: &WaitingFetch,
        out: &mut Responses,
    ) -> io::Result<()> {
        let mut listed = Vec::with_capacity(self.positions.len());
        for index in 0..self.positions.len() {
            let log = topics.partition(self.positions[index].target)?;
            let end = self.end_of(log);
            let it = &mut self.positions[index];
            let (at, available) = log.range_between(it.offset, end);
            let sent = std::mem::replace(&mut it.sent_high_watermark, log.high_watermark());
            if available > 0 || sent != it.sent_high_watermark {
                let len = usize::try_from(available.min(it.max_bytes)).expect("it fits");
                listed.push((it.target, log, at, len));
            }
        }
        let mut bytes = begin_response(fetch.correlation);
        let mut parts = Vec::new();
        bytes.extend([0; 4 + 2]); // throttle time, error code
        bytes.extend(i32::from(fetch.epoch >= 0).to_be_bytes()); // session id
        let by_topic = listed.chunk_by(|a, b| a.0.topic == b.0.topic);
        put_varint(&mut bytes, by_topic.clone().count() as u64 + 1);
        for topic in by_topic {
            bytes.extend(topic[0].0.topic.as_bytes());
            put_varint(&mut bytes, topic.len() as u64 + 1);
            for &(target, log, at, len) in topic {
                put_partition_head(&mut bytes, target, log, len);
                if len <= COPIED_BYTES_MAX {
                    let start = bytes.len();
                    bytes.resize(start + len, 0);
                    log.file.read_exact_at(&mut bytes[start..], at)?;
                } else {
                    let head = std::mem::take(&mut bytes);
                    let file = log.file.clone();
                    parts.extend([
                        ResponsePart::Bytes(head),
                        ResponsePart::File { file, at, len },
                    ]);
                }
                bytes.push(0); // tags
            }
            bytes.push(0);
        }
        bytes.push(0);
        parts.push(ResponsePart::Bytes(bytes));
        let size = parts.iter().map(ResponsePart::len).sum();
        if let ResponsePart::Bytes(head) = &mut parts[0] {
            set_size(head, size);
        }
        out.extend(parts);
        Ok(())
    }

    fn set(&mut self, target: TopicIdPartition, offset: i64, max_bytes: u64) {
        match self.positions.iter_mut().find(|it| it.target == target) {
            Some(known) => {
                known.offset = offset;
                known.max_bytes = max_bytes;
            }
            None => self.positions.push(Position {
                target,
                offset,
                max_bytes,
                sent_high_watermark: -1,
            }),
        }
    }

    fn end_of(&self, log: &Partition) -> i64 {
        if self.is_of_follower {
            log.end_offset
        } else {
            log.high_watermark()
        }
    }
}

fn put_partition_head(out: &mut Vec<u8>, target: TopicIdPartition, log: &Partition, len: usize) {
    let high_watermark = log.high_watermark().to_be_bytes();
    out.extend(target.partition.to_be_bytes());
    out.extend(0_i16.to_be_bytes());
    out.extend(high_watermark);
    out.extend(high_watermark); // last stable offset
    out.extend(0_i64.to_be_bytes()); // log start offset
    out.push(0); // no aborted transactions
    out.extend((-1_i32).to_be_bytes()); // preferred replica
    put_varint(out, len as u64 + 1);
}
