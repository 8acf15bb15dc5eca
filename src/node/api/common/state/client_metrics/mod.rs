//! The metrics that clients push (KIP-714), from their requests to a scrape.
//!
//! - `subscriptions`: which client is asked for which metrics.
//! - `instances`: the clients, the checks of their requests, and their latest series.
//! - `memory`: whose series end when those of all clients are too large.
//! - `series`: decodes a push.
//!
//! No timer runs here. Requests and scrapes remove what has expired, and apply changed subscriptions.

mod instances;
mod memory;
pub mod series;
mod subscriptions;

#[cfg(test)]
mod instances_test;
#[cfg(test)]
mod series_test;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kafka_protocol::messages::PushTelemetryRequest;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Semaphore, watch};

pub use self::instances::InstanceSeries;
use self::instances::{Instances, Push, Sender};
use self::series::{Payload, PayloadError, PushedSeries};
pub use self::subscriptions::cut_property;
use self::subscriptions::{Client, ClientSubscription};
use barnabas_base::Uuid;
use barnabas_base::logging::warn;
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::tasks::{self, Tasks};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::compress::Codec;
use barnabas_quorum::PublishedImage;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::api::state::client_metrics";

/// The largest push that the thread of its connection decodes, as sent and after decompression.
const INLINE_BYTES_MAX: usize = 16 << 10;
const INLINE_DECOMPRESSED_BYTES_MAX: usize = 64 << 10;
/// The number of larger pushes that other threads decode at one time. Further ones are refused,
/// because a push that waited would hold back the records of its connection.
const DECODERS_MAX: usize = 4;
/// How many times `telemetry.max.bytes` a push may have after decompression.
const DECOMPRESSED_FACTOR: usize = 4;

/// The clients of a broker that take part in telemetry.
pub struct ClientMetrics {
    metadata: watch::Receiver<PublishedImage>,
    /// Whether this node serves metrics. If not, no state of a client is kept after its request.
    is_scraped: bool,
    push_bytes_max: usize,
    instances: Mutex<Instances>,
    unknown_subscriptions: AtomicU64,
    dropped_values: AtomicU64,
    /// Limits how many large pushes are decoded on blocking threads at once.
    decoders: Arc<Semaphore>,
    log_limit: LogLimit,
}

/// What a scrape reads.
pub struct ClientMetricsReport {
    /// The instances that have series.
    pub series: Vec<InstanceSeries>,
    /// The number of all instances.
    pub instances: usize,
    /// The pushes that were refused for their subscription id.
    pub unknown_subscriptions: u64,
    /// The values of accepted pushes that were invalid or beyond a limit.
    pub dropped_values: u64,
}

/// The origin of a request.
pub struct Origin<'a> {
    pub session: &'a Session,
    pub client_id: &'a str,
    pub instance_id: Uuid,
    /// The tasks of the listener.
    pub tasks: &'a Tasks,
}

impl ClientMetrics {
    pub fn new(
        metadata: watch::Receiver<PublishedImage>,
        is_scraped: bool,
        push_bytes_max: i32,
    ) -> Arc<Self> {
        Arc::new(Self {
            metadata,
            is_scraped,
            push_bytes_max: usize::try_from(push_bytes_max).unwrap_or(0),
            instances: Mutex::default(),
            unknown_subscriptions: AtomicU64::new(0),
            dropped_values: AtomicU64::new(0),
            decoders: Arc::new(Semaphore::new(DECODERS_MAX)),
            log_limit: LogLimit::default(),
        })
    }

    /// Returns the latest series of all clients, without copying them.
    pub fn report(&self) -> ClientMetricsReport {
        let mut instances = self.lock_instances();
        ClientMetricsReport {
            series: instances.series(clock::now()),
            instances: instances.count(),
            unknown_subscriptions: self.unknown_subscriptions.load(Ordering::Relaxed),
            dropped_values: self.dropped_values.load(Ordering::Relaxed),
        }
    }

    /// Returns what the subscriptions ask of a client.
    pub fn subscribe(
        self: &Arc<Self>,
        origin: &Origin<'_>,
    ) -> Result<Arc<ClientSubscription>, ErrorCode> {
        let sender = origin.sender();
        self.handle(origin, |it| it.subscribe(&sender, clock::now()))
    }

    /// Returns the subscription of a new client if that client gets no instance id yet. librdkafka
    /// prints a line to standard error when it gets one, and needs none until it has to push.
    pub fn subscription_without_id(&self, origin: &Origin<'_>) -> Option<Arc<ClientSubscription>> {
        let client = Some(origin.sender().client).filter(Client::is_librdkafka)?;
        let subscription = self.lock_instances().subscriptions.of_client(&client);
        Some(Arc::new(subscription)).filter(|it| it.metrics.is_empty())
    }

    /// Replaces the series of a client.
    pub async fn push(
        self: &Arc<Self>,
        origin: &Origin<'_>,
        request: &PushTelemetryRequest,
    ) -> Result<(), ErrorCode> {
        let sender = origin.sender();
        let push = Push {
            subscription_id: request.subscription_id,
            is_terminating: request.terminating,
            codec: Codec::from_bits(request.compression_type.into()),
            is_too_large: request.metrics.len() > self.push_bytes_max,
        };
        let admitted = self.handle(origin, |it| it.admit_push(&sender, push, clock::now()));
        if admitted == Err(ErrorCode::TelemetryTooLarge) {
            self.log_loss(&sender, &"the push is larger than telemetry.max.bytes");
        } else if admitted == Err(ErrorCode::UnknownSubscriptionId) {
            self.unknown_subscriptions.fetch_add(1, Ordering::Relaxed);
        }
        let subscription = admitted?;
        let Some(codec) = push.codec.filter(|_| self.is_scraped) else {
            return Ok(());
        };
        let bytes = request.metrics.clone();
        let decoded = self.decode(Payload { codec, bytes }, &subscription).await?;
        let pushed = decoded.map_err(|error| {
            self.log_loss(&sender, &error);
            match error {
                PayloadError::TooLarge(_) => ErrorCode::TelemetryTooLarge,
                PayloadError::Compression(_) | PayloadError::Format(_) => ErrorCode::InvalidRecord,
            }
        })?;
        let dropped = self.instances.lock().store(&sender, &subscription, pushed);
        if let Some(reason) = dropped.first_reason {
            self.log_loss(&sender, &reason);
        }
        self.dropped_values
            .fetch_add(dropped.count, Ordering::Relaxed);
        Ok(())
    }

    /// Decodes a small push at once, and a large one on another thread if one is free.
    async fn decode(
        &self,
        payload: Payload,
        subscription: &Arc<ClientSubscription>,
    ) -> Result<Result<PushedSeries, PayloadError>, ErrorCode> {
        let bytes_max = self.push_bytes_max.saturating_mul(DECOMPRESSED_FACTOR);
        if payload.bytes.len() <= INLINE_BYTES_MAX {
            match payload.decode(subscription, bytes_max.min(INLINE_DECOMPRESSED_BYTES_MAX)) {
                // Only the limit for inline decoding was exceeded, so a blocking thread tries
                // again.
                Err(PayloadError::TooLarge(INLINE_DECOMPRESSED_BYTES_MAX)) => {}
                decoded => return Ok(decoded),
            }
        }
        let permit = self.decoders.clone().try_acquire_owned();
        let permit = permit.map_err(|_| ErrorCode::ThrottlingQuotaExceeded)?;
        let subscription = subscription.clone();
        let decoding = tasks::spawn_blocking(move || {
            let _permit = permit;
            payload.decode(&subscription, bytes_max)
        });
        decoding.await.map_err(|_| ErrorCode::InvalidRecord)
    }

    /// Runs `request` on the locked instances. For the first request of a connection, it also
    /// spawns a task that removes the connection's instances when the connection closes.
    fn handle<T>(
        self: &Arc<Self>,
        origin: &Origin<'_>,
        request: impl FnOnce(&mut Instances) -> T,
    ) -> T {
        let connection = (origin.session.peer, origin.session.local);
        let mut instances = self.lock_instances();
        let is_watched = instances.has_connection(connection);
        let result = request(&mut instances);
        if !self.is_scraped {
            instances.connection_ended(connection);
        } else if !is_watched && instances.has_connection(connection) {
            drop(instances);
            let this = self.clone();
            let mut end = origin.session.end.watch();
            origin.tasks.spawn_until_stopped("telemetry", async move {
                while end.changed().await.is_ok() {}
                this.instances.lock().connection_ended(connection);
            });
        }
        result
    }

    /// Locks the instances, and gives them the current subscriptions.
    fn lock_instances(&self) -> MutexGuard<'_, Instances> {
        let mut instances = self.instances.lock();
        let configs = self.metadata.borrow().image.configs.clone();
        instances.subscriptions.update(&configs);
        instances
    }

    fn log_loss(&self, sender: &Sender, reason: &dyn std::fmt::Display) {
        let Some(line) = self.log_limit.admit() else {
            return;
        };
        warn!(
            client = series::label_value(sender.client.id.as_bytes()),
            instance = %sender.client.instance_id,
            user = series::label_value(sender.user.as_bytes()),
            peer = %sender.client.address,
            omitted = line.omitted,
            "metrics of a client are left out: {reason}"
        );
    }
}

impl Origin<'_> {
    fn sender(&self) -> Sender {
        Sender {
            client: Client {
                instance_id: self.instance_id,
                id: cut_property(self.client_id).into(),
                software: self.session.software.get().cloned(),
                address: self.session.peer,
            },
            user: self.session.principal.name().into(),
            connection: (self.session.peer, self.session.local),
        }
    }
}
