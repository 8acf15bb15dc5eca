//! The follower's side of a replication quota (RemoteLeaderEndPoint.shouldFollowerThrottle).
//! Decisions without I/O.
//!
//! A request omits the throttled partitions that are out of sync, except for those whose turn it
//! is. A turn has as few partitions as can use the grant, since each of them may return a partial
//! batch.

use std::time::{Duration, Instant};

use crate::changed_partitions::PartitionKey;
use barnabas_protocol::follower_fetch::{FetchSettings, FetchedRecords};
use barnabas_protocol::records::any_batch::AnyBatches;

/// The smallest size limit of a granted partition, in batches. A leader cuts the last batch at the
/// limit, and the follower discards that part, so a limit of several batches keeps the waste small.
const BATCHES_MIN: usize = 4;

/// How the quota treats a partition in the current request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Admission {
    /// The partition is not throttled, or it is in sync.
    #[default]
    Free,
    /// The request omits the partition, which waits for its turn.
    Withheld,
    /// The request has the partition, with a size limit from the quota.
    Granted,
}

/// The place of a waiting partition in the queue. The smallest is next.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    turn_ended: Option<Instant>,
    pub(super) key: PartitionKey,
    was_passed_over: bool,
    batch_bytes: usize,
}

/// The high watermarks of the leader in two of its responses.
#[derive(Clone, Copy, Debug)]
struct HighWatermarks {
    earlier: ReportedOffset,
    last: ReportedOffset,
}

#[derive(Clone, Copy, Debug)]
struct ReportedOffset {
    offset: i64,
    received: Instant,
}

/// The state of one followed partition.
#[derive(Debug, Default)]
pub(super) struct FollowerThrottle {
    pub(super) admission: Admission,
    committed: Option<HighWatermarks>,
    /// The mean size of the batches in the last granted response; 0 before it.
    batch_bytes: usize,
    /// Since when all requests have had the partition without getting its records.
    turn_began: Option<Instant>,
    turn_ended: Option<Instant>,
    /// Whether the last request with the partition has brought none of its records.
    was_passed_over: bool,
}

impl FollowerThrottle {
    /// Whether the leader may count this follower for the high watermark, before the metadata has
    /// it in the ISR. The leader does so once a fetch reaches its log end as of the previous fetch,
    /// which is not below the high watermark of the response before that. From then on the high
    /// watermark waits for the follower, for up to `replica.lag.time.max.ms`. The earlier response
    /// therefore still decides during that time, unless the high watermark rises.
    pub(super) fn keeps_pace(&self, log_end_offset: i64) -> bool {
        self.committed
            .is_some_and(|it| log_end_offset >= it.earlier.offset)
    }

    /// Keeps the partition out of the next request until it gets a grant. A turn without records
    /// ends after `turn_max`, since the leader may throttle this partition and not the others.
    pub(super) fn withhold(
        &mut self,
        key: PartitionKey,
        turn_max: Duration,
        now: Instant,
    ) -> Place {
        if std::mem::replace(&mut self.admission, Admission::Withheld) != Admission::Granted {
            self.turn_began = None;
        }
        if self
            .turn_began
            .take_if(|at| now - *at >= turn_max)
            .is_some()
        {
            self.turn_ended = Some(now);
        }
        Place {
            turn_ended: self.turn_ended,
            key,
            was_passed_over: self.was_passed_over,
            batch_bytes: self.batch_bytes,
        }
    }

    /// Admits the partition to the next request, and returns its size limit there.
    pub(super) fn grant(&mut self, bytes: usize, now: Instant) -> i32 {
        self.admission = Admission::Granted;
        self.turn_began.get_or_insert(now);
        self.was_passed_over = true;
        let batch = self.batch_bytes.max(1);
        let bytes = bytes.div_ceil(batch).max(BATCHES_MIN).saturating_mul(batch);
        bytes.try_into().unwrap_or(i32::MAX)
    }

    /// Stores the leader's high watermark for `keeps_pace`. If a granted partition has received
    /// records, this also ends its turn and stores the size of its batches.
    pub(super) fn record_response(
        &mut self,
        records: &FetchedRecords,
        lag_max: Duration,
        now: Instant,
    ) {
        let this = ReportedOffset {
            offset: records.high_watermark,
            received: now,
        };
        let earlier = self.committed.map_or(this, |it| it.earlier);
        let last = self.committed.map_or(this, |it| it.last);

        // If the high watermark stands still, the leader may be waiting for this follower. The
        // earlier response is then kept, so that the follower is not throttled while it delays
        // producers (see `keeps_pace`).
        let may_be_awaited = this.offset == last.offset && now - earlier.received <= lag_max;
        self.committed = Some(HighWatermarks {
            earlier: if may_be_awaited { earlier } else { last },
            last: this,
        });
        if self.admission != Admission::Granted {
            return;
        }
        let batches = AnyBatches::new(&records.batches).flatten();
        let (count, bytes) = batches.fold((0, 0), |(count, sum), it| {
            (count + 1, sum + it.bytes().len())
        });
        if count > 0 {
            self.batch_bytes = bytes.div_ceil(count);
            self.turn_began = None;
            self.turn_ended = Some(now);
            self.was_passed_over = false;
        }
    }
}

/// Keeps the partitions that share a grant: those that have waited longest.
pub(super) fn choose(waiting: &mut Vec<Place>, granted: usize, settings: &FetchSettings) {
    if granted == usize::MAX {
        return;
    }
    let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0).max(1);
    // Only the first partition with records gets a batch that exceeds its limit.
    let goes_alone =
        |it: &Place| it.was_passed_over || it.batch_bytes > size(settings.partition_bytes_max);
    let count = if waiting.iter().min().is_some_and(goes_alone) {
        1
    } else {
        granted
            .min(size(settings.response_bytes_max))
            .div_ceil(size(settings.partition_bytes_max))
    };
    if count < waiting.len() {
        waiting.select_nth_unstable(count);
        waiting.truncate(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::{NodeId, TopicId, Uuid};
    use barnabas_log::testkit::batch;
    use barnabas_os::clock;

    const TURN: Duration = Duration::from_millis(500);
    const LAG_MAX: Duration = Duration::from_secs(30);

    const SETTINGS: FetchSettings = FetchSettings {
        follower: NodeId(2),
        broker_epoch: 7,
        min_bytes: 1,
        response_bytes_max: 2000,
        partition_bytes_max: 1000,
    };

    /// The partitions of the next request.
    fn request(partitions: &mut [FollowerThrottle], granted: usize, now: Instant) -> Vec<usize> {
        let indexed = (0..).zip(&mut *partitions);
        let places = indexed.map(|(index, it)| it.withhold((TopicId(Uuid::ONE), index), TURN, now));
        let mut waiting = places.collect();
        choose(&mut waiting, granted, &SETTINGS);
        let chosen = waiting.iter().map(|it| it.key.1.try_into().unwrap());
        let mut chosen: Vec<usize> = chosen.collect();
        chosen.sort_unstable();
        for index in &chosen {
            partitions[*index].grant(granted, now);
        }
        chosen
    }

    fn response(high_watermark: i64, batches: &[u8]) -> FetchedRecords {
        FetchedRecords {
            batches: batches.to_vec().into(),
            high_watermark,
            log_start_offset: 0,
        }
    }

    #[test]
    fn partitions_share_a_large_grant_but_one_that_got_nothing_goes_alone() {
        let mut partitions = <[FollowerThrottle; 3]>::default();
        let mut now = clock::now();
        let turns = [(1, 0), (1000, 1), (9999, 0), (1001, 2), (usize::MAX, 1)];
        let requests = turns.map(|(granted, served)| {
            let chosen = request(&mut partitions, granted, now);
            now += TURN / 10;
            partitions[served].record_response(&response(99, &batch(3, 7)), LAG_MAX, now);
            chosen
        });
        assert_eq!(requests, [&[0][..], &[1], &[0, 2], &[2], &[0, 1, 2]]);
    }

    #[test]
    fn partitions_whose_batches_exceed_the_fetch_size_go_one_by_one() {
        let mut partitions = <[FollowerThrottle; 2]>::default();
        let mut now = clock::now();
        for (granted, next) in [(1, 0), (1, 1), (9999, 0), (9999, 1)] {
            assert_eq!(request(&mut partitions, granted, now), [next]);
            now += TURN / 10;
            partitions[next].record_response(&response(99, &batch(1, 1500)), LAG_MAX, now);
        }
    }

    #[test]
    fn a_partition_that_gets_no_records_keeps_its_turn_for_a_while() {
        let mut partitions = <[FollowerThrottle; 3]>::default();
        let now = clock::now();
        let at = |halves| request(&mut partitions, 1, now + TURN * halves / 2);
        assert_eq!([0, 1, 2, 3, 4].map(at), [[0], [0], [1], [1], [2]]);
    }

    #[test]
    fn a_follower_keeps_pace_if_it_has_what_was_committed_one_response_earlier() {
        let mut throttle = FollowerThrottle::default();
        assert!(!throttle.keeps_pace(0));
        for (committed, required) in [(10, 10), (20, 10), (30, 20)] {
            throttle.record_response(&response(committed, &[]), LAG_MAX, clock::now());
            assert!(throttle.keeps_pace(required) && !throttle.keeps_pace(required - 1));
        }
    }

    #[test]
    fn a_follower_keeps_pace_for_as_long_as_the_high_watermark_may_wait_for_it() {
        let mut throttle = FollowerThrottle::default();
        let start = clock::now();
        let paces = [(10, 0), (20, 1), (20, 2), (20, 30), (20, 31)].map(|(committed, second)| {
            let now = start + Duration::from_secs(second);
            throttle.record_response(&response(committed, &[]), LAG_MAX, now);
            throttle.keeps_pace(15)
        });
        assert_eq!(paces, [true, true, true, true, false]);
    }

    #[test]
    fn a_request_asks_for_several_whole_batches() {
        let mut throttle = FollowerThrottle::default();
        let one = batch(3, 7);
        let now = clock::now();
        assert_eq!(throttle.grant(10, now), 10);
        let cut = &one.repeat(3)[..3 * one.len() - 1];
        throttle.record_response(&response(99, cut), LAG_MAX, now);
        let mut limit = |granted| usize::try_from(throttle.grant(granted, now)).unwrap();
        assert_eq!(limit(10), 4 * one.len());
        assert_eq!(limit(6 * one.len() + 1), 7 * one.len());
        assert_eq!(throttle.grant(usize::MAX, now), i32::MAX);
    }
}
