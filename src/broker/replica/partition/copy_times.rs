//! Remembers roughly when a mirror has copied the records of a partition; without I/O.

/// A window has at most this many samples. So a record can count as older than it is by this part of
/// the window, but never as younger.
const SAMPLES_PER_WINDOW: i64 = 16;

#[derive(Debug)]
pub(super) struct CopyTimes {
    samples: Vec<Sample>,
}

/// The records from this offset on were copied at this time or later.
#[derive(Debug)]
struct Sample {
    offset: i64,
    time_ms: i64,
}

impl CopyTimes {
    /// Counts all present records as copied at this time.
    pub(super) fn since(time_ms: i64) -> Self {
        Self {
            samples: vec![Sample { offset: 0, time_ms }],
        }
    }

    /// Notes an append to a log that ends at `end`. Returns the offset from which on all its records
    /// were copied within the last `window_ms`.
    pub(super) fn note_append(&mut self, end: i64, now_ms: i64, window_ms: i64) -> i64 {
        let age_ms = |it: &Sample| now_ms.saturating_sub(it.time_ms);
        let samples = &mut self.samples;
        samples.retain(|it| it.offset <= end && age_ms(it) < window_ms);
        let recent_from = samples.first().map_or(end, |it| it.offset);
        let last = samples.last();
        if last.is_none_or(|it| age_ms(it) > window_ms / SAMPLES_PER_WINDOW) {
            samples.push(Sample {
                offset: end,
                time_ms: now_ms,
            });
        }
        recent_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_grow_old_although_appends_never_pause() {
        let mut times = CopyTimes::since(0);
        for now_ms in 0..10_000 {
            // One record is copied in each millisecond.
            let recent_from = times.note_append(now_ms, now_ms, 1600);
            let exactly = (now_ms - 1599).max(0);
            assert!((exactly..=exactly + 100).contains(&recent_from), "{now_ms}");
        }
        assert!(times.samples.len() <= 16);
    }

    #[test]
    fn after_a_pause_all_records_are_old() {
        let mut times = CopyTimes::since(0);
        assert_eq!(times.note_append(50, 1600, 1600), 50);
        assert_eq!(times.note_append(60, 1700, 1600), 50);
    }
}
