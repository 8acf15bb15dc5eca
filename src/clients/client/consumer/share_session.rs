//! The share session of a consumer with one broker: its epoch, its partitions, and the
//! acknowledgements that the next request carries. It performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use crate::consumer::records::ReceivedRecord;
use crate::consumer::share_member::SharePartition;
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use barnabas_protocol::messages::share_fetch::{
    AcquiredRecords, ForgottenTopic, ShareFetchRequest,
};

/// The epoch of the request that ends a session.
const FINAL_EPOCH: i32 = -1;

/// What a consumer has done with an offset, with the codes of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The offset has no record, or the marker of a transaction.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
}

#[derive(Debug, Default)]
pub(crate) struct ShareSession {
    /// The epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<SharePartition>,
    /// The acknowledgements that are not sent yet. For each partition, it maps the first offset of
    /// a range to its last offset and its type.
    acknowledgements: BTreeMap<SharePartition, BTreeMap<i64, (i64, Acknowledgement)>>,
}

impl ShareSession {
    /// Queues an acknowledgement for the offsets `first..=last`. It is merged into an adjacent
    /// earlier range of the same type.
    pub(crate) fn acknowledge(
        &mut self,
        partition: SharePartition,
        (first, last): (i64, i64),
        kind: Acknowledgement,
    ) {
        let ranges = self.acknowledgements.entry(partition).or_default();
        match ranges.range_mut(..first).next_back() {
            Some((_, (end, same))) if *end == first - 1 && *same == kind => *end = last,
            _ => drop(ranges.insert(first, (last, kind))),
        }
    }

    /// Returns those of the fetched records that are acquired, with their delivery counts.
    /// Acquired offsets without a record are acknowledged as gaps.
    pub(crate) fn select_acquired(
        &mut self,
        partition: SharePartition,
        fetched: impl IntoIterator<Item = ReceivedRecord>,
        acquired: &[AcquiredRecords],
    ) -> Vec<ReceivedRecord> {
        let mut ranges: Vec<_> = acquired.iter().collect();
        ranges.sort_by_key(|range| range.first_offset);
        let mut fetched = fetched.into_iter().peekable();
        let mut selected = Vec::new();
        for range in ranges {
            let mut next = range.first_offset;
            while let Some(mut record) = fetched.next_if(|it| it.offset <= range.last_offset) {
                if record.offset < next {
                    continue;
                }
                if record.offset > next {
                    self.acknowledge(partition, (next, record.offset - 1), Acknowledgement::Gap);
                }
                next = record.offset.saturating_add(1);
                record.delivery_count = Some(range.delivery_count);
                selected.push(record);
            }
            if next <= range.last_offset {
                self.acknowledge(partition, (next, range.last_offset), Acknowledgement::Gap);
            }
        }
        selected
    }

    /// Completes a request that fetches from these partitions and carries all acknowledgements.
    pub(crate) fn next_fetch(
        &mut self,
        partitions: &BTreeSet<SharePartition>,
        request: ShareFetchRequest,
    ) -> ShareFetchRequest {
        let before = mem::replace(&mut self.partitions, partitions.clone());
        // An entry without acknowledgements lists the partition, which adds it to the session.
        for added in partitions.difference(&before) {
            self.acknowledgements.entry(*added).or_default();
        }
        let forgotten = before
            .difference(partitions)
            .map(|(topic_id, index)| ForgottenTopic {
                topic_id: *topic_id,
                partitions: vec![*index],
            });
        let epoch = self.epoch;
        // The epoch wraps to 1, since 0 would open a new session.
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        ShareFetchRequest {
            share_session_epoch: epoch,
            forgotten_topics_data: forgotten.collect(),
            topics: self.take_topics(),
            ..request
        }
    }

    /// The request that ends the session, after which the broker releases all other records.
    pub(crate) fn finish(mut self, group_id: &str, member_id: &str) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest {
            group_id: Some(group_id.to_owned()),
            member_id: Some(member_id.to_owned()),
            share_session_epoch: FINAL_EPOCH,
            is_renew_ack: false,
            topics: self.take_topics(),
        }
    }

    /// Removes the queued acknowledgements, and returns them in the form of a request.
    fn take_topics(&mut self) -> Vec<AcknowledgeTopic> {
        let mut topics: Vec<AcknowledgeTopic> = Vec::new();
        for ((topic_id, partition_index), ranges) in mem::take(&mut self.acknowledgements) {
            let batch = |(first_offset, (last_offset, kind))| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind as i8],
            };
            let partition = AcknowledgePartition {
                partition_index,
                acknowledgement_batches: ranges.into_iter().map(batch).collect(),
            };
            match topics.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
                _ => topics.push(AcknowledgeTopic {
                    topic_id,
                    partitions: vec![partition],
                }),
            }
        }
        topics
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::TopicId;

    const FIRST: SharePartition = (TopicId::ZERO, 0);
    const SECOND: SharePartition = (TopicId::ZERO, 1);

    fn record(offset: i64) -> ReceivedRecord {
        ReceivedRecord {
            offset,
            ..ReceivedRecord::default()
        }
    }

    fn acquired(first_offset: i64, last_offset: i64, delivery_count: i16) -> AcquiredRecords {
        AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        }
    }

    #[test]
    fn only_acquired_records_are_returned_and_holes_are_acknowledged_as_gaps() {
        let mut session = ShareSession::default();
        let fetched = [0, 3, 4, 6, 7, 20].map(record);
        let ranges = [acquired(7, 9, 1), acquired(1, 4, 2)];
        let selected = session.select_acquired(FIRST, fetched, &ranges);
        let selected: Vec<_> = selected
            .iter()
            .map(|it| (it.offset, it.delivery_count))
            .collect();
        assert_eq!(selected, [(3, Some(2)), (4, Some(2)), (7, Some(1))]);

        for offset in [3, 4, 7] {
            session.acknowledge(FIRST, (offset, offset), Acknowledgement::Accept);
        }
        let request = session.finish("group", "member");
        let batches = request.topics[0].partitions[0]
            .acknowledgement_batches
            .iter();
        let batches = batches.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]));
        let expected = [(1, 2, 0), (3, 4, 1), (7, 7, 1), (8, 9, 0)];
        assert_eq!(batches.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_fetch_names_the_partitions_that_have_changed() {
        let mut session = ShareSession::default();
        let mut fetch = |partitions: &[SharePartition]| {
            let partitions = partitions.iter().copied().collect();
            let request = session.next_fetch(&partitions, ShareFetchRequest::default());
            let added = request.topics.iter().flat_map(|it| &it.partitions);
            let forgotten = request.forgotten_topics_data.iter();
            (
                request.share_session_epoch,
                added.map(|it| it.partition_index).collect::<Vec<_>>(),
                forgotten
                    .flat_map(|it| it.partitions.clone())
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(fetch(&[FIRST]), (0, vec![0], vec![]));
        assert_eq!(fetch(&[FIRST]), (1, vec![], vec![]));
        assert_eq!(fetch(&[SECOND]), (2, vec![1], vec![0]));
    }
}
