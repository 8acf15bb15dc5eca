//! The active controller, which runs on this node while the node leads the metadata quorum.

use std::sync::Arc;

use tokio::sync::watch;

use super::fault::Fault;
use super::listeners::BoundListeners;
use super::parts::NodeParts;
use super::running_listeners::RunningListeners;
use super::{authorization, exit_watch, settings};
use barnabas_api_common::controller::{ActiveController, ControllerServices};
use barnabas_api_dispatch::{ApiDispatcher, LocalDispatcher};
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_client::ControllerRoute;
use barnabas_controller::Controller;
use barnabas_controller::audit::AuditEntry;
use barnabas_controller::requests::{Event, WriteRecords};
use barnabas_controller::state::ControllerSettings;
use barnabas_metadata::bootstrap;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::record::Record;
use barnabas_os::tasks::Tasks;
use barnabas_quorum::QuorumView;
use barnabas_state_machine::Machine;
use barnabas_state_machine::driver::{self, Limits};
use barnabas_state_machine::handle::Handle;
use barnabas_state_machine::journal::Journal;

const LOGGER: &str = "barnabas::server::controller";

/// Starts the controller of a node and its listeners. Returns its handlers for this node's requests.
/// `records` are the first ones of a new cluster.
pub(super) async fn start(
    node: &NodeParts,
    route: ControllerRoute,
    records: Vec<Record>,
    listeners: BoundListeners,
    listener_tasks: &Tasks,
) -> Result<Arc<LocalDispatcher>, Fault> {
    let settings = Arc::new(settings::controller_settings(node));
    let mut active = run_while_leader(&node.quorum, node.id, settings, records, &node.tasks);
    if node.quorum.is_only_voter() {
        // This saves the first requests a retry.
        active.wait_until_available().await;
    }
    let config = node.options.startup_config();
    if let Some(authorizer) = &node.authorizer
        && !node.quorum.other_voters().is_empty()
    {
        authorization::warn_of_refused_voters(config, authorizer);
    }
    // Without a listener, a controller has no broker but that of its own process.
    if config.broker_exit_detection_enable && !config.endpoints.controllers.is_empty() {
        exit_watch::start(node, active.clone());
    }
    if !config.endpoints.controllers.is_empty() {
        record_moved_voters(node, active.clone());
    }
    let services = Arc::new(ControllerServices {
        node: node.services(node.quorum.image(), listener_tasks),
        active,
        applied: node.applied.subscribe(),
        route,
    });
    let dispatcher = ApiDispatcher::for_controller(services.clone());
    RunningListeners::start(listeners.listen()?, dispatcher, node, listener_tasks);
    if config.controller_quorum_auto_join_enable && !node.quorum.is_only_voter() {
        let quorum = node.quorum.clone();
        let join = async move { Box::pin(quorum.join_voters()).await };
        node.tasks.spawn_until_stopped("auto-join", join);
    }
    node.view.controller.set(services.clone());
    let listener = settings::controller_listener(config);
    Ok(Arc::new(LocalDispatcher::new(services, listener)))
}

/// Starts the task that keeps the addresses of the voters in the metadata log current while this
/// node leads.
fn record_moved_voters(node: &NodeParts, active: ActiveController) {
    let quorum = node.quorum.clone();
    node.tasks
        .spawn_until_stopped("voter-addresses", async move {
            let commit = |record| {
                let records = vec![record];
                active.send(WriteRecords { records })
            };
            Box::pin(quorum.record_moved_voters(commit)).await;
        });
}

/// Runs a controller whenever this node leads the quorum.
fn run_while_leader(
    quorum: &QuorumView,
    node_id: NodeId,
    settings: Arc<ControllerSettings>,
    bootstrap_records: Vec<Record>,
    tasks: &Tasks,
) -> ActiveController {
    let (sender, handle) = watch::channel(None);
    let mut leadership = quorum.leadership();
    let quorum = quorum.clone();
    let group = tasks.clone();
    tasks.spawn("controller", async move {
        loop {
            sender.send_replace(None);
            let now = *leadership.borrow_and_update();
            let led = quorum
                .open_journal(now.epoch)
                .filter(|_| now.leader == Some(node_id));
            let handle = match led {
                Some((journal, image)) => {
                    info!(epoch = now.epoch.0, "this node is the active controller");
                    let kraft_version = quorum.kraft_version();
                    let handle =
                        spawn_controller(&image, kraft_version, journal, &settings, &group);
                    write_activation_records(&handle, &image, &settings, &bootstrap_records).await;
                    Some(handle)
                }
                None => None,
            };
            sender.send_replace(handle);
            tokio::select! {
                biased;
                () = group.stopped() => return,
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    });
    ActiveController::new(handle)
}

/// Starts the controller's state machine for one epoch of leadership. `journal` is the metadata log
/// to which it appends.
fn spawn_controller<J>(
    image: &Arc<MetadataImage>,
    kraft_version: i16,
    journal: J,
    settings: &Arc<ControllerSettings>,
    tasks: &Tasks,
) -> Handle<Controller>
where
    J: Journal<Record = <Controller as Machine>::Record> + 'static,
{
    let now = driver::now(journal.end_offset());
    let machine = Controller::new(
        MetadataImage::clone(image),
        kraft_version,
        settings.clone(),
        now,
    );
    let log_changes = |entry: AuditEntry, _: &_| entry.log();
    driver::spawn(
        tasks,
        "controller",
        Limits::default(),
        machine,
        journal,
        log_changes,
    )
}

/// Writes the first records of a new controller: it aborts an unfinished metadata transaction, and
/// bootstraps a new cluster (ActivationRecordsGenerator).
async fn write_activation_records(
    handle: &Handle<Controller>,
    image: &MetadataImage,
    settings: &ControllerSettings,
    bootstrap_records: &[Record],
) {
    let min_in_sync = u32::try_from(settings.min_insync_replicas).unwrap_or(1);
    let records = bootstrap::activation_records(image, bootstrap_records.to_vec(), min_in_sync);
    if records.is_empty() {
        return;
    }
    if image.in_transaction() {
        info!("aborting an unfinished metadata transaction of an earlier controller");
    }
    // A controller that loses the leadership meanwhile leaves the records to its successor.
    let _ = handle
        .send(Event::WriteRecords(WriteRecords { records }))
        .await;
}
