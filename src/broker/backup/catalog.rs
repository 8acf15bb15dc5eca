//! The names of the objects, and what follows from a list of them: which cut a restore takes, what
//! is missing, and what may be deleted.
//!
//! A *cut* is a consistent snapshot of the cluster, which names the *packs* that hold its record
//! batches. The *coordinator* is the broker that writes cuts, and a *sweep* deletes expired ones.
//!
//! ```text
//! backup/cuts/GENERATION-EPOCH-NUMBER-TIME.KIND
//! backup/packs/GENERATION-EPOCH-NUMBER-ID.PART
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::cut::{Cut, CutId, Pack};
use crate::fault::Fault;
use barnabas_base::Uuid;

/// The prefix of the objects that describe the cuts.
pub const CUTS: &str = "backup/cuts";
const PACKS: &str = "backup/packs";
/// The epoch of a *founding* cut: the one that a restore writes to start a new generation. A
/// coordinator uses its leader epoch plus one, so its cuts always sort after the founding one.
pub(crate) const FOUNDING_EPOCH: i32 = 0;

/// What the name of a cut's object contains. It is enough to choose a cut without downloading any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CutName {
    pub id: CutId,
    pub time_ms: i64,
    /// Whether all logs reach the offsets of one consistent snapshot. If not, some end earlier than
    /// others, and a transaction may be saved only in part.
    pub is_complete: bool,
}

impl fmt::Display for CutId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:04}-{:010}-{:010}",
            self.generation, self.epoch, self.number
        )
    }
}

impl fmt::Display for CutName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_complete {
            "complete"
        } else {
            "incomplete"
        };
        write!(f, "{CUTS}/{}-{}.{kind}", self.id, self.time_ms)
    }
}

impl CutName {
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let parts = NameParts::of(key, CUTS)?;
        let name = Self {
            id: parts.cut,
            time_ms: parts.label.parse().ok()?,
            is_complete: parts.suffix == "complete",
        };
        (name.to_string() == key).then_some(name)
    }

    pub fn is_founding(self) -> bool {
        self.id.epoch == FOUNDING_EPOCH
    }
}

/// The parts of a name of the form `FOLDER/GENERATION-EPOCH-NUMBER-LABEL.SUFFIX`.
struct NameParts<'a> {
    cut: CutId,
    /// The time of a cut, or the id of a pack.
    label: &'a str,
    /// Whether a cut is complete, or the number of a pack's object.
    suffix: &'a str,
}

impl<'a> NameParts<'a> {
    fn of(key: &'a str, folder: &str) -> Option<Self> {
        let (stem, suffix) = key
            .strip_prefix(folder)?
            .strip_prefix('/')?
            .split_once('.')?;
        let mut fields = stem.splitn(4, '-');
        let id = CutId {
            generation: fields.next()?.parse::<u16>().ok()?.into(),
            epoch: fields.next()?.parse().ok()?,
            number: fields.next()?.parse::<u32>().ok()?.into(),
        };
        Some(Self {
            cut: id,
            label: fields.next()?,
            suffix,
        })
    }
}

impl Cut {
    pub fn name(&self) -> CutName {
        CutName {
            id: self.id,
            time_ms: self.time_ms,
            is_complete: self.is_complete,
        }
    }
}

/// The cut for which an object was written, if it belongs to a pack.
pub fn round_of_pack(key: &str) -> Option<CutId> {
    NameParts::of(key, PACKS).map(|it| it.cut)
}

impl Pack {
    pub(crate) fn key(&self, part: i32) -> String {
        format!("{PACKS}/{}-{}.{part}", self.cut, self.id)
    }

    pub(crate) fn keys(self) -> impl Iterator<Item = String> {
        (0..self.objects).map(move |it| self.key(it))
    }
}

/// The objects in a store.
pub struct Catalog {
    /// Oldest first.
    pub cuts: Vec<CutName>,
    pub sizes: BTreeMap<String, u64>,
    pub(crate) listed_ms: i64,
}

/// The cuts in a store, sorted by what a sweep does with them.
pub(crate) struct SortedCuts<'a> {
    /// The cuts before the horizon that are deleted.
    pub(crate) expired: Vec<CutName>,
    /// The cuts before the horizon that are kept all the same.
    pub(crate) spared: Vec<CutName>,
    /// The horizon and all cuts after it.
    pub(crate) later: &'a [CutName],
}

impl Catalog {
    pub(crate) fn new(listed_ms: i64, objects: impl IntoIterator<Item = (String, u64)>) -> Self {
        let sizes = BTreeMap::from_iter(objects);
        let mut cuts = Vec::from_iter(sizes.keys().filter_map(|it| CutName::parse(it)));
        cuts.sort_unstable();
        Self {
            cuts,
            sizes,
            listed_ms,
        }
    }

    /// The cuts that a restore can take, the best one first.
    pub fn choices(&self, at_ms: Option<i64>, allows_incomplete: bool) -> Vec<CutName> {
        let fits = |it: &CutName| {
            !it.is_founding()
                && (it.is_complete || allows_incomplete)
                && at_ms.is_none_or(|at| it.time_ms <= at)
        };
        // The ids give the true order of cuts, whereas their times come from clocks that may be
        // wrong. So the search ends at the first cut with a time after `at_ms`, even if one behind
        // it claims an earlier time. A time that is still in the future is certainly wrong, and
        // does not end the search.
        let later_ms = at_ms.unwrap_or(i64::MAX).saturating_add(1)..=self.listed_ms;
        let mut earlier = self.cuts.split(|it| later_ms.contains(&it.time_ms));
        earlier
            .next()
            .into_iter()
            .flatten()
            .rev()
            .copied()
            .filter(fits)
            .collect()
    }

    /// How long a restore should wait for another cut, which would prove that the former cluster
    /// still runs. This is 0 unless that cluster has written five cuts within the last ten
    /// intervals, because an idle cluster writes none.
    pub fn wait_for_next_cut_ms(&self, interval_ms: i64) -> i64 {
        let age_ms = |cut: CutName| self.listed_ms.saturating_sub(cut.time_ms).max(0);
        match self.cuts.last_chunk::<5>() {
            // The next cut begins after one interval, and its upload may take another.
            Some(&[first, .., last])
                if age_ms(first) <= 10 * interval_ms && !last.is_founding() =>
            {
                (2 * interval_ms - age_ms(last)).max(0)
            }
            Some(_) | None => 0,
        }
    }

    /// Checks that the store lists all objects of a pack, and that their sizes add up.
    pub(crate) fn check(&self, pack: &Pack) -> Result<(), Fault> {
        let mut bytes = 0;
        for key in pack.keys() {
            bytes += *self
                .sizes
                .get(&key)
                .ok_or_else(|| Fault::Missing(key.clone()))?;
        }
        match pack.objects {
            _ if bytes.cast_signed() == pack.bytes => Ok(()),
            1 => Err(Fault::Damaged(pack.key(0))),
            _ => Err(Fault::Damaged(format!("{} or a later part", pack.key(0)))),
        }
    }

    /// The *horizon*: the last cut up to `since_ms`, which is the start of the retention period. It
    /// is kept together with all later cuts. Without a horizon, nothing expires.
    ///
    /// An operator may have restored the wrong cut, so earlier generations stay for a whole
    /// retention period after a restore. That period is over when the newest generation has a cut
    /// that is old enough, or when the caller itself `has_waited` that long.
    pub(crate) fn horizon(&self, since_ms: i64, has_waited: bool) -> Option<CutName> {
        let generation = self.cuts.last()?.id.generation;
        let oldest = *self.choices(Some(since_ms), true).first()?;
        (has_waited || oldest.id.generation == generation).then_some(oldest)
    }

    /// Sorts the cuts into the expired ones, those that stay before the horizon, and the rest.
    ///
    /// A restore to any time since `since_ms` needs a complete cut, so the last such cut before
    /// that time stays, however old it is. Until a restored cluster has such a cut of its own, its
    /// founding cut stays too. So does the cut that it was restored from, which is recognized by
    /// having the same time.
    pub(crate) fn split_at(&self, horizon: Option<CutName>, since_ms: i64) -> SortedCuts<'_> {
        let (early, later) = self
            .cuts
            .split_at(self.cuts.partition_point(|it| Some(*it) < horizon));
        let complete = self.choices(Some(since_ms), false).first().copied();
        let founding = self
            .cuts
            .iter()
            .rfind(|it| it.is_founding() && Some(**it) > complete);
        let (spared, expired) = early.iter().copied().partition(|it| {
            (it.is_complete && Some(*it) >= complete)
                || founding.is_some_and(|cut| cut.time_ms == it.time_ms)
        });
        SortedCuts {
            expired,
            spared,
            later,
        }
    }

    /// The objects of the packs that no kept cut needs.
    ///
    /// Each cut of a coordinator names only packs of its previous cut, and packs that were written
    /// for itself. So a pack from before the horizon is needed only if a spared cut names it, or
    /// the first kept cut of some coordinator. `used` must contain the packs of those cuts.
    ///
    /// Packs from after the horizon stay even if no cut names them. They may belong to a round that
    /// is still running, or to the cut of a replaced coordinator that has yet to arrive.
    pub(crate) fn garbage(&self, horizon: Option<CutName>, used: &BTreeSet<Uuid>) -> Vec<String> {
        let is_garbage = |key: &&String| {
            NameParts::of(key, PACKS).is_some_and(|pack| {
                horizon.is_some_and(|it| pack.cut <= it.id)
                    && pack.label.parse().is_ok_and(|id| !used.contains(&id))
            })
        };
        self.sizes.keys().filter(is_garbage).cloned().collect()
    }
}

/// The first cut of each coordinator among these sorted cuts.
pub(crate) fn first_of_each_writer(cuts: &[CutName]) -> Vec<CutName> {
    cuts.chunk_by(|a, b| have_same_writer(a.id, b.id))
        .map(|it| it[0])
        .collect()
}

pub(crate) fn have_same_writer(one: CutId, other: CutId) -> bool {
    (one.generation, one.epoch) == (other.generation, other.epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::random::TestRng;

    const NOW_MS: i64 = 1000;

    fn name(generation: i32, epoch: i32, time_ms: i64, is_complete: bool) -> CutName {
        CutName {
            id: CutId {
                generation,
                epoch,
                number: time_ms,
            },
            time_ms,
            is_complete,
        }
    }

    #[test]
    fn a_restore_takes_the_last_complete_cut_of_the_last_writer() {
        let cuts = [
            name(0, 1, 10, true),
            name(0, 1, 50, true),
            name(0, 2, 20, true),
            name(0, 2, 30, false),
            name(1, 0, 10, true),
        ];
        let foreign = ["backup/cuts/notes.txt", "backup/cuts/9-9-9-9.complete"].map(String::from);
        let catalog = Catalog::new(
            NOW_MS,
            cuts.iter()
                .map(ToString::to_string)
                .chain(foreign)
                .map(|it| (it, 1)),
        );
        assert_eq!(catalog.choices(None, false)[0], cuts[2]);
        assert_eq!(catalog.choices(None, true)[0], cuts[3]);
        assert_eq!(catalog.choices(Some(19), false), cuts[..1]);
    }

    #[test]
    fn only_a_busy_cluster_is_expected_to_save_another_cut() {
        let wait_ms = |ages_ms: &[i64], founding: Option<CutName>| {
            let cuts = ages_ms.iter().map(|it| name(0, 1, NOW_MS - it, true));
            let objects = cuts.chain(founding).map(|it| (it.to_string(), 1));
            Catalog::new(NOW_MS, objects).wait_for_next_cut_ms(20)
        };
        assert_eq!(wait_ms(&[85, 65, 45, 25, 5], None), 35);
        assert_eq!(wait_ms(&[190, 150, 100, 30, 28], None), 12, "irregular");
        assert_eq!(wait_ms(&[130, 110, 90, 70, 50], None), 0, "stopped");
        assert_eq!(wait_ms(&[45, 25, 5], None), 0, "a short trial");
        assert_eq!(wait_ms(&[900, 600, 300, 25, 5], None), 0, "mostly idle");
        let founding = name(1, 0, NOW_MS - 5, true);
        assert_eq!(wait_ms(&[85, 65, 45, 25, 5], Some(founding)), 0);
    }

    #[test]
    fn cuts_expire_only_behind_a_complete_one_of_the_present_cluster() {
        let cuts = [
            name(0, 1, 10, true),
            name(0, 2, 20, true),
            name(0, 2, 30, false),
            name(1, 0, 10, true),
            name(1, 1, 90, true),
        ];
        let expired = |count: usize, since_ms| {
            let catalog = Catalog::new(NOW_MS, cuts[..count].iter().map(|it| (it.to_string(), 1)));
            catalog
                .split_at(catalog.horizon(since_ms, false), since_ms)
                .expired
                .len()
        };
        assert_eq!([expired(3, 19), expired(3, 99)], [0, 1]);
        assert_eq!([expired(4, 99), expired(5, 89), expired(5, 90)], [0, 0, 4]);
    }

    #[test]
    fn incomplete_cuts_expire_but_not_the_last_complete_one_or_the_restored_one() {
        let cuts = [
            name(0, 1, 10, true),
            name(0, 1, 20, true),
            name(0, 1, 30, true),
            name(1, 0, 10, true),
            name(1, 1, 40, false),
            name(1, 1, 50, false),
        ];
        let expired = |count: usize| {
            let catalog = Catalog::new(NOW_MS, cuts[..count].iter().map(|it| (it.to_string(), 1)));
            catalog.split_at(catalog.horizon(99, true), 99).expired
        };
        assert_eq!(expired(4), [cuts[1]]);
        assert_eq!(expired(6), [cuts[1], cuts[4]]);
    }

    #[test]
    fn a_cut_with_a_wrong_time_lets_no_other_expire_and_keeps_none() {
        for time_ms in [1, i64::MAX] {
            let wrong = CutName {
                time_ms,
                ..name(0, 2, 30, true)
            };
            let cuts = [
                name(0, 1, 10, true),
                name(0, 1, 20, true),
                wrong,
                name(0, 3, 40, true),
            ];
            let catalog = Catalog::new(NOW_MS, cuts.map(|it| (it.to_string(), 1)));
            assert_eq!(
                [15, 45].map(|it| catalog.horizon(it, false)),
                [Some(cuts[0]), Some(cuts[3])]
            );
        }
    }

    #[test]
    fn the_packs_of_a_cut_that_may_yet_arrive_stay_until_it_would_expire() {
        let pack = Pack {
            cut: name(0, 2, 20, true).id,
            id: Uuid([1; 16]),
            objects: 1,
            bytes: 1,
        };
        let cuts = [name(0, 1, 10, true), name(0, 3, 30, true)].map(|it| it.to_string());
        let catalog = Catalog::new(NOW_MS, pack.keys().chain(cuts).map(|it| (it, 1)));
        let garbage = |since_ms| {
            catalog
                .garbage(catalog.horizon(since_ms, false), &BTreeSet::new())
                .len()
        };
        assert_eq!([9, 29, 30].map(garbage), [0, 0, 1]);
    }

    #[test]
    fn no_kept_cut_loses_a_pack_and_all_others_go_in_the_end() {
        for seed in 1..300 {
            let mut random = TestRng(seed);
            let mut cuts = vec![Cut::default()];
            let mut keys = Vec::new();
            let mut epoch = 1;
            for number in 1..40_u8 {
                // A new writer may continue any cut, as after a restore.
                let is_new = random.chance_one_in(6);
                epoch += i32::from(is_new);
                let mut cut = cuts[if is_new {
                    random.next_below(cuts.len())
                } else {
                    cuts.len() - 1
                }]
                .clone();
                CutName {
                    id: cut.id,
                    time_ms: cut.time_ms,
                    is_complete: cut.is_complete,
                } = name(0, epoch, number.into(), true);
                let pack = Pack {
                    cut: cut.id,
                    id: Uuid([number; 16]),
                    objects: 2,
                    bytes: 2,
                };
                cut.shared.push(pack);
                cut.shared.retain(|_| !random.chance_one_in(5));
                keys.extend(pack.keys().chain([cut.name().to_string()]));
                cuts.push(cut);
            }
            let mut catalog = Catalog::new(NOW_MS, keys.into_iter().map(|it| (it, 1)));
            for since in [1 + random.next_below(38), 39] {
                let horizon = catalog.horizon(cuts[since].time_ms, false);
                let first =
                    first_of_each_writer(catalog.split_at(horizon, cuts[since].time_ms).later);
                let used = cuts
                    .iter()
                    .filter(|it| first.contains(&it.name()))
                    .flat_map(Cut::packs);
                for key in catalog.garbage(horizon, &used.map(|it| it.id).collect()) {
                    catalog.sizes.remove(&key);
                }
                assert!(
                    cuts[since..]
                        .iter()
                        .flat_map(Cut::packs)
                        .all(|it| catalog.check(it).is_ok()),
                    "seed {seed}"
                );
            }
            assert_eq!(
                catalog.sizes.len(),
                39 + 2 * cuts[39].shared.len(),
                "seed {seed}"
            );
        }
    }
}
