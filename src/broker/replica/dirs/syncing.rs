//! Each log directory stores a *proof*: the list of topics whose acknowledged records are all
//! synced (see `log/dirs/proof_file.rs`). This file keeps that list true while options change.
//!
//! A topic leaves the proof before any of its logs stops syncing. It enters the proof after all of
//! them have the option and have synced their earlier records.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::background_work::RETRY_DELAY;
use crate::manager::ReplicaManager;
use crate::partition::config::{self, ConfigOf};
use barnabas_base::logging::warn;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::{clock, tasks};
use barnabas_protocol::sync_proof::SyncedTopics;

const LOGGER: &str = "barnabas::replica::dirs::syncing";

/// The number of logs whose syncs overlap.
const THREADS_MAX: usize = 32;

impl ReplicaManager {
    /// Removes the topics that no longer sync every record from all proofs. This must precede the
    /// opening of the logs, since the options may have changed while the node was down.
    pub(super) fn restrict_proofs_at_start(&self, image: &MetadataImage) {
        let topics = config::synced_topics(&self.options.current(), image);
        for dir in self.dirs.dirs() {
            if let Err(fault) = dir.sync_proof.restrict_to(&topics) {
                self.take_dir_offline(&dir, fault);
            }
        }
    }

    /// Runs `update`, which gives the current options to the logs in these directories. Their
    /// proofs are restricted before it and extended after it. Blocks on disk I/O.
    pub(crate) fn with_current_options(
        &self,
        dirs: &[Arc<LogDir>],
        image: &MetadataImage,
        update: impl FnOnce(ConfigOf<'_>),
    ) {
        let options = self.options.current();
        let topics = config::synced_topics(&options, image);

        // If a file cannot be changed, it may still claim that a topic syncs every record. To keep
        // that true, the logs sync every record whatever their options say, until a retry succeeds.
        let is_restricted = dirs.iter().all(|it| self.restrict_proof(it, &topics));
        update(&|topic| {
            let mut config = config::partition_config(&options, image, topic);
            if !is_restricted {
                Arc::make_mut(&mut config.log).flush_messages = 1;
            }
            config
        });

        // `count` visits all directories, whereas `any` would stop at the first failure. A full
        // directory must not keep the others from storing their proofs.
        let failures = dirs.iter().filter(|it| !self.extend_proof(it, &topics));
        if !is_restricted || failures.count() > 0 {
            self.has_outdated_proof.store(true, Ordering::Release);
            self.background
                .retry_log_creation_at(clock::now() + RETRY_DELAY);
        }
    }

    /// Removes all topics but `topics` from the proof of a directory. Returns false if this has to
    /// be repeated.
    fn restrict_proof(&self, dir: &Arc<LogDir>, topics: &SyncedTopics) -> bool {
        if dir.sync_proof.is_current(topics) || self.dirs.dir(dir.id()).is_none() {
            return true;
        }
        let _operation = dir.watch.begin();
        match dir.sync_proof.restrict_to(topics) {
            Err(fault) if fault.is_transient() => return false,
            Err(fault) => self.take_dir_offline(dir, fault),
            Ok(()) => {}
        }
        true
    }

    /// Flushes the logs of `topics` in a directory, and then adds these topics to its proof.
    /// Returns false if this has to be repeated.
    fn extend_proof(&self, dir: &Arc<LogDir>, topics: &SyncedTopics) -> bool {
        if dir.sync_proof.is_current(topics) || self.dirs.dir(dir.id()).is_none() {
            return true;
        }
        let mut partitions = self.partitions_in(dir);
        partitions.retain(|it| topics.contains(&it.name.topic) && !it.is_offline());
        let is_synced = AtomicBool::new(true);
        tasks::for_each_on_threads(
            &partitions,
            || THREADS_MAX,
            |it| {
                let _operation = dir.watch.begin();
                if !it.reader().config().syncs_every_record() || !it.flush_present_records() {
                    is_synced.store(false, Ordering::Relaxed);
                }
            },
        );
        if !is_synced.into_inner() {
            return false;
        }
        let _operation = dir.watch.begin();
        let Err(fault) = dir.sync_proof.store(topics.clone()) else {
            return true;
        };
        if self.background.take_warning_turn() {
            warn!(%fault, "cannot record which topics are synced, retrying every second");
        }
        false
    }
}
