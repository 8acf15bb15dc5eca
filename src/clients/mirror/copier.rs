//! Moves the batches of one broker of the source to the leaders of the target.
//!
//! It works in rounds. Each sends the batches of the last response to the target, and fetches the
//! next ones meanwhile. So its memory is that of two responses, whatever the number of partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join, join_all};
use kafka_protocol::messages::FetchResponse;

use crate::copies::{Copies, Key, Shared};
use crate::problems::refused;
use crate::progress::{Attempt, Delivery, Fetched, News, Progress};
use crate::session::{Session, Wanted};
use crate::side::{POSITIONS_PER_REQUEST, open};
use barnabas_admin::{Admin, Outcome, Partition};
use barnabas_base::TopicId;
use barnabas_base::logging::{error, warn};
use barnabas_client::{
    ClientError, Connection, EARLIEST, HostAndPort, Target, api_versions_request,
};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::{Append, LinkState, Position};

const LOGGER: &str = "barnabas::mirror";

/// The responses of all brokers together have about this size, and each one a size in this range.
const ALL_RESPONSES_BYTES: usize = 12 << 20;
const RESPONSE_BYTES_MIN: usize = 1 << 20;
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// After a failed write, responses are made smaller for this time, but not smaller than this.
const REDUCED_TIME: Duration = Duration::from_secs(60);
const REDUCED_BYTES_MIN: usize = 256 << 10;
/// How long the source holds a request while it has no records.
const FETCH_WAIT_MS: i32 = 500;
/// The pause after a small response. It makes the next one larger, which spares both sides work.
const LINGER: Duration = Duration::from_millis(50);
/// The longest time without a request while the limit on the rate makes a reader wait.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// The pause after a round in which no partition was due.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// The last version of Fetch with the names of topics.
const FETCH_WITH_NAMES: i16 = 12;

/// A delivery with its partition.
struct Parcel {
    key: Key,
    attempt: Attempt,
    delivery: Delivery,
}

/// The requests of one round.
#[derive(Default)]
struct Round {
    fetches: BTreeMap<Key, Wanted>,
    /// The partitions that need the log start of the source.
    starts: Vec<(Key, Attempt, Partition)>,
    /// By the leader at the target.
    appends: BTreeMap<i32, Vec<(Append, Parcel)>>,
}

/// A failed write.
struct Unwritten {
    /// The size of its batches, if the broker has closed the connection; otherwise 0.
    refused_bytes: usize,
}

/// The connection to the source's broker.
struct Reader {
    shared: Arc<Shared>,
    broker: i32,
    connection: Option<Connection>,
    session: Session,
    was_small: bool,
    /// A lower limit for responses, and when it ends.
    reduced: Option<(usize, Instant)>,
}

/// Copies the partitions that a broker of the source leads, until it is no longer listed.
pub(crate) async fn copy_from(shared: Arc<Shared>, broker: i32) -> i32 {
    let mut reader = Reader {
        shared: shared.clone(),
        broker,
        connection: None,
        session: Session::default(),
        was_small: false,
        reduced: None,
    };
    // The broker may have restarted since an earlier reader has ended.
    for topic in shared.copies.lock().topics.values_mut() {
        let partitions = topic.partitions.iter_mut();
        let led = partitions.filter(|it| it.source.broker == Some(broker));
        led.for_each(Progress::begin_again);
    }
    let mut writers = BTreeMap::new();
    let mut parcels = Vec::new();
    loop {
        let (round, address) = {
            let mut copies = shared.copies.lock();
            let Some(address) = copies.source_brokers.get(&broker).cloned() else {
                return broker;
            };
            (plan(&mut copies, broker, parcels), address)
        };
        if round.fetches.is_empty() && round.starts.is_empty() && round.appends.is_empty() {
            let _ = clock::timeout(IDLE_PAUSE, shared.new_metadata.notified()).await;
        }
        // Partitions that are not fetched yet should not wait for records of the others.
        let mut appends = round.appends.values().flatten();
        let may_wait = round.starts.is_empty() && !appends.any(|it| it.0.wants_last_record);
        let writes = round
            .appends
            .into_iter()
            .map(|(leader, appends)| write(&shared, leader, writers.remove(&leader), appends));
        let writes = join_all(Vec::from_iter(writes));
        let read = async {
            reader.find_starts(&address, round.starts).await;
            reader.fetch(&address, round.fetches, may_wait).await
        };
        let (connections, fetched) = join(writes, read).await;
        for written in connections {
            match written {
                Ok((leader, writer)) => drop(writers.insert(leader, writer)),
                Err(Unwritten { refused_bytes }) => reader.reduce_below(refused_bytes),
            }
        }
        parcels = fetched;
    }
}

/// Decides the requests of a round. `parcels` has the batches that the last round has fetched.
fn plan(copies: &mut Copies, broker: i32, parcels: Vec<Parcel>) -> Round {
    let now_ms = clock::wall_ms();
    let mut parcels = BTreeMap::from_iter(parcels.into_iter().map(|it| (it.key, it)));
    let mut round = Round::default();
    let mut positions = 0;
    for (id, topic) in copies.topics.iter_mut().filter(|it| it.1.takes_records()) {
        for (index, progress) in (0..).zip(&mut topic.partitions) {
            let is_due = progress.source.broker == Some(broker) && progress.is_due(now_ms);
            let Some(leader) = progress.target.broker.filter(|_| is_due) else {
                continue;
            };
            positions += usize::from(progress.needs_position());
            if progress.needs_position() && positions > POSITIONS_PER_REQUEST {
                continue;
            }
            let key = (*id, index);
            let attempt = progress.attempt;
            let parcel = parcels.remove(&key).filter(|it| it.attempt == attempt);
            let delivery = parcel.map(|it| it.delivery);
            if let Some(delivery) = delivery.or_else(|| progress.delivery_without_batches()) {
                let append = Append {
                    topic: *id,
                    partition: index,
                    generation: topic.generation,
                    state: LinkState::Copying,
                    after: delivery.after,
                    log_start: delivery.log_start,
                    wants_last_record: delivery.wants_last_record,
                    ..Append::default()
                };
                let parcel = Parcel {
                    key,
                    attempt,
                    delivery,
                };
                round
                    .appends
                    .entry(leader)
                    .or_default()
                    .push((append, parcel));
            }
            if let Some(offset) = progress.fetch_offset() {
                let wanted = Wanted {
                    name: topic.name.clone(),
                    source_id: topic.source_id,
                    offset,
                    leader_epoch: progress.source.epoch,
                    attempt,
                };
                round.fetches.insert(key, wanted);
            } else if progress.needs_source_start() {
                round
                    .starts
                    .push((key, attempt, (topic.name.to_string(), index)));
            }
        }
    }
    round
}

/// Sends appends to a broker of the target. Returns the connection if it is still usable.
async fn write(
    shared: &Shared,
    leader: i32,
    writer: Option<Admin<Connection>>,
    appends: Vec<(Append, Parcel)>,
) -> Result<(i32, Admin<Connection>), Unwritten> {
    let bytes = appends.iter().map(|it| it.1.delivery.batches.len()).sum();
    let sent = Vec::from_iter(
        appends
            .iter()
            .map(|(_, it)| (it.key, it.attempt, it.delivery.end)),
    );
    let appends = Vec::from_iter(appends.into_iter().map(|it| (it.0, it.1.delivery.batches)));
    let address = shared.copies.lock().target_brokers.get(&leader).cloned();
    let exchange = async {
        let address = address.ok_or(ClientError::UnknownBroker { node_id: leader })?;
        let mut writer = writer;
        writer.take_if(Admin::is_closed);
        let mut writer = match writer {
            Some(writer) => writer,
            None => Admin::new(open(&address, &shared.settings.target).await?),
        };
        let positions = writer.mirror_records_at(Target::Any, appends).await?;
        Ok::<_, ClientError>((writer, positions))
    };
    // A frozen broker must not hold up the other partitions for longer than it is listed.
    let exchanged = tokio::select! {
        biased;
        exchanged = exchange => exchanged,
        () = wait_until_unlisted(shared, leader) => Err(ClientError::UnknownBroker { node_id: leader }),
    };
    match exchanged {
        Ok((writer, positions)) => {
            let mut copies = shared.copies.lock();
            for ((key, attempt, end), position) in sent.into_iter().zip(positions) {
                if let Some((topic, progress)) = copies.partition(key, attempt) {
                    let news = take_position(shared, progress, end, position);
                    log(topic, key.1, news);
                }
            }
            Ok((leader, writer))
        }
        Err(why) => {
            let is_closed = matches!(why, ClientError::Disconnected { .. });
            let why = format!("broker {leader} of the target cannot be written: {why}");
            fail_all(shared, sent.iter().map(|it| (it.0, it.1)), &why);
            let refused_bytes = if is_closed { bytes } else { 0 };
            Err(Unwritten { refused_bytes })
        }
    }
}

async fn wait_until_unlisted(shared: &Shared, broker: i32) {
    loop {
        let changed = shared.new_metadata.notified();
        if !shared.copies.lock().target_brokers.contains_key(&broker) {
            return;
        }
        changed.await;
    }
}

fn take_position(
    shared: &Shared,
    progress: &mut Progress,
    end: i64,
    position: Outcome<Position>,
) -> Option<News> {
    let refusal = match position {
        Ok(position) => {
            progress.delivered(end, &position);
            return None;
        }
        Err(refusal) => refusal,
    };
    let why = format!("the target refuses it: {}", refusal.message_or_default());
    if refusal.code == ErrorCode::InvalidRecord {
        return Some(progress.stop(why, clock::wall_ms()));
    }
    fail(shared, progress, refusal.code, &why);
    None
}

impl Reader {
    /// Keeps a connection even if the broker has closed it. The broker may have restarted with other
    /// logs in the same leader epochs, so the fetch must fail, which makes its partitions begin again.
    async fn connect(&mut self, address: &HostAndPort) -> Result<Connection, ClientError> {
        match self.connection.take() {
            Some(connection) => Ok(connection),
            None => open(address, &self.shared.settings.source).await,
        }
    }

    async fn find_starts(&self, address: &HostAndPort, starts: Vec<(Key, Attempt, Partition)>) {
        if starts.is_empty() {
            return;
        }
        let partitions = Vec::from_iter(starts.iter().map(|it| it.2.clone()));
        let exchange = async {
            let mut admin = Admin::new(open(address, &self.shared.settings.source).await?);
            admin
                .list_offsets_at(Target::Any, &partitions, EARLIEST)
                .await
        };
        let found = match exchange.await {
            Ok(found) => found,
            Err(why) => return self.fail_all(starts.iter().map(|it| (it.0, it.1)), &why),
        };
        let mut copies = self.shared.copies.lock();
        for (key, attempt, partition) in starts {
            let Some((topic, progress)) = copies.partition(key, attempt) else {
                continue;
            };
            match found.get(&partition) {
                Some(Ok(start)) => {
                    let news = progress.found_source_start(*start, clock::wall_ms());
                    log(topic, key.1, news);
                }
                Some(Err(why)) => refused_by_source(&self.shared, progress, why.code),
                None => progress.begin_again(),
            }
        }
    }

    /// Fetches, and returns the batches that the target lacks.
    async fn fetch(
        &mut self,
        address: &HostAndPort,
        wanted: BTreeMap<Key, Wanted>,
        may_wait: bool,
    ) -> Vec<Parcel> {
        if wanted.is_empty() {
            // No partition relies on the connection now, so its end is no error.
            self.connection.take_if(Connection::is_closed);
            return Vec::new();
        }
        let waited = self.wait_for_turn(may_wait).await;
        let bytes_max = self.response_bytes();
        let request = self
            .session
            .request(wanted, bytes_max.try_into().unwrap_or(i32::MAX));
        let request = request.with_max_wait_ms(if may_wait { FETCH_WAIT_MS } else { 0 });
        let newest = if self.session.has_topic_ids() {
            i16::MAX
        } else {
            FETCH_WITH_NAMES
        };
        let sent_ms = clock::wall_ms();
        let exchange = async {
            waited?;
            let mut connection = self.connect(address).await?;
            let response = connection.call_up_to(&request, newest).await?;
            self.connection = Some(connection);
            Ok(response)
        };
        let response = match exchange.await {
            Ok(response) => response,
            Err(why) => {
                self.session.restart();
                let partitions = self.session.partitions.iter();
                self.fail_all(partitions.map(|(key, it)| (*key, it.attempt)), &why);
                return Vec::new();
            }
        };
        if response.error_code != 0 {
            // The broker has evicted the session, or has not got an earlier request of it.
            self.session.restart();
            self.was_small = true;
            return Vec::new();
        }
        self.session.responded(response.session_id);
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let bytes = partitions
            .filter_map(|it| it.records.as_ref())
            .map(|it| it.len())
            .sum();
        self.was_small = bytes < bytes_max / 4;
        self.pay_for(bytes);
        self.take_response(response, sent_ms)
    }

    fn take_response(&self, response: FetchResponse, sent_ms: i64) -> Vec<Parcel> {
        let now_ms = clock::wall_ms();
        let mut by_id = BTreeMap::<TopicId, TopicId>::new();
        let mut by_name = BTreeMap::<&str, TopicId>::new();
        for ((id, _), wanted) in &self.session.partitions {
            by_id.insert(wanted.source_id, *id);
            by_name.insert(&wanted.name, *id);
        }
        let mut parcels = Vec::new();
        let mut copies = self.shared.copies.lock();
        // A broker that throttles a request sends an empty response.
        let is_complete = response.throttle_time_ms == 0;
        for topic in response.responses {
            let id = by_name.get(topic.topic.as_str());
            let Some(&id) = id.or_else(|| by_id.get(&topic.topic_id.into())) else {
                continue;
            };
            for data in topic.partitions {
                let key = (id, data.partition_index);
                let Some(&Wanted {
                    attempt, offset, ..
                }) = self.session.partitions.get(&key)
                else {
                    continue;
                };
                let Some((name, progress)) = copies.partition(key, attempt) else {
                    continue;
                };
                let fetched = Fetched {
                    offset,
                    batches: data.records.unwrap_or_default(),
                    log_start: data.log_start_offset,
                    high_watermark: data.high_watermark,
                };
                match ErrorCode::check(data.error_code) {
                    Ok(()) => match progress.fetched(fetched, now_ms) {
                        Ok(delivery) => parcels.extend(delivery.map(|delivery| Parcel {
                            key,
                            attempt,
                            delivery,
                        })),
                        Err(news) => log(name, key.1, Some(news)),
                    },
                    Err(ErrorCode::OffsetOutOfRange) => progress.out_of_range(),
                    Err(code) => refused_by_source(&self.shared, progress, code),
                }
            }
        }
        for (key, wanted) in self.session.partitions.iter().filter(|_| is_complete) {
            if let Some((_, progress)) = copies.partition(*key, wanted.attempt) {
                progress.source_confirmed(sent_ms);
            }
        }
        parcels
    }

    /// The size of a response. With a limit on the rate, it is at most what a quarter second allows.
    fn response_bytes(&self) -> usize {
        let brokers = self.shared.copies.lock().source_brokers.len().max(1);
        let bytes = (ALL_RESPONSES_BYTES / brokers).clamp(RESPONSE_BYTES_MIN, RESPONSE_BYTES_MAX);
        let rate = self.shared.settings.bytes_per_second.unwrap_or(u64::MAX);
        let allowed = usize::try_from(rate / 4).unwrap_or(usize::MAX) / brokers;
        let reduced = self.reduced.filter(|(_, until)| clock::now() < *until);
        bytes
            .min(allowed.max(1))
            .min(reduced.map_or(bytes, |it| it.0))
    }

    /// A broker closes the connection after a request beyond `socket.request.max.bytes`, or beyond
    /// what a small node allows. It may also just have stopped, which is why the limit ends.
    fn reduce_below(&mut self, refused_bytes: usize) {
        if refused_bytes / 2 >= REDUCED_BYTES_MIN {
            self.reduced = Some((refused_bytes / 2, clock::now() + REDUCED_TIME));
        }
    }

    /// Keeps the connection busy during a long pause. If the source or a proxy closed it as idle, the
    /// partitions would begin again after each pause, and never advance.
    async fn wait_for_turn(&mut self, may_linger: bool) -> Result<(), ClientError> {
        let paid_at = self.shared.copies.lock().paid_at;
        let owed = paid_at.map(|it| it.saturating_duration_since(clock::now()));
        let linger = (self.was_small && may_linger).then_some(LINGER);
        let Some(pause) = owed.max(linger).filter(|it| !it.is_zero()) else {
            return Ok(());
        };
        let end = clock::now() + pause;
        while clock::now() + KEEP_ALIVE < end
            && let Some(mut connection) = self.connection.take()
        {
            clock::sleep(KEEP_ALIVE).await;
            connection.call(&api_versions_request()).await?;
            self.connection = Some(connection);
        }
        clock::sleep_until(end).await;
        Ok(())
    }

    /// Makes all copiers wait until the limit on the rate would have allowed these bytes.
    fn pay_for(&self, bytes: usize) {
        if let Some(rate) = self.shared.settings.bytes_per_second {
            let paid_at = &mut self.shared.copies.lock().paid_at;
            let from = paid_at.map_or_else(clock::now, |it| it.max(clock::now()));
            *paid_at = Some(from + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64));
        }
    }

    fn fail_all(&self, partitions: impl Iterator<Item = (Key, Attempt)>, why: &ClientError) {
        let why = format!("broker {} of the source cannot be read: {why}", self.broker);
        fail_all(&self.shared, partitions, &why);
    }
}

fn refused_by_source(shared: &Shared, progress: &mut Progress, code: ErrorCode) {
    let why = refused("the source refuses to read it", &code.into());
    fail(shared, progress, code, &why);
}

/// Notes the error of one partition. Those that come with every change of a leader are not logged.
fn fail(shared: &Shared, progress: &mut Progress, code: ErrorCode, why: &str) {
    let outdated = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::UnknownLeaderEpoch,
        ErrorCode::UnknownTopicId,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::InconsistentTopicId,
    ];
    if outdated.contains(&code) {
        shared.stale_metadata.notify_one();
    } else {
        warn!("a partition is not copied, and `barnabas mirror status` names it: {why}");
    }
    progress.failed(why, clock::wall_ms());
}

fn fail_all(shared: &Shared, partitions: impl Iterator<Item = (Key, Attempt)>, why: &str) {
    warn!("{why}");
    let now_ms = clock::wall_ms();
    let mut copies = shared.copies.lock();
    for (key, attempt) in partitions {
        if let Some((_, progress)) = copies.partition(key, attempt) {
            progress.failed(why, now_ms);
        }
    }
    shared.stale_metadata.notify_one();
}

fn log(topic: &str, index: i32, news: Option<News>) {
    match news {
        Some(News::Stopped(why)) => {
            warn!("{topic}-{index} is not copied any more: {why}");
        }
        Some(News::Missed(gap)) => {
            error!(
                "{topic}-{index} has a gap: the source has deleted the offsets {} to {} before \
                 they were copied",
                gap.start,
                gap.end - 1
            );
        }
        None => {}
    }
}
