//! What `barnabas mirror` and the cluster into which it copies say to each other.
//! `docs/internals/mirror.md` has the reasons.
//!
//! Each request is one of these messages in a private API. Its response is a list with one result
//! for each item of the request, in the same order.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::codec::{self, Field, Limits, Malformed, Reader, Writer, message};
use crate::error::{ErrorCode, Refusal};
use crate::inspect::{Content, Inspect};
use barnabas_base::{LeaderEpoch, TopicId};

/// A decoded element takes up to 40 times the memory of its encoding, and a request pays only for
/// its bytes. So their number is limited, and the mirror divides longer lists.
pub const ELEMENTS_MAX: usize = 20_000;
/// The length of a group id or of the metadata of an offset.
const STRING_BYTES_MAX: usize = 32_767;

/// Who may write to a topic that has a [`Link`].
///
/// ```text
/// no link --Begin--> Copying --Stop--> Stopped --Promote--> Promoted
///                     ^  ^----Resume------'                    |
/// no link --Return----'---------------Return-------------------'
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    /// Only a mirror.
    #[default]
    Copying,
    /// Only `mirror promote`, which ends the open transactions.
    Stopped,
    /// Only producers.
    Promoted,
}

/// A step from one [`LinkState`] to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkAction {
    #[default]
    Begin,
    Stop,
    Resume,
    Promote,
    /// Makes a topic the copy of its former copy.
    Return,
}

/// What an operator needs to know about a topic that has a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Copying,
    /// A part is not copied for a reason that may pass.
    Waiting,
    /// A part is not copied until an operator acts.
    Stopped,
    /// No mirror has reported lately.
    NoMirror,
    /// A promotion has begun, and has not ended.
    Promoting,
    Promoted,
}

message! {
    /// The topic from which another one is copied. The id is zero if its cluster has no topic ids.
    #[derive(Eq)]
    pub struct Source {
        cluster_id: String,
        topic_id: TopicId,
    }

    /// Ties a topic to its source. The metadata keeps it until the topic is deleted.
    #[derive(Eq)]
    pub struct Link {
        source: Source,
        state: LinkState,
        // 1 for the first copy of a topic, and one more after each change of the direction.
        generation: i32,
        // The time at which the link began, the leader epoch with which it did, and the number of
        // partitions then.
        began_ms: i64,
        first_epoch: LeaderEpoch = LeaderEpoch(-1),
        first_partitions: i32,
        // The leader epoch with which the copying last stopped.
        stop_epoch: LeaderEpoch = LeaderEpoch(-1),
    }

    /// Where a change of the direction has cut a partition.
    #[derive(Copy, Eq)]
    pub struct Fork {
        partition: i32,
        // The leader epoch with which the reversed link began.
        epoch: LeaderEpoch = LeaderEpoch(-1),
        // The first offset that the partition has given up.
        offset: i64,
    }

    /// The result for one item of a request.
    pub struct Verdict {
        error_code: i16,
        message: String,
    }

    /// An item of AlterMirrors.
    pub struct LinkChange {
        topic: TopicId,
        action: LinkAction,
        source: Source,
        // The generation that the link has after the change.
        generation: i32,
        // Only for `Return`: for each partition, the first offset that the topic must give up.
        forks: Vec<i64>,
    }

    /// An item of MirrorRecords. The batches of all items follow the list.
    pub struct Append {
        topic: TopicId,
        partition: i32,
        // These identify the link for which the sender has read the batches. In the state `Stopped`,
        // an append has none.
        generation: i32,
        state: LinkState,
        // The end of the batches that were sent before. A log that ends earlier takes nothing.
        after: i64,
        batch_bytes: i32,
        // The source has no records below this offset.
        log_start: i64,
        wants_last_record: bool,
        // Only in the state `Stopped`.
        aborts_transactions: bool,
    }

    /// The result of an [`Append`].
    pub struct Position {
        verdict: Verdict,
        log_start: i64,
        high_watermark: i64,
        log_end: i64,
        last_record: Fingerprint,
        open_transactions: i32,
    }

    /// Identifies a record across clusters. The default stands for no record.
    #[derive(Copy, Eq)]
    pub struct Fingerprint {
        offset: i64 = -1,
        timestamp: i64 = -1,
        checksum: i32,
    }

    /// An item of MirrorOffsets: the offsets of one group in one topic.
    pub struct GroupOffsets {
        group: String,
        topic: TopicId,
        generation: i32,
        state: LinkState,
        partitions: Vec<GroupOffset>,
        validate_only: bool,
    }

    pub struct GroupOffset {
        partition: i32,
        offset: i64,
        metadata: String,
    }

    /// An item of ReportMirrors: how far the copy of a topic is behind its source.
    pub struct Report {
        topic: TopicId,
        // The copy has everything that the source had this long ago; -1 if that is unknown.
        delay_ms: i64 = -1,
        // Only the partitions that are behind, or have a problem or a gap.
        partitions: Vec<PartitionReport>,
        groups: Vec<GroupReport>,
        // Why the topic as a whole is not copied as it should be; empty if nothing is wrong.
        problem: String,
        // The names of the options that the copy gets from its operator, and not from its source.
        own_options: Vec<String>,
        // The chosen topics that have no copy, and so no report. The first report carries them.
        refused: Vec<RefusedTopic>,
    }

    pub struct RefusedTopic {
        name: String,
        problem: String,
    }

    pub struct PartitionReport {
        partition: i32,
        // The high watermarks of the copy and of the source; -1 if unknown.
        copied_end: i64 = -1,
        source_end: i64 = -1,
        // The offsets that the source has deleted before this run of the mirror could copy them.
        missed: i64,
        // Whether the partition waits for an operator.
        is_stopped: bool,
        problem: String,
    }

    pub struct GroupReport {
        group: String,
        // The records that the group has committed at the source, but not yet here.
        records: i64,
        // The group has the offsets that it had at the source this long ago; -1 if that is unknown.
        delay_ms: i64 = -1,
        // Its offsets are not copied while it has members here that read the topic.
        has_members: bool,
        problem: String,
    }

    /// An item of the response to DescribeMirrors, whose request is empty.
    pub struct MirroredTopic {
        name: String,
        id: TopicId,
        link: Link,
        // The last report that this broker has got. Its delays include the time since then.
        report: Report,
        // -1 if this process has got no report.
        report_age_ms: i64 = -1,
    } tagged {
        // The forks of its reversals.
        0 forks: Vec<Fork>,
    }
}

impl Fork {
    /// Whether the partition has given up a remote segment that ends with this offset and epoch.
    pub fn gives_up(&self, end_offset: i64, last_epoch: LeaderEpoch) -> bool {
        last_epoch < self.epoch && end_offset > self.offset
    }
}

impl Link {
    /// Whether the topic had records of its own before it became a copy.
    pub fn is_return(&self) -> bool {
        self.generation > 1
    }
}

impl LinkState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Stopped => "stopped",
            Self::Promoted => "promoted",
        }
    }
}

impl MirroredTopic {
    /// A mirror reports each second, and counts as gone after this time.
    const SILENCE_MAX_MS: i64 = 10_000;

    pub fn condition(&self) -> Condition {
        let report = &self.report;
        let mut partitions = report.partitions.iter();
        match self.link.state {
            LinkState::Promoted => Condition::Promoted,
            LinkState::Stopped => Condition::Promoting,
            _ if !(0..=Self::SILENCE_MAX_MS).contains(&self.report_age_ms) => Condition::NoMirror,
            _ if report.stopped_partitions() > 0 => Condition::Stopped,
            _ if !report.problem.is_empty() || partitions.any(|it| !it.problem.is_empty()) => {
                Condition::Waiting
            }
            LinkState::Copying => Condition::Copying,
        }
    }
}

/// The topics that mirrors have chosen and cannot copy, each with the reason.
pub fn refused_topics<'a>(
    topics: impl IntoIterator<Item = &'a MirroredTopic>,
) -> BTreeMap<&'a str, &'a str> {
    let refused = topics.into_iter().flat_map(|it| &it.report.refused);
    refused.map(|it| (&*it.name, &*it.problem)).collect()
}

impl Condition {
    pub fn name(self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Waiting => "waiting",
            Self::Stopped => "stopped",
            Self::NoMirror => "no mirror",
            Self::Promoting => "promoting",
            Self::Promoted => "promoted",
        }
    }
}

impl LinkAction {
    /// The state of a link after this step.
    pub fn result(self) -> LinkState {
        match self {
            Self::Begin | Self::Resume | Self::Return => LinkState::Copying,
            Self::Stop => LinkState::Stopped,
            Self::Promote => LinkState::Promoted,
        }
    }
}

impl Verdict {
    pub fn result(&self) -> Result<(), Refusal> {
        ErrorCode::check(self.error_code).map_err(|code| Refusal::new(code, self.message.clone()))
    }
}

impl From<Result<(), Refusal>> for Verdict {
    fn from(result: Result<(), Refusal>) -> Self {
        result.err().map_or_else(Self::default, |refusal| Self {
            error_code: refusal.code.code(),
            message: refusal.message_or_default().to_owned(),
        })
    }
}

impl Report {
    /// The most groups in a report.
    pub const GROUPS_MAX: usize = 200;
    /// The most names of options in a report, which is more than a topic has.
    pub const OPTIONS_MAX: usize = 64;
    /// The most refused topics in a report.
    pub const REFUSED_MAX: usize = 20;

    /// What it counts for [`ELEMENTS_MAX`].
    pub fn elements(&self) -> usize {
        1 + self.partitions.len() + self.groups.len() + self.own_options.len() + self.refused.len()
    }

    /// The offsets that the source has and the copy lacks.
    pub fn records_behind(&self) -> i64 {
        let behind = self.partitions.iter().map(PartitionReport::records_behind);
        behind.fold(0, i64::saturating_add)
    }

    /// The offsets that the source has deleted before they were copied.
    pub fn missed(&self) -> i64 {
        let missed = self.partitions.iter().map(|it| it.missed.max(0));
        missed.fold(0, i64::saturating_add)
    }

    pub fn stopped_partitions(&self) -> usize {
        self.partitions.iter().filter(|it| it.is_stopped).count()
    }
}

impl PartitionReport {
    pub fn records_behind(&self) -> i64 {
        if self.copied_end < 0 {
            return 0;
        }
        self.source_end.saturating_sub(self.copied_end).max(0)
    }
}

/// Implements `Field` for enums, which are encoded as the position of their variant in this list.
macro_rules! enum_fields {
    ($($ty:ty: $($variant:ident),+;)*) => {$(
        impl Field for $ty {
            fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                let index = reader.unsigned_varint()? as usize;
                [$(Self::$variant),+].get(index).copied().ok_or(Malformed::Unknown)
            }

            fn write(&self, writer: &mut Writer<'_>) {
                writer.unsigned_varint(*self as u32);
            }
        }

        impl Inspect for $ty {
            fn content(&self, _: i16) -> Content<'_> {
                Content::Integer(*self as i64)
            }
        }
    )*};
}

enum_fields! {
    LinkState: Copying, Stopped, Promoted;
    LinkAction: Begin, Stop, Resume, Promote, Return;
}

pub fn encode<T: Field>(message: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(message, 0, true, &mut bytes);
    bytes
}

/// Decodes the list at the start of a request, and returns it with the bytes that follow it.
pub fn decode_request<T: Field>(body: &Bytes) -> Result<(Vec<T>, Bytes), Refusal> {
    let mut reader = Reader::new(body, 0, true).with_limits(Limits {
        elements: ELEMENTS_MAX,
        array_elements: ELEMENTS_MAX,
        tags: u32::MAX,
        string_bytes: STRING_BYTES_MAX,
    });
    let items = Vec::read(&mut reader).map_err(|why| {
        let message = format!("the request cannot be decoded: {why}");
        Refusal::new(ErrorCode::InvalidRequest, message)
    })?;
    Ok((items, body.slice(body.len() - reader.remaining()..)))
}

pub fn decode<T: Field>(bytes: &[u8]) -> Result<T, Malformed> {
    codec::decode(bytes, 0, true)
}
