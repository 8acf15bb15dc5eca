//! Tracks, for `barnabas dev`, which group members have a position in their partitions: an offset
//! from which they read. Until it has one, a member that starts at `latest` misses new records.
//!
//! A Fetch request names no group, only a client id, which several consumers may share. So the
//! members with one client id count as positioned once as many connections with that id have begun
//! to read the partition. That may never happen, for example if one of them is paused. So after
//! `DOUBT_MAX`, any fetch with that client id is enough.
//!
//! A member can spend any time in its rebalance listener. So unless its position is already
//! certain, `DOUBT_MAX` starts again at its OffsetFetch request, which names the group and directly
//! precedes the lookup of the position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::start_offsets::{Fetch, StartOffsets};
use barnabas_base::TopicId;
use barnabas_os::clock;

/// How long a fetch with a member's client id may be taken for that of another consumer.
const DOUBT_MAX: Duration = Duration::from_secs(2);

pub type PartitionId = (TopicId, i32);
/// Stands for a connection for as long as it is open.
pub(super) type Connection = Weak<dyn Send + Sync>;

#[derive(Default)]
pub struct Positions {
    readers: Mutex<BTreeMap<PartitionId, Readers>>,
    /// These outlast the members. This lock is taken after that of `readers`.
    starts: Mutex<StartOffsets>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub group: Arc<str>,
    pub id: Arc<str>,
    pub client: Arc<str>,
}

/// What the requests of a member show of its position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Known,
    /// It will begin at the committed offset, if that is in the log.
    AtCommit,
    /// Its rebalance listener may be running, and may seek.
    Unknown,
    /// Its connection to the coordinator has ended, as after a kill.
    Disconnected,
}

/// The consumers of one partition.
#[derive(Default)]
struct Readers {
    /// The members to which the partition is assigned, at most one of each group.
    owners: Vec<Owner>,
    fetching: Vec<Fetcher>,
}

/// A connection that has fetched from the partition.
struct Fetcher {
    connection: Connection,
    /// The groups for which it may be reading.
    groups: Vec<Arc<str>>,
    /// Whether its next fetch is from a new position.
    has_looked_up: bool,
}

/// A member to which the partition is assigned, with the evidence that it reads there.
struct Owner {
    member: GroupMember,
    /// The connection of its latest heartbeat.
    heartbeats: Option<Connection>,
    /// The time of the assignment, or of the request that ended `is_preparing`.
    since: Instant,
    /// The number of connections with its client id that have begun to fetch since then.
    starts: usize,
    /// Whether its client id has fetched since then.
    is_active: bool,
    /// Whether enough connections have begun to fetch that one of them must be this member's.
    is_certain: bool,
    /// Whether it has yet to fetch or commit the offset of its group. One that seeks may do neither.
    is_preparing: bool,
}

impl Positions {
    /// The position of a member in a partition that its coordinator has assigned to it.
    pub fn of(&self, member: &GroupMember, partition: PartitionId) -> Position {
        let mut all = self.readers.lock();
        let readers = all.entry(partition).or_default();
        // If the assignment was not seen, as in a streams group, neither is the request for the offset.
        let owner = readers.assign(member, false);
        if owner
            .heartbeats
            .as_ref()
            .is_some_and(|it| it.strong_count() == 0)
        {
            Position::Disconnected
        } else if owner.is_certain || (owner.is_active && !owner.is_in_doubt()) {
            Position::Known
        } else if !owner.is_active && (owner.is_preparing || owner.is_in_doubt()) {
            Position::Unknown
        } else {
            Position::AtCommit
        }
    }

    /// The offset at which a group has begun to read each partition. There are several if the
    /// requests leave a doubt.
    pub fn start_offsets(&self, group: &str) -> BTreeMap<PartitionId, BTreeSet<i64>> {
        self.starts.lock().of(group)
    }

    pub fn retain_start_offsets(&self, keeps: impl Fn(&Arc<str>, &PartitionId) -> bool) {
        self.starts.lock().retain(keeps);
    }

    /// Records that a share group has got the record at this offset.
    pub(super) fn delivered(&self, group: &Arc<str>, partition: PartitionId, offset: i64) {
        self.starts.lock().add_delivery(group, partition, offset);
    }

    /// Forgets the partitions of a member, except for those that it keeps.
    pub fn revoke(&self, group: &str, member: &str, kept: &[PartitionId]) {
        self.retain(|it, partition| {
            &*it.group != group || &*it.id != member || kept.contains(partition)
        });
    }

    pub fn retain(&self, keeps: impl Fn(&GroupMember, &PartitionId) -> bool) {
        self.readers.lock().retain(|partition, readers| {
            readers.owners.retain(|it| keeps(&it.member, partition));
            readers
                .fetching
                .retain(|it| it.connection.strong_count() > 0);
            !readers.owners.is_empty() || !readers.fetching.is_empty()
        });
    }

    /// Replaces the partitions of a member.
    pub(super) fn assign(&self, member: &GroupMember, partitions: &[PartitionId]) {
        self.revoke(&member.group, &member.id, partitions);
        let mut all = self.readers.lock();
        for partition in partitions {
            all.entry(*partition).or_default().assign(member, true);
        }
    }

    /// Whether a member with this client id has just got a partition, and is not yet known to read it.
    pub(super) fn is_starting(&self, client: &str) -> bool {
        let mut all = self.readers.lock();
        all.values_mut()
            .any(|it| it.owners_with(client).any(|it| it.is_in_doubt()))
    }

    /// Records the connection on which a member sends its heartbeats.
    pub(super) fn heard_from(&self, group: &str, member: &str, connection: &Connection) {
        let mut all = self.readers.lock();
        for owner in all.values_mut().flat_map(|it| &mut it.owners) {
            if &*owner.member.id == member && &*owner.member.group == group {
                owner.heartbeats = Some(connection.clone());
            }
        }
    }

    /// Records that a member has fetched or committed its group's offset. This ends its
    /// preparation, and restarts its count of fetches and its `DOUBT_MAX`.
    pub(super) fn used_commit(&self, partition: PartitionId, group: &str, client: &str) {
        if let Some(readers) = self.readers.lock().get_mut(&partition)
            && let Some(owner) = readers
                .owners_with(client)
                .find(|it| &*it.member.group == group)
            && owner.is_preparing
            && !owner.is_certain
        {
            *owner = Owner {
                heartbeats: owner.heartbeats.take(),
                ..Owner::new(&owner.member, false)
            };
        }
    }

    /// Records a ListOffsets response, after which the connection fetches from a new position.
    pub(super) fn looked_up(&self, partition: PartitionId, connection: &Connection) {
        let mut all = self.readers.lock();
        let Some(readers) = all.get_mut(&partition) else {
            return;
        };
        let mut known = readers.take_fetcher(connection);
        known.iter_mut().for_each(|it| it.has_looked_up = true);
        readers.fetching.extend(known);
    }

    /// Records a fetch. The first one of a connection, or the first after a lookup, counts as the
    /// start of one of the members with this client id. An incremental fetch may have no `offset`.
    pub(super) fn fetched(
        &self,
        partition: PartitionId,
        offset: Option<i64>,
        client: &str,
        connection: &Connection,
    ) {
        let fetch = offset.map(|offset| Fetch {
            partition,
            offset,
            connection,
        });
        let mut all = self.readers.lock();
        let readers = all.entry(partition).or_default();
        let known = readers.take_fetcher(connection);
        let may_use = |owner: &Owner| known.as_ref().is_none_or(|it| owner.may_use(&it.groups));
        let owners = readers.owners_with(client).filter(|it| may_use(it));
        let groups: Vec<Arc<str>> = if known.as_ref().is_none_or(|it| it.has_looked_up) {
            let started = count_start(owners.collect());
            if let Some(fetch) = &fetch {
                let mut starts = self.starts.lock();
                for owner in &started {
                    starts.add(&owner.member.group, fetch, owner.is_certain);
                }
            }
            started.iter().map(|it| it.member.group.clone()).collect()
        } else {
            owners.for_each(|it| it.is_active = true);
            known.map(|it| it.groups).unwrap_or_default()
        };
        if let Some(fetch) = &fetch {
            let mut starts = self.starts.lock();
            groups.iter().for_each(|it| starts.follow_seek(it, fetch));
        }
        readers.fetching.push(Fetcher {
            connection: connection.clone(),
            groups,
            has_looked_up: false,
        });
    }
}

/// Counts a connection that has begun to read, and that may belong to any of `owners`. Once there
/// are as many starts as candidates, all are certain. Returns the members for which the connection
/// is likely to be reading.
fn count_start(mut owners: Vec<&mut Owner>) -> Vec<&mut Owner> {
    // Prefer the members that are within `DOUBT_MAX`. A later one may be dead, and must not delay
    // the others.
    if owners.iter().any(|it| it.is_in_doubt()) {
        owners.retain(|it| it.is_in_doubt());
    } else if owners.iter().any(|it| !it.is_certain) {
        owners.retain(|it| !it.is_certain);
    }
    owners.iter_mut().for_each(|it| it.starts += 1);
    if owners.iter().any(|it| it.starts >= owners.len()) {
        owners.iter_mut().for_each(|it| it.is_certain = true);
    }
    owners.retain(|it| it.is_certain || !it.is_preparing);
    owners.iter_mut().for_each(|it| it.is_active = true);
    owners
}

impl Readers {
    /// Removes and returns the entry of a connection, and drops those of closed connections.
    fn take_fetcher(&mut self, connection: &Connection) -> Option<Fetcher> {
        self.fetching.retain(|it| it.connection.strong_count() > 0);
        let at = self
            .fetching
            .iter()
            .position(|it| it.connection.ptr_eq(connection))?;
        Some(self.fetching.swap_remove(at))
    }

    /// Returns the entry of a member. A new entry replaces that of the group's previous owner.
    fn assign(&mut self, member: &GroupMember, is_preparing: bool) -> &Owner {
        if let Some(known) = self.owners.iter().position(|it| it.member == *member) {
            return &self.owners[known];
        }
        self.owners.retain(|it| it.member.group != member.group);
        self.owners.push_mut(Owner::new(member, is_preparing))
    }

    fn owners_with(&mut self, client: &str) -> impl Iterator<Item = &mut Owner> {
        self.owners
            .iter_mut()
            .filter(move |it| &*it.member.client == client)
    }
}

impl Owner {
    fn new(member: &GroupMember, is_preparing: bool) -> Self {
        Self {
            member: member.clone(),
            heartbeats: None,
            since: clock::now(),
            starts: 0,
            is_active: false,
            is_certain: false,
            is_preparing,
        }
    }

    /// Whether a connection that has read for these groups may now be reading for this member.
    fn may_use(&self, groups: &[Arc<str>]) -> bool {
        !self.is_preparing || groups.contains(&self.member.group)
    }

    /// Whether the member is not yet certain to be reading, and `DOUBT_MAX` has not passed.
    fn is_in_doubt(&self) -> bool {
        !self.is_certain && clock::now() < self.since + DOUBT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDERS: PartitionId = (TopicId::ZERO, 0);
    const CLIENT: &str = "rdkafka";

    impl Positions {
        fn is_known(&self, member: &GroupMember, partition: PartitionId) -> bool {
            self.of(member, partition) == Position::Known
        }
    }

    fn assigned(positions: &Positions, group: &str) -> GroupMember {
        let member = GroupMember {
            group: group.into(),
            id: "m".into(),
            client: CLIENT.into(),
        };
        positions.assign(&member, &[ORDERS]);
        member
    }

    fn connect() -> (Arc<()>, Connection) {
        let open = Arc::new(());
        let connection = Arc::downgrade(&open);
        (open, connection)
    }

    #[tokio::test(start_paused = true)]
    async fn other_consumers_with_the_same_client_id_give_no_position() {
        let positions = Positions::default();
        let [earlier, first, second] = [(); 3].map(|()| connect());
        positions.fetched(ORDERS, None, CLIENT, &earlier.1);
        let members = ["billing", "shipping"].map(|it| assigned(&positions, it));
        for (connection, is_known) in [
            (&earlier, false),
            (&first, false),
            (&first, false),
            (&second, true),
        ] {
            positions.fetched(ORDERS, None, CLIENT, &connection.1);
            assert_eq!(
                members.each_ref().map(|it| positions.is_known(it, ORDERS)),
                [is_known; 2]
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rebalance_takes_only_the_position_in_a_revoked_partition() {
        let positions = Positions::default();
        let (_open, connection) = connect();
        let member = assigned(&positions, "billing");
        for kept in [&[][..], &[ORDERS]] {
            positions.looked_up(ORDERS, &connection);
            positions.fetched(ORDERS, None, CLIENT, &connection);
            positions.revoke("billing", "m", kept);
            positions.assign(&member, &[ORDERS]);
            assert_eq!(positions.is_known(&member, ORDERS), !kept.is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_does_not_count_while_a_listener_may_seek() {
        let positions = Positions::default();
        let member = assigned(&positions, "billing");
        clock::sleep(DOUBT_MAX).await;
        assert_eq!(positions.of(&member, ORDERS), Position::Unknown);
        positions.used_commit(ORDERS, "billing", CLIENT);
        clock::sleep(DOUBT_MAX).await;
        assert_eq!(positions.of(&member, ORDERS), Position::AtCommit);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_listener_that_asks_for_its_lag_has_no_position() {
        let positions = Positions::default();
        let (_open, connection) = connect();
        let member = assigned(&positions, "billing");
        positions.used_commit(ORDERS, "billing", CLIENT);
        positions.looked_up(ORDERS, &connection);
        clock::sleep(2 * DOUBT_MAX).await;
        assert!(!positions.is_known(&member, ORDERS));
        positions.fetched(ORDERS, None, CLIENT, &connection);
        assert!(positions.is_known(&member, ORDERS));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_member_gets_no_position_from_a_busy_reader_with_its_client_id() {
        for (is_in_group, seeks) in [(true, true), (true, false), (false, true), (false, false)] {
            let positions = Positions::default();
            let [busy, own] = [(); 2].map(|()| connect());
            if is_in_group {
                assigned(&positions, "shipping");
            }
            positions.fetched(ORDERS, None, CLIENT, &busy.1);
            let slow = assigned(&positions, "billing");
            clock::sleep(2 * DOUBT_MAX).await;
            positions.fetched(ORDERS, None, CLIENT, &busy.1);
            positions.looked_up(ORDERS, &busy.1);
            positions.fetched(ORDERS, None, CLIENT, &busy.1);
            assert!(!positions.is_known(&slow, ORDERS));
            if !seeks {
                positions.used_commit(ORDERS, "billing", CLIENT);
                positions.fetched(ORDERS, None, CLIENT, &busy.1);
                assert!(!positions.is_known(&slow, ORDERS));
            }
            positions.fetched(ORDERS, None, CLIENT, &own.1);
            assert!(positions.is_known(&slow, ORDERS));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_may_keep_its_position_through_a_revocation() {
        let positions = Positions::default();
        let [other, own] = [(); 2].map(|()| connect());
        for (group, connection) in [("shipping", &other), ("billing", &own)] {
            assigned(&positions, group);
            positions.fetched(ORDERS, None, CLIENT, &connection.1);
        }
        positions.revoke("billing", "m", &[]);
        let member = assigned(&positions, "billing");
        clock::sleep(DOUBT_MAX).await;
        for (connection, is_known) in [(&other, false), (&own, true)] {
            positions.fetched(ORDERS, None, CLIENT, &connection.1);
            assert_eq!(positions.is_known(&member, ORDERS), is_known);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_passes_from_its_listener_to_its_position_and_its_end() {
        let positions = Positions::default();
        let (open, connection) = connect();
        let member = assigned(&positions, "billing");
        positions.heard_from("billing", "m", &connection);
        assert_eq!(positions.of(&member, ORDERS), Position::Unknown);
        positions.used_commit(ORDERS, "billing", CLIENT);
        assert_eq!(positions.of(&member, ORDERS), Position::Unknown);
        // A listener may ask for the end offset only to log the lag.
        positions.looked_up(ORDERS, &connection);
        assert_eq!(positions.of(&member, ORDERS), Position::Unknown);
        assert!(positions.is_starting(CLIENT));
        positions.fetched(ORDERS, None, CLIENT, &connection);
        assert!(!positions.is_starting(CLIENT));
        assert_eq!(positions.of(&member, ORDERS), Position::Known);
        drop(open);
        assert_eq!(positions.of(&member, ORDERS), Position::Disconnected);
        let (_open, next) = connect();
        positions.heard_from("billing", "m", &next);
        assert_eq!(positions.of(&member, ORDERS), Position::Known);
    }

    fn start_offsets(positions: &Positions, group: &str) -> Vec<i64> {
        Vec::from_iter(positions.start_offsets(group).into_values().flatten())
    }

    #[tokio::test(start_paused = true)]
    async fn the_start_offset_of_a_group_is_that_of_its_first_fetch() {
        let positions = Positions::default();
        let connections = [(); 4].map(|()| connect());
        let groups = ["billing", "shipping", "billing"];
        for ((group, offset), connection) in groups.into_iter().zip(1..).zip(&connections) {
            positions.revoke(group, "m", &[]);
            assigned(&positions, group);
            positions.fetched(ORDERS, Some(offset), CLIENT, &connection.1);
        }
        // A consumer without a group.
        positions.fetched(ORDERS, Some(9), CLIENT, &connections[3].1);
        assert_eq!(start_offsets(&positions, "billing"), [1]);
        assert_eq!(start_offsets(&positions, "shipping"), [2]);

        positions.retain_start_offsets(|group, _| &**group == "shipping");
        assert!(start_offsets(&positions, "billing").is_empty());
        assert_eq!(start_offsets(&positions, "shipping"), [2]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_seek_of_its_own_consumer_moves_the_start_of_a_group_back() {
        let positions = Positions::default();
        let (_open, own) = connect();
        let (_also_open, other) = connect();
        assigned(&positions, "billing");
        positions.fetched(ORDERS, Some(5), CLIENT, &own);
        for (connection, offset, start) in
            [(&other, 0, 5), (&other, 1, 5), (&own, 7, 5), (&own, 2, 2)]
        {
            positions.fetched(ORDERS, Some(offset), CLIENT, connection);
            assert_eq!(start_offsets(&positions, "billing"), [start]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn groups_that_start_together_with_one_client_id_have_both_offsets() {
        let positions = Positions::default();
        for group in ["billing", "shipping"] {
            assigned(&positions, group);
            positions.used_commit(ORDERS, group, CLIENT);
        }
        for offset in [0, 5] {
            positions.fetched(ORDERS, Some(offset), CLIENT, &connect().1);
        }
        assert_eq!(start_offsets(&positions, "billing"), [0, 5]);
        assert_eq!(start_offsets(&positions, "shipping"), [0, 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_remains_of_a_consumer_that_has_left() {
        let positions = Positions::default();
        assigned(&positions, "billing");
        positions.fetched(ORDERS, None, CLIENT, &connect().1);
        positions.revoke("billing", "m", &[]);
        assert!(positions.readers.lock().is_empty());
    }
}
