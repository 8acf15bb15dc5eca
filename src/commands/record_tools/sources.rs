//! The ways in which the console consumer finds its records.

use std::convert::Infallible;
use std::time::Duration;

use crate::consumer_settings::exception_of;
use crate::printer::{ReadError, RecordSource};
use barnabas_base::logging::error;
use barnabas_client::consumer::{
    ConsumerOptions, PartitionKey, ReceivedRecord, Subscriber, Subscription, last_records,
};
use barnabas_client::{Cluster, NextOffset};
use barnabas_os::clock;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::outcome;

const LOGGER: &str = "barnabas::tools::console_consumer";

/// Waits until a broker responds, as Java's consumers do without a limit.
pub(super) async fn wait_for_cluster(cluster: &mut Cluster) -> Result<(), ReadError> {
    loop {
        match cluster.refresh().await {
            Ok(()) => return Ok(()),
            Err(error) if error.is_unreachable() => {
                clock::sleep(Duration::from_millis(100)).await;
            }
            Err(error) => return Err(Exception::from(error).to_string().into()),
        }
    }
}

/// The partitions that `--until-end` or `--tail` reads. They must already exist.
pub(super) struct Partitions {
    pub(super) subscription: Subscription,
    /// The value of `--partition`, which restricts the subscription to that partition.
    pub(super) only: Option<i32>,
}

impl Partitions {
    async fn find(&self, cluster: &mut Cluster) -> Result<Vec<PartitionKey>, ReadError> {
        let all = self.subscription.partitions(cluster).await;
        let mut all = all.map_err(|error| exception_of(error, ""))?;
        if let Some(index) = self.only {
            all.retain(|key| key.1 == index);
            if all.is_empty() {
                return Err(format!("the topic has no partition {index}").into());
            }
        }
        Ok(all)
    }
}

/// Reads records as they come.
pub(super) struct Stream {
    pub(super) subscriber: Subscriber,
    /// The partitions to read with `--until-end`. Without a group, `connect` assigns them.
    pub(super) existing: Option<Partitions>,
    pub(super) first_offset: Option<NextOffset>,
    pub(super) group_id: Option<String>,
    /// The most records to print between two polls. The member can join a rebalance only in a poll.
    pub(super) records_max: usize,
    pub(super) skips_invalid_records: bool,
}

impl RecordSource for Stream {
    async fn connect(&mut self) -> Result<(), ReadError> {
        let Subscriber {
            cluster, consumer, ..
        } = &mut self.subscriber;
        wait_for_cluster(cluster).await?;
        if let Some(partitions) = &self.existing {
            let keys = partitions.find(cluster).await?;
            if self.group_id.is_none() {
                keys.into_iter()
                    .for_each(|key| consumer.assign(key, self.first_offset));
            }
        }
        Ok(())
    }

    async fn poll(&mut self, _wanted: Option<u64>) -> Result<(), ReadError> {
        let polled = self.subscriber.poll().await;
        polled.map_err(|error| exception_of(error, self.group_id.as_deref().unwrap_or_default()))
    }

    async fn confirm_idle(&mut self) -> Result<(), ReadError> {
        let Subscriber {
            cluster, consumer, ..
        } = &mut self.subscriber;
        wait_for_cluster(cluster).await?;
        match consumer.without_position() {
            Some((topic, index)) => Err(format!(
                "{topic}-{index} does not exist, or its leader has not responded"
            )
            .into()),
            None => Ok(()),
        }
    }

    fn records(&self) -> &[ReceivedRecord] {
        let records = self.subscriber.consumer.records();
        &records[..records.len().min(self.records_max)]
    }

    fn advance(&mut self, count: usize) {
        self.subscriber.consumer.advance(count);
    }

    fn skip(&mut self, why: &std::io::Error) -> bool {
        self.advance(1);
        log_skip(self.skips_invalid_records, why)
    }

    async fn keep_alive(&mut self) -> Infallible {
        self.subscriber.keep_alive().await
    }

    fn is_confirmed(&self) -> bool {
        self.subscriber.is_confirmed()
    }

    async fn close(&mut self) {
        for (topic, index) in self.subscriber.consumer.partitions_with_lost_records() {
            outcome::report_if_plain(format_args!(
                "records of {topic}-{index} were deleted before they were read"
            ));
        }
        self.subscriber.close().await;
    }
}

/// Logs the record's error if such records are skipped, and returns `skips`.
fn log_skip(skips: bool, why: &std::io::Error) -> bool {
    if skips {
        error!("Error processing message, skipping this message: {why}");
    }
    skips
}

/// Reads the last records, without a group.
pub(super) struct Tail {
    cluster: Cluster,
    options: ConsumerOptions,
    partitions: Partitions,
    count: usize,
    records: std::vec::IntoIter<ReceivedRecord>,
    skips_invalid_records: bool,
}

impl Tail {
    pub(super) fn new(
        cluster: Cluster,
        options: ConsumerOptions,
        partitions: Partitions,
        count: usize,
        skips_invalid_records: bool,
    ) -> Self {
        Self {
            cluster,
            options,
            partitions,
            count,
            records: Default::default(),
            skips_invalid_records,
        }
    }
}

impl RecordSource for Tail {
    async fn connect(&mut self) -> Result<(), ReadError> {
        wait_for_cluster(&mut self.cluster).await?;
        let keys = self.partitions.find(&mut self.cluster).await?;
        let records = last_records(&mut self.cluster, self.options.clone(), keys, self.count).await;
        self.records = records
            .map_err(|error| exception_of(error, ""))?
            .into_iter();
        Ok(())
    }

    async fn poll(&mut self, _wanted: Option<u64>) -> Result<(), ReadError> {
        Ok(())
    }

    fn records(&self) -> &[ReceivedRecord] {
        self.records.as_slice()
    }

    fn advance(&mut self, count: usize) {
        self.records.by_ref().take(count).for_each(drop);
    }

    fn skip(&mut self, why: &std::io::Error) -> bool {
        self.advance(1);
        log_skip(self.skips_invalid_records, why)
    }

    async fn keep_alive(&mut self) -> Infallible {
        std::future::pending().await
    }

    async fn close(&mut self) {}
}
