//! Stores the *cut*, or snapshot, of a large cluster as its difference from a *base*, which is the
//! whole content of an earlier cut. The bytes of a cut then follow what has changed.
//!
//! A base is stored as a pack, so it is checked, kept and deleted like the packs with records.
//! Every difference refers to the base itself and not to another difference, so a cut needs no
//! other cut.

use std::collections::HashMap;
use std::hash::Hash;

use bytes::Bytes;

use crate::cut::{Cut, Pack, SavedLog};
use barnabas_protocol::codec::message;

message! {
    /// A stretch of a list: some items of the base's list, and then some of the difference's own.
    #[derive(Copy)]
    pub(crate) struct Run {
        base_start: i32,
        from_base: i32,
        own: i32,
    }

    /// A cut whose long lists have only the items that its base lacks, and how to complete them.
    pub(crate) struct Difference {
        rest: Cut,
        metadata: Vec<Run>,
        logs: Vec<Run>,
        shared: Vec<Run>,
    }
}

impl Difference {
    pub(crate) fn between(base: &Cut, cut: &Cut) -> Self {
        let (metadata, own_metadata) = subtract(&base.metadata, &cut.metadata, Bytes::clone);
        let (logs, own_logs) = subtract(&base.logs, &cut.logs, |it: &SavedLog| it.partition.key());
        let (shared, own_shared) = subtract(&base.shared, &cut.shared, |it: &Pack| it.id);
        let rest = Cut {
            metadata: own_metadata,
            logs: own_logs,
            shared: own_shared,
            cluster_id: cut.cluster_id.clone(),
            writer: cut.writer.clone(),
            unused_segments: cut.unused_segments.clone(),
            lost_objects: cut.lost_objects.clone(),
            ..*cut
        };
        Self {
            rest,
            metadata,
            logs,
            shared,
        }
    }

    /// The whole cut, or `None` if the difference does not fit this base.
    pub(crate) fn apply_to(self, base: &Cut) -> Option<Cut> {
        Some(Cut {
            metadata: complete(&base.metadata, &self.metadata, &self.rest.metadata)?,
            logs: complete(&base.logs, &self.logs, &self.rest.logs)?,
            shared: complete(&base.shared, &self.shared, &self.rest.shared)?,
            ..self.rest
        })
    }
}

/// Describes `list` by runs, and returns them with the items that `base` lacks.
fn subtract<T: Clone + PartialEq, K: Hash + Eq>(
    base: &[T],
    list: &[T],
    key: impl Fn(&T) -> K,
) -> (Vec<Run>, Vec<T>) {
    let mut runs = Vec::<Run>::new();
    let mut own = Vec::new();
    // Most items follow each other as in the base, so the index is built only when one does not.
    let mut index = None;
    let mut next = 0;
    for item in list {
        let at = if base.get(next).is_some_and(|it| key(it) == key(item)) {
            Some(next)
        } else {
            let index: &HashMap<K, usize> =
                index.get_or_insert_with(|| base.iter().map(&key).zip(0..).collect());
            index.get(&key(item)).copied()
        };
        next = at.map_or(next, |it| it + 1);
        let same = at.filter(|it| base[*it] == *item);
        match (same.and_then(|it| i32::try_from(it).ok()), runs.last_mut()) {
            (Some(at), Some(run)) if run.own == 0 && run.base_start + run.from_base == at => {
                run.from_base += 1;
            }
            (Some(base_start), _) => runs.push(Run {
                base_start,
                from_base: 1,
                own: 0,
            }),
            (None, Some(run)) => {
                run.own += 1;
                own.push(item.clone());
            }
            (None, None) => {
                runs.push(Run {
                    own: 1,
                    ..Run::default()
                });
                own.push(item.clone());
            }
        }
    }
    (runs, own)
}

fn complete<T: Clone>(base: &[T], runs: &[Run], mut own: &[T]) -> Option<Vec<T>> {
    let mut list = Vec::new();
    for run in runs {
        let start = usize::try_from(run.base_start).ok()?;
        let len = usize::try_from(run.from_base).ok()?;
        list.extend_from_slice(base.get(start..)?.get(..len)?);
        list.extend_from_slice(own.split_off(..usize::try_from(run.own).ok()?)?);
    }
    own.is_empty().then_some(list)
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::random::TestRng;

    #[test]
    fn any_changed_list_comes_back_and_only_its_changes_are_stored() {
        for seed in 1..500 {
            let mut random = TestRng(seed);
            let base = Vec::from_iter((0..random.next_below(60)).map(|key| (key, 0)));
            let mut list = base.clone();
            let changes = random.next_below(6);
            for change in 1..=changes {
                let at = random.next_below(list.len() + 1);
                match random.next_below(4) {
                    0 if at < list.len() => list[at].1 = change,
                    1 if at < list.len() => drop(list.remove(at)),
                    2 => list.rotate_left(at),
                    _ => list.insert(at, (100 + change, 0)),
                }
            }
            let (runs, own) = subtract(&base, &list, |it| it.0);
            assert!(own.len() <= changes, "seed {seed}");
            assert!(runs.len() <= 1 + 2 * changes, "seed {seed}");
            assert_eq!(complete(&base, &runs, &own), Some(list), "seed {seed}");
        }
    }

    #[test]
    fn a_difference_does_not_fit_a_shorter_base() {
        let (runs, own) = subtract(&[1, 2, 3], &[1, 2, 3, 4], |it| *it);
        assert_eq!(complete(&[1, 2], &runs, &own), None);
    }
}
