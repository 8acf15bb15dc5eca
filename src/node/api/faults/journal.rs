//! The latest requests of clients, in the order of their arrival. An entry has names and error
//! codes, and nothing else of a request or its response.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;

use super::selection::{ApiCatalog, Match, MatchError, Part, RequestOutline};
use super::table::FaultId;
use barnabas_protocol::error::ErrorCode;

/// The oldest entries are dropped above either of these limits.
const ENTRIES_MAX: usize = 20_000;
const BYTES_MAX: usize = 16 << 20;
/// The most memory for the parts (partitions, topics, groups, transactions) of one entry. Further
/// parts are omitted, so that one large request does not displace all others.
const PARTS_BYTES_MAX: usize = 128 << 10;

pub struct Journal {
    apis: ApiCatalog,
    ring: Mutex<Ring>,
}

#[derive(Default)]
struct Ring {
    /// The entries have consecutive sequence numbers, which end with `last_sequence`.
    entries: VecDeque<Entry>,
    last_sequence: u64,
    bytes: usize,
    /// The number of entries that the limits have displaced since the journal was last cleared.
    dropped: u64,
}

#[derive(Clone, Debug)]
pub struct Entry {
    /// Rises from 1, and continues when the journal is cleared.
    pub sequence: u64,
    pub time_ms: i64,
    pub request: Arc<RequestOutline>,
    pub omitted_parts: usize,
    pub fault: Option<FaultId>,
    pub outcome: Outcome,
    /// The distinct errors of the response, also if a fault has discarded the response.
    pub errors: Vec<ErrorCode>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Pending,
    Responded,
    /// A Produce request with acks=0 was executed.
    NoResponse,
    /// The connection was closed before the response.
    Disconnected,
}

/// The result of a query.
pub struct Excerpt {
    pub entries: Vec<Entry>,
    /// The number of matching entries, including those beyond the limit.
    pub count: usize,
    /// The number of requests after the given sequence number whose entries were displaced, whether
    /// they would have matched or not.
    pub dropped: u64,
    pub last_sequence: u64,
}

impl Journal {
    pub(super) fn new(apis: ApiCatalog) -> Self {
        Self {
            apis,
            ring: Mutex::default(),
        }
    }

    /// Returns the first `limit` entries that match `selection` and have a sequence number above
    /// `after`.
    pub fn query(
        &self,
        selection: &Match,
        after: u64,
        limit: usize,
    ) -> Result<Excerpt, MatchError> {
        self.apis.check(selection)?;
        let ring = self.ring.lock();
        let entries = ring.entries.iter();
        let mut fitting = entries.filter(|it| it.sequence > after && selection.fits(&it.request));
        let entries: Vec<Entry> = fitting.by_ref().take(limit).cloned().collect();
        let last_dropped = ring.last_sequence - ring.entries.len() as u64;
        Ok(Excerpt {
            count: entries.len() + fitting.count(),
            entries,
            dropped: ring.dropped.min(last_dropped.saturating_sub(after)),
            last_sequence: ring.last_sequence,
        })
    }

    pub fn last_sequence(&self) -> u64 {
        self.ring.lock().last_sequence
    }

    /// Whether a request of these APIs, up to the sequence number `last`, is still being executed.
    pub fn has_pending(&self, apis: &[&str], last: u64) -> bool {
        let ring = self.ring.lock();
        let mut entries = ring.entries.iter().take_while(|it| it.sequence <= last);
        entries.any(|it| it.outcome == Outcome::Pending && apis.contains(&it.request.api))
    }

    /// Removes all entries, and returns the last sequence number.
    pub fn clear(&self) -> u64 {
        let mut ring = self.ring.lock();
        *ring = Ring {
            last_sequence: ring.last_sequence,
            ..Ring::default()
        };
        ring.last_sequence
    }

    /// Adds a pending request, and returns its sequence number.
    pub(super) fn add(&self, request: &RequestOutline, time_ms: i64) -> u64 {
        let mut parts_bytes = 0;
        let fits = |part: &&Part| {
            parts_bytes += bytes_of(part);
            parts_bytes <= PARTS_BYTES_MAX
        };
        let kept = request.parts.iter().take_while(fits).count();
        let outline = RequestOutline {
            client: request.client.clone(),
            parts: request.parts[..kept].to_vec(),
            ..*request
        };
        let bytes = outline.client.len() + outline.parts.iter().map(bytes_of).sum::<usize>();
        let mut ring = self.ring.lock();
        while ring.entries.len() >= ENTRIES_MAX || ring.bytes + bytes > BYTES_MAX {
            let oldest = ring.entries.pop_front().expect("one entry always fits");
            ring.bytes -= oldest.bytes;
            ring.dropped += 1;
        }
        ring.last_sequence += 1;
        ring.bytes += bytes;
        let sequence = ring.last_sequence;
        ring.entries.push_back(Entry {
            sequence,
            time_ms,
            request: Arc::new(outline),
            omitted_parts: request.parts.len() - kept,
            fault: None,
            outcome: Outcome::Pending,
            errors: Vec::new(),
            bytes,
        });
        sequence
    }

    /// Changes an entry, unless it was dropped or cleared.
    pub(super) fn update(&self, sequence: u64, change: impl FnOnce(&mut Entry)) {
        let mut ring = self.ring.lock();
        let later = usize::try_from(ring.last_sequence - sequence).unwrap_or(usize::MAX);
        if let Some(entry) = ring.entries.iter_mut().nth_back(later) {
            change(entry);
        }
    }
}

/// The memory of a part. It is an upper bound, since the partitions of a topic share their names.
fn bytes_of(part: &Part) -> usize {
    let names = [&part.topic, &part.group, &part.transactional_id];
    size_of::<Part>()
        + names
            .into_iter()
            .flatten()
            .map(|it| it.len())
            .sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::NodeId;

    fn journal() -> Journal {
        Journal::new(ApiCatalog::new([]))
    }

    fn request(client: &str, partitions: i32) -> RequestOutline {
        let topic = Part::of_topic("orders");
        RequestOutline {
            api: "Produce",
            version: 9,
            node: NodeId(1),
            client: client.to_owned(),
            parts: (0..partitions).map(|it| topic.with_partition(it)).collect(),
        }
    }

    fn all(journal: &Journal, after: u64) -> Excerpt {
        journal.query(&Match::default(), after, usize::MAX).unwrap()
    }

    #[test]
    fn a_full_journal_reports_the_dropped_requests_after_a_sequence_number() {
        let journal = journal();
        for _ in 0..ENTRIES_MAX + 10 {
            journal.add(&request("shop", 1), 0);
        }
        let excerpt = all(&journal, 0);
        assert_eq!((excerpt.count, excerpt.dropped), (ENTRIES_MAX, 10));
        assert_eq!(excerpt.entries[0].sequence, 11);
        assert_eq!([7, 10, 11].map(|it| all(&journal, it).dropped), [3, 0, 0]);
    }

    #[test]
    fn large_requests_are_bounded_by_their_bytes() {
        let journal = journal();
        let large = request(&"c".repeat(32_767), 3000);
        for _ in 0..200 {
            journal.add(&large, 0);
        }
        let excerpt = all(&journal, 0);
        assert!(excerpt.dropped > 0 && journal.ring.lock().bytes <= BYTES_MAX);
        assert_eq!(excerpt.count as u64 + excerpt.dropped, 200);
        let entry = &excerpt.entries[0];
        assert!(entry.omitted_parts > 0);
        assert_eq!(entry.request.parts.len() + entry.omitted_parts, 3000);
    }

    #[test]
    fn a_request_from_before_a_clearing_changes_no_later_entry() {
        let journal = journal();
        let old = journal.add(&request("old", 1), 0);
        journal.clear();
        let new = journal.add(&request("new", 1), 0);
        journal.update(old, |entry| entry.outcome = Outcome::Disconnected);
        let excerpt = all(&journal, 0);
        assert_eq!((new, excerpt.count, excerpt.dropped), (2, 1, 0));
        assert_eq!(excerpt.entries[0].outcome, Outcome::Pending);
        journal.update(new, |entry| entry.outcome = Outcome::Responded);
        assert_eq!(all(&journal, 0).entries[0].outcome, Outcome::Responded);
    }
}
