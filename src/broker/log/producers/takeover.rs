//! Unknown producers at a leader that has just taken over.
//!
//! Java's producer sends to a new leader while its earlier batches are still on their way to the
//! former one. A log that does not know the producer would accept the later batch, and could then
//! never store the earlier ones.
//!
//! So the new leader refuses such a batch once. The producer then retries, beginning with its
//! oldest unacknowledged batch. If the same batch comes again, there is no earlier one: the
//! producer is unknown only because its state has expired, and the batch is accepted.

use barnabas_base::FastMap;
use barnabas_protocol::records::batch::BatchHeader;
use barnabas_protocol::refused_batches::REQUEST_TIME_MAX;

/// The largest number of refused producers that are remembered. Further ones may begin with any
/// batch, as in Kafka.
const PRODUCERS_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Takeover {
    /// When this node became the leader.
    time_ms: i64,
    /// The first refused sequence of each producer.
    refused: FastMap<i64, i32>,
}

impl Takeover {
    pub(crate) fn at(time_ms: i64) -> Self {
        Self {
            time_ms,
            refused: FastMap::default(),
        }
    }

    /// Whether all requests to the former leader have ended.
    pub(crate) fn is_over(&self, now_ms: i64) -> bool {
        u128::from(self.time_ms.abs_diff(now_ms)) > REQUEST_TIME_MAX.as_millis()
    }

    /// Decides whether an unknown producer may begin with this batch. A refusal is recorded, so
    /// that the retry is accepted.
    pub(crate) fn admits(&mut self, batch: &BatchHeader) -> bool {
        let id = batch.producer_id;
        let sequence = batch.base_sequence;

        // After a refusal, the producer retries from its oldest unacknowledged batch. A sequence
        // that is not above the refused one is that retry, and is accepted. A higher one was sent
        // before the producer saw the refusal. Sequence 0 has no earlier batch.
        match self.refused.get(&id) {
            Some(first) if sequence <= *first => self.refused.remove(&id).is_some(),
            Some(_) => false,
            None if sequence == 0 || self.refused.len() == PRODUCERS_MAX => true,
            None => {
                self.refused.insert(id, sequence);
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LogConfig;
    use crate::testkit::{client_append, open_crashed, producer_batch};
    use barnabas_os::testkit::TempDir;

    #[test]
    fn a_new_leader_takes_an_unknown_producer_at_its_first_or_a_repeated_batch() {
        for (age_ms, sequences, expected) in [
            (0, [1, 0, 1], [false, true, true]),
            (0, [0, 1, 2], [true; 3]),
            (0, [8, 9, 8], [false, false, true]),
            (61_000, [8, 9, 10], [true; 3]),
        ] {
            let dir = TempDir::new();
            let mut log = open_crashed(dir.path(), LogConfig::default());
            log.record_takeover(client_append(0).now_ms - age_ms);
            let batches = sequences.map(|sequence| producer_batch(7).sequence(sequence).records(1));
            assert_eq!(
                batches.map(|it| log.append(&it, client_append(0)).is_ok()),
                expected
            );
        }
    }

    #[test]
    fn only_a_limited_number_of_producers_is_refused_at_a_time() {
        let mut takeover = Takeover::at(0);
        let mut admits = |id| {
            let batch = producer_batch(id).sequence(5).records(1);
            takeover.admits(&BatchHeader::parse(&batch).unwrap())
        };
        assert!(!(0..).take(PRODUCERS_MAX).any(&mut admits));
        assert!(admits(1000));
        assert!(admits(0), "the retry frees a place");
        assert!(!admits(1001));
    }

    #[test]
    fn a_takeover_lasts_as_long_as_a_request_even_if_the_clock_is_set_back() {
        let takeover = Takeover::at(0);
        let last_ms = i64::try_from(REQUEST_TIME_MAX.as_millis()).unwrap();
        assert!(!takeover.is_over(last_ms) && !takeover.is_over(-last_ms));
        assert!(takeover.is_over(last_ms + 1) && takeover.is_over(-last_ms - 1));
    }
}
