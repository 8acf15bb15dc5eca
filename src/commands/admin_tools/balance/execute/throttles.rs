//! Sets and removes Kafka's four throttle options, and leaves the throttles of other clients alone.
//!
//! Each rate and each entry of a list that this command writes has a leading zero: `050000000`,
//! `07:4`. Brokers read the same numbers, and a later run recognizes what a killed one has left
//! without any state outside the cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::super::super::moves::{LISTS, RATES};
use super::calls::{Calls, Failure};
use super::task::{Key, Task};
use barnabas_admin::configs::ResourceType;
use barnabas_base::units::short_bytes;

/// An entry of a topic's list of throttled replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Replica {
    partition: i32,
    broker: i32,
}

/// The entries that this command has added to a topic's throttled leaders and throttled followers.
type Lists = [BTreeSet<Replica>; 2];

#[derive(Default)]
pub(super) struct Throttles {
    /// The entries of each topic that has some, or may have.
    lists: BTreeMap<String, Lists>,
    /// The topics with `*` in both lists, whose moves are throttled without entries.
    wildcards: BTreeSet<String>,
    /// The topics whose lists must still be written, or whose last write has an unknown outcome.
    uncertain: BTreeSet<String>,
    /// The brokers to which this run has sent a rate, and whether they have confirmed it.
    rated: BTreeMap<i32, bool>,
}

impl Throttles {
    /// Finds the entries that an earlier run has left.
    pub(super) async fn take_over(calls: &mut Calls) -> Result<Self, Failure> {
        let topics = calls.topic_names().await?;
        let options = calls.options(ResourceType::Topic, &topics, LISTS).await?;
        let mut wildcards = BTreeSet::new();
        for (topic, values) in &options {
            if values.iter().all(|it| entries(it.as_deref()).eq(["*"])) {
                wildcards.insert(topic.clone());
            }
        }
        let lists = options.into_iter().map(|(topic, values)| {
            (
                topic,
                values.map(|it| entries(it.as_deref()).filter_map(own_entry).collect()),
            )
        });
        Ok(Self {
            lists: lists
                .filter(|(_, lists)| *lists != Lists::default())
                .collect(),
            wildcards,
            ..Self::default()
        })
    }

    /// Whether this command has throttled a partition.
    pub(super) fn covers(&self, (topic, index): &Key) -> bool {
        let mut entries = self.lists.get(topic).into_iter().flatten().flatten();
        entries.any(|it| it.partition == *index)
    }

    /// Throttles the copies of these tasks, and lifts the throttles of the partitions that have
    /// `finished`. Returns a note for each rate that another client has set.
    pub(super) async fn apply(
        &mut self,
        calls: &mut Calls,
        rate: f64,
        tasks: &[&Task],
        finished: &BTreeSet<Key>,
    ) -> Result<Vec<String>, Failure> {
        let mut wanted = self.lists_where(|key| !finished.contains(key));
        let mut brokers = BTreeSet::new();
        for task in tasks {
            let (topic, index) = &task.key;
            let lists = wanted.entry(topic.clone()).or_default();
            for (list, ids) in lists.iter_mut().zip([&task.holders, &task.receivers]) {
                list.extend(ids.iter().map(|id| Replica {
                    partition: *index,
                    broker: *id,
                }));
                brokers.extend(ids);
            }
        }
        self.write_lists(calls, wanted).await?;
        let mut notes = Vec::new();
        for id in brokers.intersection(&calls.live_brokers()) {
            if self.rated.get(id) != Some(&true) {
                // Record the broker before sending, so that `release` also removes a rate whose
                // response was lost.
                self.rated.insert(*id, false);
                notes.extend(write_rates(calls, *id, Some(rate), true).await?);
                self.rated.insert(*id, true);
            }
        }
        Ok(notes)
    }

    /// Removes all throttles but those of running reassignments. Returns a note for what stays.
    pub(super) async fn release(&mut self, calls: &mut Calls) -> Result<Vec<String>, Failure> {
        let running = calls.reassignments().await?;
        self.write_lists(calls, self.lists_where(|key| running.contains_key(key)))
            .await?;
        let needs_rates = running.keys().any(|key| self.wildcards.contains(&key.0));
        if needs_rates || !self.lists.is_empty() {
            return Ok(vec![
                "The moves that are still running keep their throttles.".to_owned(),
            ]);
        }
        // This call is made only to refresh the list of live brokers.
        calls.partitions(&[]).await?;
        let live = calls.live_brokers();
        for id in &live {
            write_rates(calls, *id, None, self.rated.contains_key(id)).await?;
            self.rated.remove(id);
        }
        let note = |id| {
            format!(
                "Broker {id} is down and keeps a rate that throttles no replica; the next --execute removes it."
            )
        };
        Ok(self.rated.keys().map(note).collect())
    }

    /// A copy of this command's entries, restricted to the partitions that `is_kept` accepts.
    fn lists_where(&self, is_kept: impl Fn(&Key) -> bool) -> BTreeMap<String, Lists> {
        let mut kept = self.lists.clone();
        for (topic, lists) in &mut kept {
            for list in lists {
                list.retain(|it| is_kept(&(topic.clone(), it.partition)));
            }
        }
        kept
    }

    /// Replaces this command's entries in the topics' lists, and keeps those of other clients.
    /// `wanted` must contain every topic of `self.lists`.
    async fn write_lists(
        &mut self,
        calls: &mut Calls,
        wanted: BTreeMap<String, Lists>,
    ) -> Result<(), Failure> {
        let changed = wanted
            .iter()
            .filter(|(topic, lists)| self.lists.get(*topic) != Some(lists));
        self.uncertain
            .extend(changed.map(|(topic, _)| topic.clone()));
        self.lists = wanted;
        if self.uncertain.is_empty() {
            return Ok(());
        }
        let topics: Vec<String> = self.uncertain.iter().cloned().collect();
        let present = calls.options(ResourceType::Topic, &topics, LISTS).await?;
        let changes = present.into_iter().filter_map(|(topic, values)| {
            let own = self.lists.get(&topic)?;
            let values = [0, 1].map(|at| (LISTS[at], merge(values[at].as_deref(), &own[at])));
            Some((topic, values.to_vec()))
        });
        calls
            .set_options(ResourceType::Topic, &changes.collect())
            .await?;
        self.uncertain.clear();
        self.lists.retain(|_, lists| *lists != Lists::default());
        Ok(())
    }
}

/// Sets the throttle rates of a broker, or deletes them if `rate` is `None`. A rate that another
/// client has set is kept, and a note about it is returned.
///
/// With `includes_unset`, a rate is also written if the broker shows none. A deletion needs that
/// for a rate that was just set, and that the broker may not show yet.
async fn write_rates(
    calls: &mut Calls,
    id: i32,
    rate: Option<f64>,
    includes_unset: bool,
) -> Result<Vec<String>, Failure> {
    let kind = ResourceType::Broker;
    let resource = id.to_string();
    let mut present = calls
        .options(kind, std::slice::from_ref(&resource), RATES)
        .await?;
    let mut changes = Vec::new();
    let mut notes = Vec::new();
    for (name, value) in RATES
        .into_iter()
        .zip(present.remove(&resource).unwrap_or_default())
    {
        match value {
            Some(value) if !is_marked(&value) => {
                let value = value
                    .trim()
                    .parse()
                    .map(|it| format!(" of {}/s", short_bytes(it)));
                let value = value.unwrap_or_default();
                notes.push(format!(
                    "Broker {id} keeps its own {name}{value}, which applies instead of --throttle."
                ));
            }
            None if !includes_unset => {}
            Some(_) | None => changes.push((name, rate.map(|rate| format!("0{rate:.0}")))),
        }
    }
    calls
        .set_options(kind, &[(resource, changes)].into())
        .await?;
    Ok(notes)
}

/// The value of a list with the entries of other clients and with `own`; `None` if it is empty.
fn merge(present: Option<&str>, own: &BTreeSet<Replica>) -> Option<String> {
    let foreign = entries(present).filter(|it| own_entry(it).is_none());
    let mut list: Vec<String> = foreign.map(str::to_owned).collect();
    // The wildcard covers all replicas, and is valid only alone.
    if list != ["*"] {
        list.extend(
            own.iter()
                .map(|Replica { partition, broker }| format!("0{partition}:{broker}")),
        );
    }
    (!list.is_empty()).then(|| list.join(","))
}

/// Splits the value of a list of throttled replicas into its entries.
fn entries(list: Option<&str>) -> impl Iterator<Item = &str> {
    let entries = list.unwrap_or_default().split(',').map(str::trim);
    entries.filter(|it| !it.is_empty())
}

/// Parses an entry `partition:broker`, if this command has written it.
fn own_entry(entry: &str) -> Option<Replica> {
    let (partition, broker) = entry.split_once(':').filter(|(it, _)| is_marked(it))?;
    Some(Replica {
        partition: partition.parse().ok()?,
        broker: broker.parse().ok()?,
    })
}

/// Whether a number has the leading zero that marks it as written by this command.
fn is_marked(number: &str) -> bool {
    number.len() > 1 && number.starts_with('0')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_keeps_the_entries_of_other_clients() {
        let own = [(0, 4), (12, 1)].map(|(partition, broker)| Replica { partition, broker });
        let own = own.into();
        let none = BTreeSet::new();
        let cases = [
            (None, &own, Some("00:4,012:1")),
            (Some("0:4,03:3"), &own, Some("0:4,00:4,012:1")),
            (Some("0:4,00:4,10:2"), &none, Some("0:4,10:2")),
            (Some("00:4"), &none, None),
            (Some("*"), &own, Some("*")),
            (Some("*"), &none, Some("*")),
        ];
        for (present, own, merged) in cases {
            assert_eq!(merge(present, own).as_deref(), merged);
        }
    }
}
