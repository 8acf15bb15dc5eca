//! Remembers which clients have fetched the offset of a group since its partition has lost records.
//!
//! Forgetting a client skips no record: its commits fail until it has fetched the offset again.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;

use barnabas_base::TopicId;

/// For this long after an election, commits are checked, which takes a second request to the group.
pub(crate) const CHECKED_FOR_MS: i64 = 24 * 60 * 60 * 1000;
/// About 3 MiB.
const ENTRIES_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    pub id: &'a str,
    pub address: IpAddr,
    pub software: Option<&'a str>,
    /// The version of its request.
    pub version: i16,
}

/// A lost tail below a committed offset.
#[derive(Debug)]
pub(crate) struct Loss {
    /// The time of the election.
    pub(crate) timestamp: i64,
    pub(crate) partition: (TopicId, i32),
    /// The offset of the first new record.
    pub(crate) end: i64,
}

impl Loss {
    pub(crate) fn is_expired(&self, now_ms: i64) -> bool {
        is_expired(self.timestamp, now_ms)
    }
}

fn is_expired(lost_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(lost_ms) >= CHECKED_FOR_MS
}

/// The time of each loss, with a hash of the names, whose lengths a client chooses.
#[derive(Default)]
pub(crate) struct InformedClients(BTreeSet<(i64, u64)>);

impl InformedClients {
    pub(crate) fn insert(&mut self, group: &str, loss: &Loss, client: Client<'_>, now_ms: i64) {
        self.0.extend([
            entry(group, loss, (client.address, client.id)),
            entry(group, loss, client.address),
        ]);
        while self.0.len() > ENTRIES_MAX
            || self.0.first().is_some_and(|it| is_expired(it.0, now_ms))
        {
            self.0.pop_first();
        }
    }

    /// A producer commits for a consumer with another client id, so only its address can match.
    pub(crate) fn contains(
        &self,
        group: &str,
        loss: &Loss,
        client: Client<'_>,
        is_producer: bool,
    ) -> bool {
        self.0
            .contains(&entry(group, loss, (client.address, client.id)))
            || (is_producer && self.0.contains(&entry(group, loss, client.address)))
    }
}

fn entry(group: &str, loss: &Loss, client: impl Hash) -> (i64, u64) {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    (
        loss.timestamp,
        hasher.hash_one((group, loss.partition, client)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: &str, host: u8) -> Client<'_> {
        Client {
            id,
            address: [10, 0, 0, host].into(),
            software: None,
            version: 0,
        }
    }

    fn loss(timestamp: i64) -> Loss {
        Loss {
            timestamp,
            partition: (TopicId::ZERO, 0),
            end: 5,
        }
    }

    #[test]
    fn a_fetch_informs_its_client_and_the_producers_on_its_host_of_one_loss() {
        let mut informed = InformedClients::default();
        informed.insert("g", &loss(1), client("reader", 1), 1);
        assert!(informed.contains("g", &loss(1), client("reader", 1), false));
        assert!(!informed.contains("g", &loss(1), client("reader", 2), false));
        assert!(informed.contains("g", &loss(1), client("other", 1), true));
        assert!(!informed.contains("g", &loss(1), client("other", 1), false));
        assert!(!informed.contains("g", &loss(1), client("other", 2), true));
        assert!(!informed.contains("g", &loss(2), client("reader", 1), true));
        assert!(!informed.contains("h", &loss(1), client("reader", 1), true));
    }

    #[test]
    fn entries_are_limited_and_expire() {
        let mut informed = InformedClients::default();
        for id in 0..=ENTRIES_MAX {
            informed.insert("g", &loss(0), client(&id.to_string(), 1), 0);
        }
        assert_eq!(informed.0.len(), ENTRIES_MAX);
        informed.insert("g", &loss(1), client("reader", 1), CHECKED_FOR_MS);
        assert_eq!(informed.0.len(), 2);
    }
}
