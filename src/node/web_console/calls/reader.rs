//! Fetches the batches of one topic from their leaders, and searches them. A partition that cannot be
//! read now adds a warning, and keeps its position.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::schemas::{SCHEMAS_MAX, get_schema};
use super::shown::{Found, Transaction};
use crate::context::{Context, describe_topic};
use crate::failure::Failure;
use barnabas_admin::records::FetchLimits;
use barnabas_admin::{Admin, Partition, Results};
use barnabas_client::consumer::IsolationLevel;
use barnabas_client::consumer::search::{Fetched, Searched};
use barnabas_client::{ClientError, EARLIEST, Target};
use barnabas_os::{clock, random};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_record_text::decoder::Decoder;
use barnabas_record_text::filter::Filter;
use barnabas_record_text::scalar::Scalar;
use barnabas_record_text::scan::Scan;
use barnabas_record_text::schemas::Schemas;
use barnabas_schemas::framing::SchemaId;

const LIMITS: FetchLimits = FetchLimits {
    response_bytes: 1 << 20,
    partition_bytes: 1 << 20,
    wait_ms: 300,
};
/// The least fetch size of a partition when many share one response.
const PARTITION_BYTES_MIN: i32 = 32 << 10;
const EMPTY_FETCH_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause after a fetch. A fetch that took longer has mostly waited, and not worked.
const PAUSE_MAX: Duration = Duration::from_millis(300);
const WARNINGS_MAX: usize = 5;

/// The offsets that are left to read in each partition.
pub(super) type Cursor = BTreeMap<i32, Range<i64>>;
/// Receives each matching record of a search.
pub(super) type Sink<'a> = &'a mut (dyn FnMut(&Found<'_>) -> Wants + Send);

/// What a sink wants after a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wants {
    More,
    OtherPartitions,
    Nothing,
}

/// Reads one topic for the duration of one call of the page.
pub(super) struct Reader<'a> {
    ctx: &'a Context,
    pub(super) decoder: Decoder,
    /// The first and the last timestamp that the last read has seen in each partition.
    pub(super) times: BTreeMap<i32, [i64; 2]>,
    /// How many rounds of fetches, one from each leader, have brought records in the last read.
    pub(super) rounds: usize,
    /// The time of the last read without its fetches and pauses.
    pub(super) search_time: Duration,
    /// The partitions of which the sink has enough.
    satisfied: BTreeSet<i32>,
    admin: Admin,
    topic: String,
    /// The leader of each partition; `None` if there is none, or if it has failed in this call.
    leaders: BTreeMap<i32, Option<i32>>,
    pub(super) searched: Searched,
    /// Why partitions have kept their position.
    pub(super) warnings: BTreeSet<String>,
    /// Why positions have moved past records that were not read. No later call repeats these.
    pub(super) losses: BTreeSet<String>,
    /// Why a record could only be searched as it is stored.
    pub(super) unreadable: Option<String>,
}

impl<'a> Reader<'a> {
    pub(super) async fn new(
        ctx: &'a Context,
        topic: String,
        types: [Option<Scalar>; 2],
    ) -> Result<Self, Failure> {
        let mut admin = ctx.reader().await?;
        let mut leaders = BTreeMap::new();
        for it in describe_topic(&mut admin, &topic).await?.partitions {
            leaders.insert(it.index, it.leader);
        }
        Ok(Self {
            ctx,
            // No schema outlasts the call, since the next user may not read it.
            decoder: Decoder::new(&topic, types, Schemas::new(SCHEMAS_MAX)),
            times: BTreeMap::new(),
            rounds: 0,
            search_time: Duration::ZERO,
            satisfied: BTreeSet::new(),
            admin,
            topic,
            leaders,
            searched: Searched::default(),
            warnings: BTreeSet::new(),
            losses: BTreeSet::new(),
            unreadable: None,
        })
    }

    /// The index of `partition` if it exists, or all indexes for `None`.
    pub(super) fn select(&self, partition: Option<i32>) -> Result<Vec<i32>, Failure> {
        match partition {
            None => Ok(self.leaders.keys().copied().collect()),
            Some(index) if self.leaders.contains_key(&index) => Ok(vec![index]),
            Some(index) => Err(Failure::invalid(format_args!(
                "The topic has no partition {index}."
            ))),
        }
    }

    /// The offsets for a timestamp, `EARLIEST` or `LATEST`, as far as they can be read.
    pub(super) async fn offsets(
        &mut self,
        indexes: &[i32],
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, Failure> {
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in self.by_leader(indexes) {
            let listed = self
                .admin
                .list_offsets_at(leader, &partitions, timestamp)
                .await;
            for ((_, index), offset) in self.reached(&partitions, listed)? {
                match offset {
                    Ok(offset) => drop(offsets.insert(index, offset)),
                    Err(refusal) => self.refused(index, refusal)?,
                }
            }
        }
        Ok(offsets)
    }

    /// Moves the cursor on until it is at its end, the sink is full, or the deadline has passed.
    pub(super) async fn read(
        &mut self,
        cursor: &mut Cursor,
        filter: &Filter,
        deadline: Instant,
        sink: Sink<'_>,
    ) -> Result<(), Failure> {
        self.times.clear();
        self.rounds = 0;
        self.search_time = Duration::ZERO;
        loop {
            let mut unread =
                Vec::from_iter(cursor.iter().filter(|it| !it.1.is_empty()).map(|it| *it.0));
            unread.retain(|it| !self.satisfied.contains(it));
            // The first partition of a fetch can fill its response, so each must be first at times.
            let first = random::random_below(unread.len().max(1) as u64);
            unread.rotate_left(usize::try_from(first).unwrap_or(0));
            let before = cursor.clone();
            let leaders = self.by_leader(&unread);
            if leaders.is_empty() {
                return Ok(());
            }
            for (leader, partitions) in leaders {
                let paused_until = *self.ctx.shared.paused_until.lock();
                clock::sleep_until(paused_until).await;
                let began = clock::now();
                let goes_on = self
                    .fetch((leader, &partitions), cursor, (filter, deadline), sink)
                    .await?;
                // All searches pause for as long as this fetch took, which leaves at least half of
                // the broker's time to its clients.
                *self.ctx.shared.paused_until.lock() =
                    clock::now() + PAUSE_MAX.min(clock::now() - began);
                if !goes_on || clock::now() >= deadline {
                    return Ok(());
                }
            }
            // A leader returns nothing while the user is throttled, or a remote segment loads.
            if before == *cursor {
                clock::sleep(EMPTY_FETCH_PAUSE).await;
            } else {
                self.rounds += 1;
            }
        }
    }

    /// Fetches once from one leader, passes the matches to `sink`, and advances `cursor`. Returns
    /// whether the sink wants more and there is time left.
    async fn fetch(
        &mut self,
        (leader, partitions): (Target, &[Partition]),
        cursor: &mut Cursor,
        (filter, deadline): (&Filter, Instant),
        sink: Sink<'_>,
    ) -> Result<bool, Failure> {
        let offsets = Vec::from_iter(
            partitions
                .iter()
                .map(|it| (it.clone(), cursor[&it.1].start)),
        );
        let fetched = self.fetch_with_transactions(leader, offsets).await;
        let mut fetched = self.reached(partitions, fetched)?;
        for key @ (_, index) in partitions {
            let (Some(fetched), Some(range)) = (fetched.remove(key), cursor.get_mut(index)) else {
                continue;
            };
            match fetched {
                Ok(fetched) if (0..=range.start).contains(&fetched.high_watermark) => {
                    let why = format!(
                        "it ends at offset {}; start the search again.",
                        fetched.high_watermark
                    );
                    self.refused(*index, Refusal::new(ErrorCode::OffsetNotAvailable, why))?;
                }
                Ok(fetched) if fetched.batches.is_empty() => {}
                Ok(fetched) => {
                    let wants = loop {
                        match self.search((*index, &fetched), range, (filter, deadline), sink) {
                            Ok(wants) => break wants,
                            Err(ids) => load_schemas(self.ctx, &mut self.decoder, &ids).await,
                        }
                    };
                    self.satisfied
                        .extend((wants == Wants::OtherPartitions).then_some(*index));
                    if wants == Wants::Nothing || clock::now() >= deadline {
                        return Ok(false);
                    }
                }
                Err(refusal) if refusal.code == ErrorCode::OffsetOutOfRange => {
                    self.skip_deleted(*index, range).await?;
                }
                Err(refusal) => self.refused(*index, refusal)?,
            }
            // Each partition may have taken a while to decompress, and other calls share this thread.
            tokio::task::yield_now().await;
        }
        Ok(true)
    }

    /// Fetches with `read_uncommitted`, so that open transactions are shown too. Only
    /// `read_committed` lists the aborted transactions, so partitions whose response has an ended
    /// transaction are fetched again with that.
    async fn fetch_with_transactions(
        &mut self,
        leader: Target,
        mut offsets: Vec<(Partition, i64)>,
    ) -> Result<Results<Fetched>, ClientError> {
        let share = LIMITS.partition_bytes / i32::try_from(offsets.len().max(1)).unwrap_or(1);
        let limits = FetchLimits {
            partition_bytes: share.max(PARTITION_BYTES_MIN),
            ..LIMITS
        };
        let mut fetched = self
            .admin
            .fetch_isolated_at(leader, &offsets, limits, IsolationLevel::ReadUncommitted)
            .await?;
        fetched.retain(|_, it| !it.as_ref().is_ok_and(Fetched::has_ended_transactions));
        offsets.retain(|it| !fetched.contains_key(&it.0));
        if !offsets.is_empty() {
            // Copying the batches releases the first response, whose memory the second might
            // otherwise wait for.
            for it in fetched.values_mut().flatten() {
                it.batches = it.batches.to_vec().into();
            }
            fetched.extend(
                self.admin
                    .fetch_isolated_at(leader, &offsets, limits, IsolationLevel::ReadCommitted)
                    .await?,
            );
        }
        Ok(fetched)
    }

    /// Searches the fetched batches of one partition, and advances `range`. An error lists the
    /// schemas that must be loaded before the search can continue.
    fn search(
        &mut self,
        (partition, fetched): (i32, &Fetched),
        range: &mut Range<i64>,
        (filter, deadline): (&Filter, Instant),
        sink: Sink<'_>,
    ) -> Result<Wants, Vec<SchemaId>> {
        let began = clock::now();
        let mut scan = Scan::new(&self.decoder, filter, deadline);
        let mut wants = Wants::More;
        scan.run(
            fetched,
            range,
            &mut self.searched,
            &mut |record, meanings| {
                let transaction = Transaction::of(record, fetched.last_stable_offset);
                wants = sink(&Found {
                    partition,
                    record,
                    meanings,
                    transaction,
                });
                wants == Wants::More
            },
        );
        let Scan {
            times,
            unreadable,
            missing,
            ..
        } = scan;
        self.search_time += clock::now() - began;
        if let Some(times) = times {
            self.times.entry(partition).or_insert(times)[1] = times[1];
        }
        self.unreadable = self.unreadable.take().or(unreadable);
        if let Some((offset, why)) = self.searched.skipped.take() {
            self.lose(format!(
                "Records of partition {partition} at offset {offset} are left out: {why}."
            ));
        }
        missing.map_or(Ok(wants), Err)
    }

    /// After OFFSET_OUT_OF_RANGE, moves `range` to the log start offset, or ends it if the log has
    /// become shorter. Records the loss.
    async fn skip_deleted(&mut self, index: i32, range: &mut Range<i64>) -> Result<(), Failure> {
        if let Some(start) = self.offsets(&[index], EARLIEST).await?.remove(&index) {
            self.lose(format!(
                "Partition {index} no longer has the offset {}.",
                range.start
            ));
            range.start = if start > range.start {
                start.min(range.end)
            } else {
                range.end
            };
        }
        Ok(())
    }

    /// Returns the partitions among `indexes` that have a leader. The others cause a warning.
    pub(super) fn readable(&mut self, indexes: &[i32]) -> Vec<i32> {
        self.by_leader(indexes)
            .into_iter()
            .flat_map(|it| it.1)
            .map(|it| it.1)
            .collect()
    }

    /// Groups partitions by leader, in the order of each leader's first partition. A partition
    /// without a leader causes a warning.
    fn by_leader(&mut self, indexes: &[i32]) -> Vec<(Target, Vec<Partition>)> {
        let mut groups: Vec<(Target, Vec<Partition>)> = Vec::new();
        for index in indexes {
            let Some(leader) = self
                .leaders
                .get(index)
                .copied()
                .flatten()
                .map(Target::Broker)
            else {
                self.warn(format!("Partition {index} has no leader that responds."));
                continue;
            };
            let partition = (self.topic.clone(), *index);
            match groups.iter_mut().find(|it| it.0 == leader) {
                Some((_, partitions)) => partitions.push(partition),
                None => groups.push((leader, vec![partition])),
            }
        }
        groups
    }

    /// Returns a leader's results, or none and a warning if it is unreachable. Such a leader is not
    /// asked again in this call.
    fn reached<T>(
        &mut self,
        partitions: &[Partition],
        results: Result<Results<T>, ClientError>,
    ) -> Result<Results<T>, Failure> {
        match results {
            Err(error) if error.is_unreachable() => {
                self.leaders
                    .extend(partitions.iter().map(|it| (it.1, None)));
                self.warn(format!("A leader is not reachable: {error}."));
                Ok(Results::new())
            }
            results => Ok(results?),
        }
    }

    /// Skips a partition for the rest of this call, with a warning. A missing permission fails the
    /// call.
    fn refused(&mut self, index: i32, refusal: Refusal) -> Result<(), Failure> {
        if refusal.code == ErrorCode::TopicAuthorizationFailed {
            return Err(refusal.into());
        }
        self.leaders.insert(index, None);
        self.warn(format!(
            "Partition {index} cannot be read now: {}",
            refusal.message_or_default()
        ));
        Ok(())
    }

    fn lose(&mut self, loss: String) {
        add_warning(&mut self.losses, loss);
    }

    pub(super) fn warn(&mut self, warning: String) {
        add_warning(&mut self.warnings, warning);
    }
}

/// Gives a decoder the schemas that it has asked for, or turns its schemas off without a registry.
pub(super) async fn load_schemas(ctx: &Context, decoder: &mut Decoder, ids: &[SchemaId]) {
    match (ctx.registry().await, &mut decoder.schemas) {
        // A failure is stored with the schema, and shown at each record that needs it.
        (Some(node), Some(schemas)) => {
            drop(schemas.load(ids, &|it| get_schema(ctx, node, it)).await)
        }
        (_, schemas) => *schemas = None,
    }
}

fn add_warning(warnings: &mut BTreeSet<String>, warning: String) {
    let fits = warnings.len() < WARNINGS_MAX || warnings.contains(&warning);
    warnings.insert(if fits {
        warning
    } else {
        "There is more that cannot be read.".to_owned()
    });
}
