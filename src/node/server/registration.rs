//! Registers this process with the active controller, as a broker and as a controller.

use std::time::Duration;

use kafka_protocol::messages::{
    BrokerRegistrationRequest, ControllerRegistrationRequest, broker_registration_request,
    controller_registration_request,
};
use kafka_protocol::protocol::StrBytes;
use tokio::sync::{oneshot, watch};

use super::fault::Fault;
use super::parts::NodeParts;
use super::settings::duration_from_ms;
use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};
use barnabas_client::{ControllerChannel, ControllerRoute};
use barnabas_config::BrokerConfig;
use barnabas_log::dirs::LogDirs;
use barnabas_metadata::announcements;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::record::Endpoint;
use barnabas_metadata::support::{SUPPORTED_FEATURES, check_levels};
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_os::{clock, tasks};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::sync_proof::SyncProof;
use barnabas_protocol::tags;
use barnabas_quorum::PublishedImage;

const LOGGER: &str = "barnabas::server::registration";

/// The time after which a registration without a response is sent again.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before a refused registration is sent again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Creates a request with the listeners and the supported features of this node. `$request` is the
/// registration request of a broker or of a controller, and `$module` has its `Listener` and
/// `Feature` types. It is a macro because both have the same fields in different types.
macro_rules! registration {
    ($request:ident, $module:ident, $endpoints:expr) => {{
        let listeners = $endpoints.iter().map(|endpoint| {
            $module::Listener::default()
                .with_name(endpoint.name.clone().into())
                .with_host(endpoint.host.clone().into())
                .with_port(endpoint.port)
                .with_security_protocol(endpoint.security_protocol)
        });
        let features = SUPPORTED_FEATURES.iter().map(|(name, levels)| {
            $module::Feature::default()
                .with_name(StrBytes::from_static_str(name))
                .with_min_supported_version(levels.min)
                .with_max_supported_version(levels.max)
        });
        $request::default()
            .with_listeners(listeners.collect())
            .with_features(features.collect())
    }};
}

/// Registers this controller with every leader whose metadata lacks it, and after its unregistration
/// (ControllerRegistrationManager). The returned channel closes after the first registration.
pub(super) fn keep_controller_registered(
    node: &NodeParts,
    route: &ControllerRoute,
    endpoints: &[Endpoint],
) -> oneshot::Receiver<()> {
    let id = node.id;
    let incarnation_id = node.incarnation_id;
    let request = registration!(
        ControllerRegistrationRequest,
        controller_registration_request,
        endpoints
    )
    .with_controller_id(id.0)
    .with_incarnation_id(incarnation_id.into());
    let route = route.clone();
    let mut images = node.quorum.image();
    let (unregistered, registered) = oneshot::channel();
    node.tasks
        .spawn_until_stopped("controller-registration", async move {
            let mut unregistered = Some(unregistered);
            let mut leaders = route.location.clone();
            let denial = NodeDenialLog::default();
            loop {
                let known = images
                    .borrow()
                    .image
                    .controllers
                    .registration(id)
                    .map(|it| it.incarnation_id);
                if known != Some(incarnation_id) {
                    // The quorum logs why there is no leader.
                    let Ok(response) = route.channel().call(&request, ATTEMPT_TIMEOUT).await else {
                        clock::sleep(RETRY_DELAY).await;
                        continue;
                    };
                    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                        denial.log("the active controller", "this controller cannot register");
                        clock::sleep(RETRY_DELAY).await;
                        continue;
                    }
                    if let Err(code) = ErrorCode::check(response.error_code) {
                        warn!(
                            error = code.name(),
                            "the registration of this controller is refused"
                        );
                    }
                }
                drop(unregistered.take());
                tokio::select! {
                    biased;
                    changed = leaders.changed() => if changed.is_err() { return },
                    Some(()) = unregistration(&mut images, id) => {}
                }
            }
        });
    registered
}

/// Waits until a controller is registered and then no longer; `None` if the quorum has stopped.
async fn unregistration(images: &mut watch::Receiver<PublishedImage>, id: NodeId) -> Option<()> {
    for expected in [true, false] {
        let is_reached =
            |it: &PublishedImage| it.image.controllers.registration(id).is_some() == expected;
        images.wait_for(is_reached).await.ok()?;
    }
    Some(())
}

/// Registers this broker, and returns its broker epoch once its metadata contains the registration.
/// As in Kafka, the registration of a controller in this process comes first.
pub(super) async fn register_broker(
    node: &NodeParts,
    channel: &ControllerChannel,
    endpoints: &[Endpoint],
    dirs: &LogDirs,
    controller_registered: Option<oneshot::Receiver<()>>,
) -> Result<i64, Fault> {
    let config = node.options.startup_config();
    let mut request = registration!(
        BrokerRegistrationRequest,
        broker_registration_request,
        endpoints
    )
    .with_broker_id(node.id.0.into())
    .with_cluster_id(node.cluster_id.clone().into())
    .with_incarnation_id(node.incarnation_id.into())
    .with_rack(config.broker_rack.clone().map(Into::into))
    .with_log_dirs(dirs.dirs().iter().map(|dir| dir.id().0.into()).collect())
    .with_previous_broker_epoch(clean_epoch(dirs, config.data_dirs().len()).unwrap_or(-1));
    request.features.extend(announced_features(config));
    // Holding the same directory lock proves to the controller that the former process has ended,
    // so its session need not expire first.
    if let Some(lock) = node.lock_id {
        let field = lock.0.to_be_bytes().to_vec().into();
        request.unknown_tagged_fields.insert(tags::HELD_LOCK, field);
    }
    let online = dirs.dirs().into_iter();
    let process = node.incarnation_id;
    let proofs = online.map(move |it| it.sync_proof.begin_process(process));
    let proof = tasks::spawn_blocking(|| proofs.reduce(SyncProof::intersection)).await;
    if let Some(proof) = proof.ok().flatten().filter(|it| !it.topics.is_empty()) {
        request
            .unknown_tagged_fields
            .insert(tags::SYNC_PROOF, tags::encode(&proof));
    }
    let mut reason = None;
    let attempts = async {
        if let Some(registered) = controller_registered {
            let _ = registered.await;
        }
        loop {
            match try_registration(node, channel, &request).await {
                Ok(epoch) => return Ok(epoch),
                Err(Failure::Final(why)) => return Err(Fault::Refused(why)),
                Err(Failure::Temporary(why)) if reason.as_ref() == Some(&why) => {}
                Err(Failure::Temporary(why)) => {
                    if node.quorum.may_lack_leader() {
                        info!("this broker cannot register yet: {why}");
                    } else {
                        warn!("this broker cannot register yet: {why}");
                    }
                    reason = Some(why);
                }
            }
            clock::sleep(RETRY_DELAY).await;
        }
    };
    let limit = duration_from_ms(config.initial_broker_registration_timeout_ms.into());
    let registered = clock::timeout(limit, attempts).await;
    registered.unwrap_or_else(|_| {
        let reason = reason.unwrap_or_else(|| "no active controller responds".to_owned());
        Err(Fault::NotRegistered(
            match node.quorum.why_no_leader_yet() {
                Some(cause) => format!("{reason}: {cause}"),
                None => reason,
            },
        ))
    })
}

/// Facts that the registration has no field for, encoded as names of supported features.
fn announced_features(config: &BrokerConfig) -> Vec<broker_registration_request::Feature> {
    let mut names = vec![announcements::MIRRORS.to_owned()];
    if config.registry.is_some() {
        names.push(announcements::SCHEMA_REGISTRY.to_owned());
    }
    if config.backup_enable {
        names.push(announcements::BACKUP_DIFFERENCES.to_owned());
    }
    if config.endpoints.listeners.len() > 1 {
        names.push(announcements::inter_broker_listener(
            &config.endpoints.inter_broker,
        ));
    }
    let features = names.into_iter().map(|name| {
        broker_registration_request::Feature::default()
            .with_name(name.into())
            .with_min_supported_version(announcements::LEVELS.min)
            .with_max_supported_version(announcements::LEVELS.max)
    });
    features.collect()
}

/// Why an attempt to register has failed.
enum Failure {
    Temporary(String),
    Final(String),
}

/// Sends the registration, and waits until this node's metadata contains it. Returns the broker
/// epoch.
async fn try_registration(
    node: &NodeParts,
    channel: &ControllerChannel,
    request: &BrokerRegistrationRequest,
) -> Result<i64, Failure> {
    let registered = |image: &MetadataImage| image.brokers.registration(node.id).map(|it| it.epoch);
    let mut images = node.quorum.image();
    let response = loop {
        // The request names the epoch that this node's metadata has for its id, or -1. If the
        // controller has a newer one, it returns STALE_BROKER_EPOCH, and the request is repeated
        // once the metadata has caught up.
        let known = registered(&images.borrow().image);
        let field = known.unwrap_or(-1).to_be_bytes().to_vec().into();
        let request = request
            .clone()
            .with_unknown_tagged_field(tags::KNOWN_BROKER_EPOCH, field);
        let response = channel.call(&request, ATTEMPT_TIMEOUT).await;
        let response = response.map_err(|error| Failure::Temporary(error.to_string()))?;
        let changed = images.wait_for(|it| registered(&it.image) != known);
        if response.error_code != ErrorCode::StaleBrokerEpoch.code()
            || !matches!(clock::timeout(ATTEMPT_TIMEOUT, changed).await, Ok(Ok(_)))
        {
            break response;
        }
    };
    ErrorCode::check(response.error_code).map_err(|code| explain(node, code))?;
    let epoch = response.broker_epoch;
    let known = images
        .wait_for(|it| registered(&it.image) >= Some(epoch))
        .await;
    // Another process may replace the registration before its first heartbeat.
    if known.is_ok_and(|it| registered(&it.image) == Some(epoch)) {
        Ok(epoch)
    } else {
        Err(explain(node, ErrorCode::DuplicateBrokerRegistration))
    }
}

/// Names the cause of an error code, since the response has no message.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "other codes have no particular cause"
)]
fn explain(node: &NodeParts, code: ErrorCode) -> Failure {
    let name = code.name();
    match code {
        ErrorCode::DuplicateBrokerRegistration => Failure::Temporary(format!(
            "another broker with node.id={} is running, or its session has not expired ({name})",
            node.id
        )),
        ErrorCode::StaleBrokerEpoch => Failure::Temporary(format!(
            "it has not read the metadata up to its previous registration ({name})"
        )),
        ErrorCode::ClusterAuthorizationFailed => Failure::Temporary(format!(
            "its principal is neither in super.users of the controller nor allowed the operation \
             ClusterAction ({name})"
        )),
        ErrorCode::InconsistentClusterId => Failure::Final(format!(
            "the cluster id {} is not that of the controllers ({name})",
            node.cluster_id
        )),
        ErrorCode::InvalidRegistration => Failure::Final(format!(
            "a log directory has the directory.id of another broker's directory ({name})"
        )),
        ErrorCode::UnsupportedVersion => {
            let image = node.quorum.image().borrow().image.clone();
            if let Err(cause) = check_levels(image.features.enabled_levels()) {
                return Failure::Final(format!("{cause} ({name})"));
            }
            let used = image
                .features
                .enabled_levels()
                .map(|(name, level)| format!("{name}={level}"));
            let supported =
                SUPPORTED_FEATURES.map(|(name, it)| format!("{name}={}-{}", it.min, it.max));
            let used = used.collect::<Vec<_>>().join(", ");
            let supported = supported.join(", ");
            Failure::Final(format!(
                "the cluster uses [{used}], but this release supports [{supported}] ({name})"
            ))
        }
        _ => Failure::Temporary(format!("{} ({name})", code.message())),
    }
}

/// The broker epoch at the last clean shutdown. It guarantees that no record is missing only if all
/// `configured` directories are online and have the same epoch.
fn clean_epoch(dirs: &LogDirs, configured: usize) -> Option<i64> {
    let dirs = dirs.dirs();
    let mut epochs = dirs.iter().map(|dir| dir.clean_broker_epoch());
    let first = epochs.next()?;
    first.filter(|_| dirs.len() == configured && epochs.all(|epoch| epoch == first))
}
