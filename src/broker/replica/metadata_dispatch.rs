//! Divides a change of the metadata among the log directories. Each applies its part on a thread of
//! its own, and the node goes on without a directory whose disk hangs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::metadata_updates::assigned_dir;
use crate::partition::{Removal, config};
use crate::pending_updates::{DirUpdate, PendingUpdates};
use crate::quota::Side;
use barnabas_base::TopicPartition;
use barnabas_config::options::OptionChange;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::topics::{self, Topic};
use barnabas_os::clock;
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::tasks::{self, Tasks};

/// How long the node waits for a directory that hangs. Many changes need no disk.
const GRACE: Duration = Duration::from_millis(100);
const NO_PANIC: &str = "applying metadata does not panic";

impl ReplicaManager {
    /// Applies the changes between the previous metadata image and `image`, and returns them. Calls
    /// must not overlap.
    pub async fn apply_metadata(
        self: &Arc<Self>,
        image: &Arc<MetadataImage>,
        changes: Changes,
        tasks: &Tasks,
    ) -> Changes {
        let this = self.clone();
        let new = image.clone();
        let divided = tasks::spawn_blocking(move || (this.divide_changes(&new, &changes), changes));
        let (dirs, changes) = divided.await.expect(NO_PANIC);
        let jobs: Vec<_> = dirs.iter().map(|dir| self.start_job(dir, tasks)).collect();

        // All jobs are already running. A job whose disk hangs is left behind, and goes on by
        // itself. `finish_changes` then ends the outdated roles of its partitions without the disk.
        for (dir, ended) in dirs.iter().zip(jobs) {
            tokio::select! {
                biased;
                _ = ended => {}
                () = dir.watch.wait_until(DiskWatch::is_hanging).then(|()| clock::sleep(GRACE)) => {}
            }
        }
        self.finish_changes(image);
        changes
    }

    /// [`Self::apply_metadata`] on the current thread.
    #[cfg(any(test, feature = "sim"))]
    pub fn apply_metadata_changes(&self, image: &Arc<MetadataImage>, changes: &Changes) {
        for dir in self.divide_changes(image, changes) {
            self.drain_queue(&dir);
        }
        self.finish_changes(image);
    }

    /// Waits for partitions to which the current metadata has to be applied again.
    pub async fn wait_for_repeated_changes(&self) -> Changes {
        self.background.reapplied.wait_until_not_empty().await;
        let mut changes = Changes::default();
        for (topic, index) in self.background.reapplied.take_all() {
            changes.partitions.entry(topic).or_default().insert(index);
        }
        changes
    }

    /// Adds each change to the queue of the log directory that it concerns. Returns the directories
    /// for which the caller must start a job.
    fn divide_changes(&self, image: &Arc<MetadataImage>, changes: &Changes) -> Vec<Arc<LogDir>> {
        let before = self.effective_image.borrow().clone();
        let mut pending = self.pending_updates.lock();

        // A job always applies the newest image, so changes that have waited for a hanging disk are
        // merged instead of being replayed one by one.
        pending.image = image.clone();
        let mut removed_names: BTreeSet<_> = changes.removed_topics.values().cloned().collect();
        for (id, name) in &changes.removed_topics {
            self.departed_traffic
                .lock()
                .add_deleted(*id, std::iter::empty());

            // All changes of one partition name go to the queue of the directory that gets the
            // first of them. Damaged logs on hanging disks are queued first and those on working
            // disks last, so that no job of a working directory has to wait for a hanging disk.
            let damaged = self.dirs.damaged_logs(&|it| it.topic == *name).into_iter();
            let (hanging, working) = damaged.partition(|(_, dir)| dir.watch.is_hanging());
            pending.delete_damaged(hanging);
            if let Some(topic) = before.topics.topic_by_id(*id) {
                for index in topic.partitions.keys() {
                    self.queue_removal(&mut pending, topic, *index, Removal::TopicDeleted);
                }
            }
            pending.delete_damaged(working);
        }
        for (id, indexes) in &changes.partitions {
            let Some(topic) = image.topics.topic_by_id(*id) else {
                continue;
            };
            for &index in indexes {
                let Some(registration) = topic.partitions.get(&index) else {
                    continue;
                };
                if registration.replicas.contains(&self.node) {
                    self.queue_change(&mut pending, topic, index, registration);
                } else if self.queue_removal(&mut pending, topic, index, Removal::Reassigned) {
                    let name = TopicPartition::new(topic.name.clone(), index);
                    pending.delete_damaged(self.dirs.damaged_logs(&|it| *it == name));
                    removed_names.insert(topic.name.clone());
                }
            }
        }
        removed_names.extend(self.forget_reported_logs(image));
        for dir in self
            .dirs
            .dirs()
            .iter()
            .filter(|_| !removed_names.is_empty())
        {
            let update = pending.queue_of(dir).waiting.get_or_insert_default();
            update.removed_names.extend(removed_names.iter().cloned());
        }
        self.queue_config_changes(&mut pending, image, changes);
        if !changes.brokers.is_empty() {
            for partition in self.partitions() {
                partition.handle_event(|it, end| it.apply_brokers(&image.brokers, end));
            }
        }
        pending.claim_jobs()
    }

    /// Returns the update to which a change of this partition belongs: that of the directory with
    /// an unfinished change of the same name, or else that of the replica's directory. Returns
    /// `None` if there is neither.
    fn update_for<'a>(
        &self,
        pending: &'a mut PendingUpdates,
        topic: &Topic,
        index: i32,
    ) -> Option<&'a mut DirUpdate> {
        let name = TopicPartition::new(topic.name.clone(), index);
        let dir = pending
            .dir_of(&name)
            .or_else(|| Some(self.partition(topic.id, index)?.dir()))?;
        Some(pending.queue_of(&dir).update_for((topic.id, index), name))
    }

    /// Marks a replica as removed, and queues the deletion of its log. Returns false if this node
    /// had no replica.
    fn queue_removal(
        &self,
        pending: &mut PendingUpdates,
        topic: &Topic,
        index: i32,
        removal: Removal,
    ) -> bool {
        let key = (topic.id, index);
        let was_offline = self.forget_missing_log(key);
        if let Some(partition) = self.partition(topic.id, index) {
            // Requests are refused from now on, even if the job that deletes the files has to wait.
            partition.mark_removed(removal);
            // The removal waits for both directories of a move, and must not hold up the healthy
            // one.
            if let Some(target) = partition.hanging_move_target()
                && pending.dir_of(&partition.name).is_none()
            {
                pending
                    .queue_of(&target)
                    .update_for(key, partition.name.clone());
            }
        } else if was_offline {
            self.queue_deletion_of_unused_log(pending, topic, index);
        }
        let update = self.update_for(pending, topic, index);
        update.map(|it| it.removed.insert(key, removal)).is_some() || was_offline
    }

    /// A log that has lost records is open before it has a replica, until the metadata records the
    /// loss. If it stayed, a new topic with the same name would get its records.
    fn queue_deletion_of_unused_log(
        &self,
        pending: &mut PendingUpdates,
        topic: &Topic,
        index: i32,
    ) {
        let name = TopicPartition::new(topic.name.clone(), index);
        let log = self.dirs.log(&name);
        // A running job may be about to give the log to a replica, and then deletes both.
        if log.is_some_and(|it| it.topic_id == Some(topic.id)) && pending.dir_of(&name).is_none() {
            self.dirs.take_log_offline(&name);
            pending.delete_damaged(self.dirs.damaged_logs(&|it| *it == name));
        }
    }

    /// Queues a new or changed partition. A new one goes to the directory that has its orphaned
    /// copy, that was requested or that the metadata names, or else to the one with the fewest
    /// logs.
    fn queue_change(
        &self,
        pending: &mut PendingUpdates,
        topic: &Topic,
        index: i32,
        registration: &topics::Partition,
    ) {
        let key: PartitionKey = (topic.id, index);
        if let Some(update) = self.update_for(pending, topic, index) {
            update.changed.insert(key);
            return;
        }
        let name = TopicPartition::new(topic.name.clone(), index);
        let wanted = self
            .needed_copy(key, registration)
            .map(|copy| copy.dir.id())
            .or_else(|| self.moves.preferred_dir(&name))
            .or_else(|| assigned_dir(registration, self.node));
        let planned = |dir: &LogDir| pending.queues.get(&dir.id()).map_or(0, |it| it.new_logs);
        let emptiest = || self.dirs.emptiest_first(&planned).into_iter().next();
        // Without any directory, the node is about to stop.
        if let Some(dir) = wanted.and_then(|id| self.dirs.dir(id)).or_else(emptiest) {
            let queue = pending.queue_of(&dir);
            queue.new_logs += 1;
            queue.update_for(key, name).changed.insert(key);
        }
    }

    /// Queues the partitions whose options must be applied again: those of each topic with changed
    /// options, or all of them if options of this broker have changed that a log may inherit.
    fn queue_config_changes(
        &self,
        pending: &mut PendingUpdates,
        image: &MetadataImage,
        changes: &Changes,
    ) {
        let before = self.effective_image.borrow().clone();
        let option_change = self.take_option_change(pending, changes);
        let concerns_all = self.has_outdated_proof.swap(false, Ordering::AcqRel)
            || option_change == OptionChange::Others
            || (!image.configs.is_clone_of(&before.configs)
                && (config::has_synced_user_topic(image)
                    != config::has_synced_user_topic(&before)
                    || image.restore() != before.restore()));
        if changes.configs.is_empty() && !concerns_all {
            return;
        }

        // The file of synced topics in each directory lists all such topics, also those without a
        // replica there. So every directory with an outdated file needs a job, and so does one
        // whose running job may still store the old list.
        let synced = config::synced_topics(&self.options.current(), image);
        for dir in self.dirs.dirs() {
            if !dir.sync_proof.is_current(&synced) || pending.queues.contains_key(&dir.id()) {
                pending.queue_of(&dir).waiting.get_or_insert_default();
            }
        }
        self.leader_quota.apply_options(clock::now());
        self.follower_quota.apply_options(clock::now());
        self.background.cleaning.options_changed.notify_one();
        self.compactions.wake();
        let mut reconfigure = |topic: &Topic, index| {
            if let Some(update) = self.update_for(pending, topic, index) {
                update.reconfigured.insert((topic.id, index));
            }
        };
        if concerns_all {
            let all = image.partitions_on_broker(self.node);
            return all.for_each(|it| reconfigure(it.topic, it.index));
        }
        if option_change == OptionChange::Rates {
            // This wakes the fetches that the former rate has held back.
            let partitions = self.partitions();
            for partition in partitions.iter().filter(|it| it.is_throttled(Side::Leader)) {
                if let Some(topic) = image.topics.topic_by_id(partition.topic_id) {
                    reconfigure(topic, partition.name.partition);
                }
            }
        }
        let of_topics = changes
            .configs
            .iter()
            .filter(|it| it.kind == ResourceType::Topic);
        for topic in of_topics.filter_map(|it| image.topics.topic_by_name(&it.name)) {
            topic
                .partitions
                .keys()
                .for_each(|index| reconfigure(topic, *index));
        }
    }

    /// How the options of this node have changed since the last call.
    fn take_option_change(&self, pending: &mut PendingUpdates, changes: &Changes) -> OptionChange {
        let mut resources = changes.configs.iter();
        if !resources.any(|it| it.kind == ResourceType::Broker) {
            return OptionChange::None;
        }
        let current = self.options.current();
        let earlier = pending.options.replace(current.clone());
        earlier.map_or(OptionChange::Others, |it| current.change_since(&it))
    }

    /// Starts the job that applies the queued changes of a directory. It runs as a task of the
    /// node, so that a stop waits for it before the logs are closed.
    fn start_job(self: &Arc<Self>, dir: &Arc<LogDir>, tasks: &Tasks) -> oneshot::Receiver<()> {
        let this = self.clone();
        let dir = dir.clone();
        let (running, ended) = oneshot::channel();
        tasks.spawn("metadata-of-directory", async move {
            #[cfg(any(test, feature = "sim"))]
            dir.watch.simulate_hang().await;
            tasks::spawn_blocking(move || this.drain_queue(&dir))
                .await
                .expect(NO_PANIC);
            drop(running);
        });
        ended
    }

    /// Applies the queued changes of a directory until none are left. Blocks on disk I/O.
    fn drain_queue(&self, dir: &Arc<LogDir>) {
        loop {
            let mut pending = self.pending_updates.lock();
            let Some(update) = pending.queue_of(dir).waiting.take() else {
                // The queue is removed under the same lock that has shown it to be empty, so a
                // later change starts a new job.
                //
                // If the node has gone on without this directory, fetchers and coordinators have
                // looked at its partitions too early. These are therefore applied once more. If the
                // disk still counts as hanging, `review_dir` does that when its state changes.
                let late = pending
                    .queues
                    .remove(&dir.id())
                    .filter(|it| it.is_left_behind && !dir.watch.is_hanging());
                let keys = late.into_iter().flat_map(|it| it.keys);
                return keys.for_each(|key| self.background.reapplied.insert(key));
            };
            let image = pending.image.clone();
            drop(pending);
            self.update_dir(dir, &image, update);
        }
    }

    /// Publishes `image` as the effective one. Partitions in directories that have not finished
    /// their changes first get the part of them that needs no disk.
    fn finish_changes(&self, image: &Arc<MetadataImage>) {
        for queue in self.pending_updates.lock().queues.values_mut() {
            queue.is_left_behind = true;
            for key in &queue.keys {
                self.apply_without_disk(image, &queue.dir, *key);
            }
        }
        self.effective_image.send_replace(image.clone());
    }
}
