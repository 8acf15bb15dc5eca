//! Limits the rate of log lines that clients can cause, such as those about refusals.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::clock;

/// The number of lines that one limit admits in each interval.
const LINES_MAX: u32 = 100;
const INTERVAL: Duration = Duration::from_secs(10);

/// Admits the first lines of each interval, and counts the others.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Interval>);

#[derive(Debug, Default)]
struct Interval {
    end: Option<Instant>,
    admitted: u32,
    omitted: u64,
}

/// The permission to write one line.
#[derive(Debug, PartialEq, Eq)]
pub struct AdmittedLine {
    /// The number of lines that were left out since the previous one. As a field of a log line,
    /// `None` prints nothing.
    pub omitted: Option<u64>,
}

impl LogLimit {
    /// Returns `None` if the line must be left out.
    pub fn admit(&self) -> Option<AdmittedLine> {
        let now = clock::now();
        let mut interval = self.0.lock();
        if interval.end.is_none_or(|end| end <= now) {
            interval.end = Some(now + INTERVAL);
            interval.admitted = 0;
        }
        if interval.admitted == LINES_MAX {
            interval.omitted += 1;
            return None;
        }
        interval.admitted += 1;
        let omitted = Some(std::mem::take(&mut interval.omitted)).filter(|count| *count > 0);
        Some(AdmittedLine { omitted })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_line_after_a_flood_counts_the_omitted_ones() {
        let limit = LogLimit::default();
        let admitted = (0..LINES_MAX + 7).filter_map(|_| limit.admit());
        assert_eq!(admitted.filter(|it| it.omitted.is_none()).count(), 100);
        clock::sleep(INTERVAL).await;
        assert_eq!(limit.admit(), Some(AdmittedLine { omitted: Some(7) }));
        assert_eq!(limit.admit(), Some(AdmittedLine { omitted: None }));
    }
}
