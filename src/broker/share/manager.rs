//! The share sessions and the loaded share partitions of a broker (SharePartitionManager).
//!
//! A session ends with its final request, its connection or the feature, and the records of its
//! member are then released. A share partition is loaded by the first fetch, and removed from the
//! table when it ends. A group is removed once it has neither sessions nor share partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::driver;
use super::failure::Failure;
use super::loaded::{LoadedPartition, Services};
use super::session::{PartitionId, ShareSession};
use super::stats::{OperationCounts, ShareCounters, ShareSnapshot};
use barnabas_base::{FastMap, TopicId};
use barnabas_config::options::Options;
use barnabas_coordinator::dead_letters::DeadLetterWriter;
use barnabas_coordinator::share_settings::{ShareSettings, serves_share_groups};
use barnabas_coordinator::share_state::Persister;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::partition::Partition;

/// Returns a metadata image that is at least as new as that of any request.
type NewestImage = Arc<dyn Fn() -> Arc<MetadataImage> + Send + Sync>;

/// All share sessions and loaded share partitions of a broker.
pub struct ShareManager {
    services: Arc<Services>,
    options: Arc<Options>,
    newest_image: NewestImage,
    tasks: Tasks,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    groups: FastMap<Arc<str>, Group>,
    session_count: usize,
    /// The name and the metrics of each topic of which a share partition was loaded.
    topics: FastMap<TopicId, (Arc<str>, Arc<OperationCounts>)>,
}

struct Group {
    settings: Arc<ShareSettings>,
    sessions: FastMap<Arc<str>, Arc<ShareSession>>,
    partitions: FastMap<PartitionId, Arc<LoadedPartition>>,
}

impl ShareManager {
    pub fn new(
        options: Arc<Options>,
        newest_image: NewestImage,
        persister: Arc<Persister>,
        dead_letters: Arc<DeadLetterWriter>,
        tasks: Tasks,
    ) -> Arc<Self> {
        Arc::new(Self {
            services: Arc::new(Services {
                persister,
                dead_letters,
                counters: ShareCounters::default(),
                log_limit: Default::default(),
            }),
            options,
            newest_image,
            tasks,
            table: Mutex::default(),
        })
    }

    /// Opens a session that ends when the channel `connection` closes. It replaces an earlier
    /// session of the member, which keeps its records.
    pub fn open_session(
        self: &Arc<Self>,
        (group, member): (&str, &str),
        mut connection: watch::Receiver<()>,
    ) -> Result<(Arc<ShareSession>, Arc<ShareSettings>), ErrorCode> {
        let table = &mut *self.table.lock();
        let image = (self.newest_image)();
        let options = self.options.current();
        if !serves_share_groups(&image, &options.config) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let sessions_max = usize::try_from(options.config.group_share_max_share_sessions);
        let known = table.groups.get(group);
        if !known.is_some_and(|it| it.sessions.contains_key(member)) {
            if table.session_count >= sessions_max.unwrap_or(0) {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            table.session_count += 1;
        }
        let session = Arc::new(ShareSession::new(group.into(), member.into()));
        let group = table
            .groups
            .entry(session.group.clone())
            .or_insert_with(|| Group {
                settings: Arc::new(ShareSettings::of(&image, &options.config, group)),
                sessions: FastMap::default(),
                partitions: FastMap::default(),
            });
        if let Some(replaced) = group
            .sessions
            .insert(session.member.clone(), session.clone())
        {
            replaced.lifetime.stop();
        }
        for partition in group.partitions.values() {
            partition.set_used(true);
        }
        let manager = self.clone();
        let watched = session.clone();
        self.tasks.spawn_until_stopped("share-session", async move {
            let closed = watched.lifetime.until_stopped(connection.changed()).await;
            if closed.is_some() && manager.close_session(&watched) {
                let evictions = &manager.services.counters.evictions;
                evictions.fetch_add(1, Ordering::Relaxed);
            }
        });
        Ok((session, group.settings.clone()))
    }

    pub fn session(&self, (group, member): (&str, &str)) -> Option<Arc<ShareSession>> {
        let table = self.table.lock();
        table.groups.get(group)?.sessions.get(member).cloned()
    }

    /// Returns the session of a request that does not open one, and counts its epoch.
    pub fn continue_session(
        &self,
        (group, member): (&str, &str),
        epoch: i32,
    ) -> Result<(Arc<ShareSession>, Arc<ShareSettings>), ErrorCode> {
        let table = self.table.lock();
        let group = table.groups.get(group);
        let found = group.and_then(|it| Some((it.sessions.get(member)?, &it.settings)));
        let (session, settings) = found.ok_or(ErrorCode::ShareSessionNotFound)?;
        session.advance(epoch)?;
        Ok((session.clone(), settings.clone()))
    }

    /// Ends a session and releases the records of its member. Returns false if it had ended
    /// already.
    pub fn close_session(&self, session: &ShareSession) -> bool {
        let table = &mut *self.table.lock();
        let Some(group) = table.group_of(session) else {
            return false;
        };
        session.lifetime.stop();
        group.sessions.remove(&session.member);
        for partition in group.partitions.values() {
            let _ = partition.change(|state| state.release_member(&session.member, clock::now()));
            partition.set_used(!group.sessions.is_empty());
        }
        table.session_count -= 1;
        table.forget_if_empty(&session.group);
        true
    }

    /// The share partition of a session's group, if it is loaded or being loaded.
    pub fn find(&self, session: &ShareSession, id: PartitionId) -> Option<Arc<LoadedPartition>> {
        let table = self.table.lock();
        let partitions = &table.groups.get(&session.group)?.partitions;
        partitions.get(&id).filter(|it| !it.has_ended()).cloned()
    }

    /// Returns the share partition of a session's group, and begins to load it if necessary.
    pub fn load(
        self: &Arc<Self>,
        session: &ShareSession,
        replica: Arc<Partition>,
    ) -> Result<Arc<LoadedPartition>, Failure> {
        let table = &mut *self.table.lock();
        // With -1, the leader epoch is not compared with an expected one.
        let role = replica.check_leader(-1).map_err(Failure::Partition)?;
        let group = table.groups.get_mut(&session.group);
        let group = group.filter(|_| !session.lifetime.is_stopping());
        let group = group.ok_or(Failure::NOT_LEADER)?;
        let id = (replica.topic_id, replica.name.partition);
        if let Some(loaded) = group.partitions.get(&id)
            && (loaded.leader_epoch == role.leader_epoch || loaded.check_leader().is_ok())
            && !loaded.has_ended()
        {
            return Ok(loaded.clone());
        }
        let topic = table.topics.entry(replica.topic_id);
        let (_, counts) = topic.or_insert_with(|| (replica.name.topic.clone(), Arc::default()));
        let loaded = Arc::new(LoadedPartition::new(
            session.group.clone(),
            replica,
            role.leader_epoch,
            group.settings.clone(),
            self.services.clone(),
            counts.clone(),
        ));
        group.partitions.insert(id, loaded.clone());
        let manager = self.clone();
        let driven = loaded.clone();
        self.tasks
            .spawn_until_stopped("share-partition", async move {
                driver::run(&driven).await;
                manager.remove(id, &driven);
            });
        Ok(loaded)
    }

    fn remove(&self, id: PartitionId, ended: &Arc<LoadedPartition>) {
        let mut table = self.table.lock();

        // A fetch may already have loaded a new share partition with the same id, which must stay.
        if let Some(group) = table.groups.get_mut(&ended.key.group)
            && group
                .partitions
                .get(&id)
                .is_some_and(|it| Arc::ptr_eq(it, ended))
        {
            group.partitions.remove(&id);
            table.forget_if_empty(&ended.key.group);
        }
    }

    /// Archives the records below the log start offset in all share partitions, without waiting for
    /// the next fetch to do so.
    pub fn skip_deleted_records(&self) {
        let table = self.table.lock();
        for loaded in table.groups.values().flat_map(|it| it.partitions.values()) {
            let log_start = loaded.replica.reader().log_start_offset();
            if loaded.check_leader().is_ok() {
                // A partition that has ended is loaded again by a fetch.
                let _ = loaded.change(|state| state.skip_deleted(log_start));
            }
        }
    }

    /// Forgets the counters of deleted topics, after their partitions were removed.
    pub fn remove_topics(&self, topics: impl Iterator<Item = TopicId>) {
        let mut table = self.table.lock();
        topics.for_each(|topic| drop(table.topics.remove(&topic)));
    }

    /// Applies new options, and ends everything if share groups were switched off.
    pub fn apply_metadata_change(&self, changes: &Changes) {
        if changes.configs.is_empty() && !changes.features {
            return;
        }
        let mut table = self.table.lock();
        let image = (self.newest_image)();
        let options = self.options.current();
        if !serves_share_groups(&image, &options.config) {
            table.session_count = 0;
            for (_, group) in table.groups.drain() {
                group.sessions.values().for_each(|it| it.lifetime.stop());
                group
                    .partitions
                    .values()
                    .for_each(|it| it.end(&Failure::NOT_LEADER));
            }
        }
        for (name, group) in &mut table.groups {
            group.settings = Arc::new(ShareSettings::of(&image, &options.config, name));
            group
                .partitions
                .values()
                .for_each(|it| it.set_settings(&group.settings));
        }
    }

    pub fn counters(&self) -> &ShareCounters {
        &self.services.counters
    }

    pub fn snapshot(&self) -> ShareSnapshot {
        let table = self.table.lock();
        let sessions = table.groups.values().flat_map(|it| it.sessions.values());
        let partitions = table.groups.values().flat_map(|it| it.partitions.values());
        let partitions: Vec<_> = partitions.cloned().collect();
        let mut snapshot = ShareSnapshot {
            sessions: table.session_count,
            partitions_in_sessions: sessions.map(|it| it.partition_count()).sum(),
            topics: table.topics.values().cloned().collect(),
            partitions: Vec::new(),
        };

        // Every share request needs the table, so it is not kept locked while each partition is
        // locked in turn.
        drop(table);
        snapshot.partitions = partitions.iter().filter_map(|it| it.snapshot()).collect();
        snapshot
    }
}

impl Table {
    /// The group of a session that is still open.
    fn group_of(&mut self, session: &ShareSession) -> Option<&mut Group> {
        let group = self.groups.get_mut(&session.group);
        group.filter(|_| !session.lifetime.is_stopping())
    }

    fn forget_if_empty(&mut self, name: &str) {
        let is_empty = |it: &Group| it.sessions.is_empty() && it.partitions.is_empty();
        if self.groups.get(name).is_some_and(is_empty) {
            self.groups.remove(name);
        }
    }
}
