//! Chooses the topics, partitions, groups and clients that get series when there are more than the cap.
//!
//! Something is *listed* if it has series of its own in a scrape. The *cap* is the most that may be
//! listed (see `caps`).

use std::cmp::Reverse;
use std::hash::Hash;
use std::time::{Duration, Instant};

use barnabas_base::FastMap;
use barnabas_base::order::least_positions;

/// Traffic counts half after this time. Scores depend on time and not on the number of scrapes, so
/// several servers can scrape one node.
const HALF_LIFE: Duration = Duration::from_secs(60);
/// A newcomer needs this many times the traffic of a listed one, so that series do not come and go
/// under an even load.
const ADVANTAGE_OF_LISTED: f64 = 2.0;

/// Lags below this many records, which come and go in a healthy group, displace no listed one.
const LAG_FLOOR: f64 = 10_000.0;

/// What decides whether something is listed.
pub(super) struct Candidate<K> {
    pub(super) key: K,
    /// The bytes that were written and read so far.
    pub(super) traffic: u64,
    /// Decides among candidates without recent traffic.
    pub(super) precedence: Precedence,
    /// Whether it needs attention, like an under-replicated partition. Such candidates get up to
    /// half of the cap before traffic decides.
    pub(super) is_troubled: bool,
}

/// Orders candidates of equal traffic: leaders come before the others, and then the larger ones.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Precedence {
    pub(super) is_leader: bool,
    /// The size in bytes, or another measure of importance.
    pub(super) weight: u64,
}

impl Precedence {
    /// The precedence of a candidate that is no replica, and so never a leader.
    pub(super) fn by_weight(weight: u64) -> Self {
        Self {
            is_leader: false,
            weight,
        }
    }
}

/// The recent traffic of the candidates of the last scrape, if they were too many.
pub(super) struct Ranking<K> {
    scores: FastMap<K, Score>,
    updated: Option<Instant>,
}

/// The state of a candidate: its traffic counter at the last scrape, and its decaying recent
/// traffic.
#[derive(Clone, Copy, Default)]
struct Score {
    traffic: u64,
    recent_traffic: f64,
    is_listed: bool,
}

impl<K> Default for Ranking<K> {
    fn default() -> Self {
        Self {
            scores: FastMap::default(),
            updated: None,
        }
    }
}

impl<K: Hash + Ord> Ranking<K> {
    /// Returns at most `cap` of the items, in their order.
    pub(super) fn choose<T>(
        &mut self,
        now: Instant,
        cap: usize,
        items: Vec<T>,
        describe: impl Fn(&T) -> Candidate<K>,
    ) -> Vec<T> {
        let before = std::mem::take(self);
        if items.len() <= cap {
            return items;
        }
        let elapsed = before.updated.map_or(Duration::ZERO, |at| now - at);
        let decay = 0.5_f64.powf(elapsed.div_duration_f64(HALF_LIFE));
        let scored = items.iter().map(describe).enumerate().map(|(at, it)| {
            let known = before.scores.get(&it.key).copied().unwrap_or_default();
            Scored {
                position: at,
                score: known.after(decay, it.traffic),
                candidate: it,
            }
        });
        let scored: Vec<_> = scored.collect();
        let troubled = best(scored.iter().filter(|it| it.candidate.is_troubled), cap / 2);
        let mut is_listed = vec![false; items.len()];
        let mut places = cap;
        for chosen in troubled.into_iter().chain(best(scored.iter(), cap)) {
            if places > 0 && !std::mem::replace(&mut is_listed[chosen.position], true) {
                places -= 1;
            }
        }
        self.updated = Some(now);
        for it in scored.into_iter().filter(|it| it.score.traffic > 0) {
            let score = Score {
                is_listed: is_listed[it.position],
                ..it.score
            };
            self.scores.insert(it.candidate.key, score);
        }
        let listed = items.into_iter().zip(is_listed).filter(|(_, is)| *is);
        listed.map(|(item, _)| item).collect()
    }
}

/// A candidate with its position among the items.
struct Scored<K> {
    position: usize,
    score: Score,
    candidate: Candidate<K>,
}

/// The `count` candidates with the highest ranks, in that order. The others are not sorted.
fn best<'a, K: Ord>(all: impl Iterator<Item = &'a Scored<K>>, count: usize) -> Vec<&'a Scored<K>> {
    // Floats that are not negative have the order of their bits.
    let rank = |it: &Scored<K>| (it.score.rank().to_bits(), it.candidate.precedence);
    let ranked = Vec::from_iter(all.map(|it| (rank(it), it)));
    let key = |at: usize| {
        let (rank, scored) = ranked[at];
        (Reverse(rank), &scored.candidate.key)
    };
    let best = least_positions(ranked.len(), count, &|a, b| key(a).cmp(&key(b)));
    best.into_iter().map(|at| ranked[at].1).collect()
}

impl Score {
    /// The score after a scrape that reads the counter `traffic`. Earlier traffic is scaled by
    /// `decay`.
    fn after(self, decay: f64, traffic: u64) -> Self {
        // A counter starts again when its client returns.
        let new = traffic.checked_sub(self.traffic).unwrap_or(traffic);
        Self {
            traffic,
            recent_traffic: self.recent_traffic * decay + new as f64,
            ..self
        }
    }

    fn rank(self) -> f64 {
        let factor = if self.is_listed {
            ADVANTAGE_OF_LISTED
        } else {
            1.0
        };
        (self.recent_traffic * factor).floor()
    }
}

/// The groups or offsets that the last scrape has listed, if they were too many.
pub(super) struct Laggards<K>(FastMap<K, ()>);

impl<K> Default for Laggards<K> {
    fn default() -> Self {
        Self(FastMap::default())
    }
}

impl<K: Hash + Eq> Laggards<K> {
    /// Returns at most `cap` of the items, in their order. `describe` returns a key and a lag.
    pub(super) fn choose<T>(
        &mut self,
        cap: usize,
        items: impl IntoIterator<Item = T>,
        describe: impl Fn(&T) -> (K, f64),
    ) -> Vec<T> {
        let before = std::mem::take(&mut self.0);
        let mut items = items.into_iter();
        let first = Vec::from_iter(items.by_ref().take(cap.saturating_add(1)));
        if first.len() <= cap {
            return first;
        }
        let rank = |(key, lag): (K, f64)| {
            if before.contains_key(&key) {
                (lag + LAG_FLOOR) * ADVANTAGE_OF_LISTED
            } else {
                lag
            }
        };
        // Floats that are not negative have the order of their bits.
        let ranked = first
            .into_iter()
            .chain(items)
            .map(|it| (rank(describe(&it)).abs().to_bits(), it));
        let listed = largest(ranked, cap, |(rank, _)| *rank);
        self.0
            .extend(listed.iter().map(|(_, it)| (describe(it).0, ())));
        listed.into_iter().map(|(_, item)| item).collect()
    }
}

/// Keeps the `cap` items with the largest keys, in their order. Earlier items win a tie. Only a few
/// times as many are in memory at once.
pub(super) fn largest<T, K: Ord>(
    items: impl IntoIterator<Item = T>,
    cap: usize,
    key: impl Fn(&T) -> K,
) -> Vec<T> {
    let mut items = items.into_iter().peekable();
    let mut kept = Vec::new();
    while items.peek().is_some() {
        kept.extend(items.by_ref().take(cap.saturating_mul(3).max(1)));
        kept = keep_largest(kept, cap, &key);
    }
    kept
}

/// One round of `largest`, on items that are all in memory.
fn keep_largest<T, K: Ord>(mut items: Vec<T>, cap: usize, key: impl Fn(&T) -> K) -> Vec<T> {
    if items.len() <= cap {
        return items;
    }
    let mut is_kept = vec![false; items.len()];
    for at in least_positions(items.len(), cap, &|a, b| {
        key(&items[b]).cmp(&key(&items[a]))
    }) {
        is_kept[at] = true;
    }
    let mut is_kept = is_kept.into_iter();
    items.retain(|_| is_kept.next() == Some(true));
    items
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    /// The indexes of the chosen ones among these totals; those from `troubled` on are in trouble.
    fn chosen(
        ranking: &mut Ranking<usize>,
        now: Instant,
        totals: &[u64],
        troubled: usize,
    ) -> Vec<usize> {
        ranking.choose(now, 2, (0..totals.len()).collect(), |at| Candidate {
            key: *at,
            traffic: totals[*at],
            precedence: Precedence::default(),
            is_troubled: *at >= troubled,
        })
    }

    #[test]
    fn recent_traffic_displaces_old_traffic_but_slightly_more_does_not() {
        let mut ranking = Ranking::default();
        let start = clock::now();
        assert_eq!(
            chosen(&mut ranking, start, &[0, 9000, 1000, 900], 9),
            [1, 2]
        );
        assert_eq!(
            chosen(&mut ranking, start, &[0, 9000, 1000, 1500], 9),
            [1, 2]
        );
        let later = start + 10 * HALF_LIFE;
        assert_eq!(
            chosen(&mut ranking, later, &[500, 9000, 1000, 2000], 9),
            [0, 3]
        );
    }

    #[test]
    fn trouble_takes_half_of_the_places_and_leaves_the_busiest() {
        let chosen = chosen(&mut Ranking::default(), clock::now(), &[80, 90, 1, 2, 0], 2);
        assert_eq!(chosen, [1, 3]);
    }

    #[test]
    fn only_present_candidates_with_traffic_are_remembered() {
        let mut ranking = Ranking::default();
        let now = clock::now();
        chosen(&mut ranking, now, &[7; 1000], 1000);
        chosen(&mut ranking, now, &[7, 7, 0, 7], 9);
        assert_eq!(ranking.scores.len(), 3);
        chosen(&mut ranking, now, &[7, 7], 9);
        assert_eq!(ranking.scores.capacity(), 0);
    }

    #[test]
    fn only_a_much_larger_lag_displaces_a_listed_one() {
        let mut laggards = Laggards::default();
        let mut chosen = |lags: [f64; 3]| laggards.choose(1, vec![0, 1, 2], |at| (*at, lags[*at]));
        assert_eq!(chosen([3.0, 50.0, 9.0]), [1]);
        assert_eq!(chosen([900.0, 0.0, 5000.0]), [1]);
        assert_eq!(chosen([1.5e6, 1e6, 0.0]), [1]);
        assert_eq!(chosen([3e6, 1e6, 0.0]), [0]);
    }

    #[test]
    fn the_largest_keep_their_order() {
        assert_eq!(largest(vec![3, 9, 1, 5, 3], 3, |it| *it), [3, 9, 5]);
        assert_eq!(largest(0..100, 2, |it| it % 30), [29, 59]);
        assert_eq!(largest(vec![3, 9], 0, |it| *it), [0; 0]);
    }
}
