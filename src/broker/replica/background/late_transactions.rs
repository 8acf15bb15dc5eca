//! Finds transactions that hang: they are open in a log, but no coordinator will end them. They
//! stop consumers with `read_committed` and compaction. Only leaders with an open transaction are
//! checked.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::partition::config::duration_from_ms;
use barnabas_base::logging::warn;
use barnabas_log::producers::OpenTransaction;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::replica::background::late_transactions";

/// The time that a coordinator has to end a transaction after its timeout
/// (ProducerStateManager.LATE_TRANSACTION_BUFFER_MS).
const GRACE_MS: i64 = 5 * 60 * 1000;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of transactions that are logged in one `WARNING_INTERVAL`.
const WARNINGS_MAX: usize = 5;
/// How long a check waits for the lock of a log.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

type LateTransactions = BTreeMap<PartitionKey, (Arc<Partition>, OpenTransaction)>;

impl ReplicaManager {
    /// The oldest open transaction of a partition, if its last record is older than any timeout
    /// allows. Waits for the lock of the log until `deadline`.
    pub fn late_transaction(
        &self,
        partition: &Partition,
        deadline: Instant,
    ) -> Option<OpenTransaction> {
        partition.reader().first_open_txn_offset()?;
        let open = partition.log.try_lock_until(deadline)?.oldest_open_txn()?;
        let timeout_ms = i64::from(self.options.startup_config().transaction_max_timeout_ms);
        let age_ms = clock::wall_ms().saturating_sub(open.last_timestamp);
        (open.last_timestamp > 0 && age_ms > timeout_ms + GRACE_MS).then_some(open)
    }

    /// Waits for the next periodic check, and returns the partitions that may have open
    /// transactions.
    pub async fn next_check_of_transactions(&self) -> Vec<Arc<Partition>> {
        self.next_partitions_of(&self.background.checked_transactions)
            .await
    }

    pub(super) fn start_late_transaction_check(self: &Arc<Self>, tasks: &Tasks) {
        tasks.spawn_until_stopped(
            "late-transactions",
            self.clone().warn_of_late_transactions(),
        );
    }

    /// Periodically checks the partitions with open transactions, and logs those that seem to hang.
    async fn warn_of_late_transactions(self: Arc<Self>) {
        let config = self.options.startup_config();
        let interval_ms = config.transaction_abort_timed_out_transaction_cleanup_interval_ms;
        let mut before = LateTransactions::new();
        let mut next_warning = clock::now();
        loop {
            let watched = &self.background.open_transactions;
            watched.wait_until_not_empty().await;
            clock::sleep(duration_from_ms(interval_ms.into())).await;
            let this = self.clone();
            let keys = watched.take_all();
            self.background
                .checked_transactions
                .extend(keys.iter().copied());
            let late = tasks::spawn_blocking(move || this.check_transactions(keys)).await;
            let late = late.unwrap_or_default();

            // A producer may write records with old timestamps, so a transaction can look late
            // while it is active. It is reported only if two checks in a row find it unchanged.
            let lasts = |(key, (_, open)): &(&PartitionKey, &(_, OpenTransaction))| {
                before.get(*key).is_some_and(|(_, earlier)| earlier == open)
            };
            let lasting: Vec<_> = late.iter().filter(lasts).map(|(_, it)| it).collect();
            if !lasting.is_empty() && clock::now() >= next_warning {
                next_warning = clock::now() + WARNING_INTERVAL;
                for (partition, open) in lasting.iter().take(WARNINGS_MAX) {
                    warn!(
                        partition = %partition.name,
                        producer_id = open.producer_id,
                        start_offset = open.start_offset,
                        partitions_with_late_transactions = lasting.len(),
                        "a transaction seems to hang, and holds back consumers with read_committed; \
                         kafka-transactions find-hanging confirms that, and abort ends it"
                    );
                }
            }
            before = late;
        }
    }

    /// Returns the late transactions of these partitions. Those that still have an open transaction
    /// are queued for the next check.
    fn check_transactions(&self, keys: HashSet<PartitionKey>) -> LateTransactions {
        let check = |key: PartitionKey| {
            let partition = self.partition(key.0, key.1)?;
            let late = self.check_transaction_of(&partition)?;
            Some((key, (partition, late)))
        };
        keys.into_iter().filter_map(check).collect()
    }

    /// Returns the late transaction of a partition that this node leads, and queues the partition
    /// again if it has any open transaction.
    fn check_transaction_of(&self, partition: &Partition) -> Option<OpenTransaction> {
        // The flag is cleared before the log is looked at. An append that opens a transaction
        // meanwhile either is seen below, or finds the flag cleared and queues the partition.
        partition
            .is_transaction_watched
            .store(false, Ordering::SeqCst);
        partition.check_leader(-1).ok()?;
        partition.watch_open_transaction();
        self.late_transaction(partition, clock::now() + LOCK_TIMEOUT)
    }
}
