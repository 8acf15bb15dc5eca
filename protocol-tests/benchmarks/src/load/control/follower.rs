//! Copies the partitions of one leader, with one Fetch in a session at a time.

use std::io;

use protocol_tests::load::frames::{FETCH_VERSION, TopicIdPartition, put_varint};

use super::connection::{ResponsePart, Responses};
use super::cursor::Cursor;
use super::set_size;
use super::topics::Topics;

/// The client id of a follower is this byte and the index of its node.
pub(super) const MARK: u8 = b'#';

/// The default of `replica.fetch.wait.max.ms`.
const WAIT_MS: i32 = 500;

/// Stores the records of a response, and requests those after them.
pub(super) fn store(topics: &mut Topics, frame: &mut [u8], out: &mut Responses) -> io::Result<()> {
    let mut response = Cursor::new(frame);
    let mut changed = Vec::new();
    response.take(4 + 4 + 1 + 4 + 2 + 4)?; // size, header, throttle time, error code, session id
    for _ in 0..response.length()? {
        let topic = response.uuid()?;
        for _ in 0..response.length()? {
            let partition = response.i32()?;
            response.take(2 + 3 * 8 + 1 + 4)?; // error code, offsets, transactions, replica
            let target = TopicIdPartition { topic, partition };
            let records = response.sized()?;
            if !records.is_empty() {
                topics.partition_mut(target)?.append_copies(records)?;
                changed.push(target);
            }
            response.skip_tags()?;
        }
        response.skip_tags()?;
    }
    request(topics, 1, &changed, out)
}

/// Requests these partitions from their ends. The epoch 0 opens the session.
pub(super) fn request(
    topics: &Topics,
    epoch: i32,
    partitions: &[TopicIdPartition],
    out: &mut Responses,
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(64 + 56 * partitions.len());
    bytes.extend([0, 0, 0, 0, 0, 1]); // size, API key
    bytes.extend(FETCH_VERSION.to_be_bytes());
    let node = u8::try_from(topics.own).expect("a few nodes");
    bytes.extend([0, 0, 0, 0, 0, 2, MARK, node, 0]); // correlation id, client id, tags
    bytes.extend(WAIT_MS.to_be_bytes());
    bytes.extend([0; 4 + 4 + 1 + 4]); // bytes, isolation, session id
    bytes.extend(epoch.to_be_bytes());
    put_varint(&mut bytes, partitions.len() as u64 + 1);
    for target in partitions {
        bytes.extend(target.topic.as_bytes());
        bytes.push(2); // one partition
        bytes.extend(target.partition.to_be_bytes());
        bytes.extend([0; 4]); // leader epoch
        bytes.extend(topics.partition(*target)?.end_offset.to_be_bytes());
        bytes.extend([0; 4 + 8]); // last fetched epoch, log start offset
        // Without a limit, no batch is cut.
        bytes.extend(i32::MAX.to_be_bytes());
        bytes.extend([0, 0]); // tags of partition and topic
    }
    bytes.extend([1, 1, 0]); // no forgotten topics, no rack, tags
    let size = bytes.len();
    set_size(&mut bytes, size);
    out.push_back(ResponsePart::Bytes(bytes));
    Ok(())
}
