//! Encodes ShareFetch responses without reading the records: these stay in the log files and are sent
//! from there.

use bytes::Bytes;

use super::chunk::{Chunk, Chunks, FileSlice};
use super::codec::{Field, Writer};
use super::frame::SIZE_LEN;
use super::messages::share_fetch::{ShareFetchPartitionResponse, ShareFetchResponse};

/// A ShareFetch response whose records are ranges of log files. `records[n]` belongs to the n-th
/// partition, counted over all topics; the list may end early.
#[derive(Debug, Default)]
pub struct ShareFetchFrame {
    pub response: ShareFetchResponse,
    pub records: Vec<Option<FileSlice>>,
}

impl ShareFetchFrame {
    /// Encodes the response with its header and the frame size in front.
    pub(crate) fn encode(self, correlation_id: i32, version: i16) -> anyhow::Result<Chunks> {
        let Self { response, records } = self;
        let mut out = Vec::with_capacity(256);
        out.extend([0; SIZE_LEN]);
        let mut writer = Writer::new(&mut out, version, true);
        correlation_id.write(&mut writer);
        writer.tag_count(0);
        response.throttle_time_ms.write(&mut writer);
        response.error_code.write(&mut writer);
        response.error_message.write(&mut writer);
        response.acquisition_lock_timeout_ms.write(&mut writer);
        write_len(&mut writer, response.responses.len())?;
        let mut records = records.into_iter();
        let mut slices = Vec::new();
        for topic in &response.responses {
            topic.topic_id.write(&mut writer);
            write_len(&mut writer, topic.partitions.len())?;
            for partition in &topic.partitions {
                let slice = records.next().flatten();
                write_until_records(&mut writer, partition);
                write_len(&mut writer, slice.as_ref().map_or(0, |it| it.len))?;
                slices.extend(slice.map(|slice| (out.len(), slice)));
                writer = Writer::new(&mut out, version, true);
                partition.acquired_records.write(&mut writer);
                writer.tag_count(0);
            }
            writer.tag_count(0);
        }
        response.node_endpoints.write(&mut writer);
        writer.tag_count(0);
        let size = out.len() - SIZE_LEN + slices.iter().map(|it| it.1.len).sum::<usize>();
        out[..SIZE_LEN].copy_from_slice(&i32::try_from(size)?.to_be_bytes());
        Ok(insert_slices(out.into(), slices))
    }
}

fn write_until_records(writer: &mut Writer<'_>, partition: &ShareFetchPartitionResponse) {
    partition.partition_index.write(writer);
    partition.error_code.write(writer);
    partition.error_message.write(writer);
    partition.acknowledge_error_code.write(writer);
    partition.acknowledge_error_message.write(writer);
    partition.current_leader.write(writer);
}

fn write_len(writer: &mut Writer<'_>, len: usize) -> anyhow::Result<()> {
    writer.unsigned_varint(u32::try_from(len + 1)?);
    Ok(())
}

/// Places each slice at its position in `bytes`.
fn insert_slices(bytes: Bytes, slices: Vec<(usize, FileSlice)>) -> Chunks {
    let mut chunks = Vec::with_capacity(2 * slices.len() + 1);
    let mut done = 0;
    for (position, slice) in slices {
        chunks.extend([
            Chunk::Bytes(bytes.slice(done..position)),
            Chunk::File(slice),
        ]);
        done = position;
    }
    chunks.push(Chunk::Bytes(bytes.slice(done..)));
    chunks
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::codec;
    use crate::messages::share_acknowledge::{LeaderIdAndEpoch, NodeEndpoint};
    use crate::messages::share_fetch::{AcquiredRecords, ShareFetchTopicResponse};
    use barnabas_base::{LeaderEpoch, NodeId};
    use barnabas_os::disk::{Disk, OpenMode};
    use barnabas_os::random::TestRng;
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_frame_equals_the_encoding_of_the_declared_message() {
        let dir = TempDir::new();
        let file = Arc::new(Disk.open(&dir.path().join("log"), OpenMode::New).unwrap());
        let mut rng = TestRng(7);
        for version in [1, 2].repeat(100) {
            let mut records = Vec::new();
            let mut partition = |rng: &mut TestRng| {
                let file = file.clone();
                let len = [0, 1, 126, 127, 16_383][rng.next_below(5)];
                let position = 0;
                records.push((len > 0).then_some(FileSlice {
                    file,
                    position,
                    len,
                }));
                ShareFetchPartitionResponse {
                    partition_index: 1,
                    error_code: 2,
                    error_message: rng.chance_one_in(2).then(|| "fetch".into()),
                    acknowledge_error_code: 3,
                    acknowledge_error_message: rng.chance_one_in(2).then(|| "ack".into()),
                    current_leader: LeaderIdAndEpoch {
                        leader_id: NodeId(4),
                        leader_epoch: LeaderEpoch(5),
                    },
                    records: Some(vec![9; len].into()),
                    acquired_records: vec![AcquiredRecords::default(); rng.next_below(3)],
                }
            };
            let topics = (0..rng.next_below(3)).map(|_| ShareFetchTopicResponse {
                partitions: (0..rng.next_below(4))
                    .map(|_| partition(&mut rng))
                    .collect(),
                ..Default::default()
            });
            let response = ShareFetchResponse {
                throttle_time_ms: 6,
                error_code: 7,
                error_message: Some("whole".into()),
                acquisition_lock_timeout_ms: 8,
                responses: topics.collect(),
                node_endpoints: vec![NodeEndpoint::default(); rng.next_below(3)],
            };
            let mut expected = vec![0, 0, 0, 99, 0];
            codec::encode(&response, version, true, &mut expected);
            let chunks = ShareFetchFrame { response, records }.encode(99, version);
            let bytes = chunks.unwrap().into_iter().flat_map(|chunk| match chunk {
                Chunk::Bytes(bytes) => bytes.to_vec(),
                Chunk::File(slice) => vec![9; slice.len],
            });
            let size = u32::try_from(expected.len()).unwrap().to_be_bytes();
            assert!(bytes.eq(size.into_iter().chain(expected)));
        }
    }
}
