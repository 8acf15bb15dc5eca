//! A node of a simulated cluster through all its restarts: its options, its disks and its process.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use barnabas_base::Uuid;
use barnabas_base::logging::info;
use barnabas_config::{BrokerConfig, ConfigError};
use barnabas_os::disk::Disk;
use barnabas_os::sim::host::{Crash, Host};
use barnabas_os::sim::process::Process;
use barnabas_os::{clock, sim};
use barnabas_server::node::Node;

const LOGGER: &str = "barnabas::sim::node";

pub(super) const BROKER_PORT: u16 = 9092;
pub(super) const CONTROLLER_PORT: u16 = 9093;
pub(super) const BOTH: &str = "broker,controller";
pub(super) const BROKER: &str = "broker";
pub(super) const CONTROLLER: &str = "controller";
/// Controllers that begin as observers. Their roles follow [`JOINING`].
pub(super) const JOINING_BOTH: &str = "joining broker,controller";
pub(super) const JOINING_CONTROLLER: &str = "joining controller";
pub(super) const JOINING: &str = "joining ";

/// The options of a node by their names.
pub(super) type Properties = BTreeMap<String, String>;

pub(super) struct SimNode {
    pub(super) host: Rc<Host>,
    pub(super) properties: Properties,
    pub(super) config: BrokerConfig,
    /// Whether the process has a cause to end, such as a failed disk. Otherwise it must keep running.
    pub(super) may_fail: Cell<bool>,
    /// The data directories that have held the metadata log instead of the present one.
    pub(super) former_metadata_dirs: RefCell<Vec<PathBuf>>,
    /// The options that differ from `properties` at the next start.
    changed_options: RefCell<Properties>,
    process: RefCell<Option<Rc<Process>>>,
    started: Cell<Duration>,
    stop_signal: RefCell<CancellationToken>,
}

impl SimNode {
    pub(super) fn new(host: Rc<Host>, roles: &str, cluster_options: &str) -> Self {
        let id = host.id;
        let ip = host.ip();
        let listeners = roles
            .replace(BROKER, &format!("PLAINTEXT://{ip}:{BROKER_PORT}"))
            .replace(CONTROLLER, &format!("CONTROLLER://{ip}:{CONTROLLER_PORT}"));
        let options =
            format!("{cluster_options} node.id={id} process.roles={roles} listeners={listeners}");
        let dirs = (0..sim::pick(&[1, 1, 2])).map(|dir| format!("{}/d{dir}", host.dir().display()));
        let dirs = dirs.collect::<Vec<_>>().join(",");
        let properties = options
            .split_whitespace()
            .map(|option| option.split_once('=').unwrap())
            .chain([("log.dirs", dirs.as_str())])
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Self::with_properties(host, properties.collect())
    }

    fn with_properties(host: Rc<Host>, properties: Properties) -> Self {
        Self {
            host,
            config: parse(&properties).unwrap(),
            properties,
            may_fail: Cell::new(false),
            former_metadata_dirs: RefCell::default(),
            changed_options: RefCell::default(),
            process: RefCell::default(),
            started: Cell::default(),
            stop_signal: RefCell::default(),
        }
    }

    /// The same broker on another host with this disk. It advertises the address of the original.
    pub(super) fn copy_to(&self, host: Rc<Host>, disk: &Path) -> Self {
        host.replace_disk(Some(disk));
        let mut properties = self.properties.clone();
        let mut replace = |name: &str, old: String, new: String| {
            let value = properties.get_mut(name).unwrap();
            *value = value.replace(&old, &new);
        };
        let dir = |host: &Host| format!("{}/", host.dir().display());
        replace("log.dirs", dir(&self.host), dir(&host));
        replace(
            "listeners",
            self.host.ip().to_string(),
            host.ip().to_string(),
        );
        let advertised = format!("PLAINTEXT://{}", self.address(BROKER_PORT));
        properties.insert("advertised.listeners".to_owned(), advertised);
        Self::with_properties(host, properties)
    }

    pub(super) fn id(&self) -> i32 {
        self.config.node_id
    }

    pub(super) fn address(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.host.ip(), port)
    }

    /// The data directory that holds the metadata log.
    pub(super) fn metadata_dir(&self) -> PathBuf {
        self.config.metadata_dir().unwrap().into()
    }

    pub(super) fn metadata_directory_id(&self) -> Uuid {
        let bytes = Disk.read(&self.metadata_dir().join("meta.properties"));
        let text = String::from_utf8(bytes.unwrap()).unwrap();
        let id = text.lines().find_map(|it| it.strip_prefix("directory.id="));
        id.unwrap().parse().unwrap()
    }

    /// Sets an option from the next start on.
    pub(super) fn set_option(&self, name: &str, value: &str) {
        let mut options = self.changed_options.borrow_mut();
        options.insert(name.to_owned(), value.to_owned());
    }

    /// Puts in a copy, or else an empty disk. The process must have ended.
    pub(super) fn replace_disk(&self, copy: Option<&Path>) {
        info!(?copy, "node {} gets another disk", self.id());
        let former = self.host.replace_disk(copy);
        let dir = self.metadata_dir();
        let dir = former.join(dir.strip_prefix(self.host.dir()).unwrap());
        self.former_metadata_dirs.borrow_mut().push(dir);
    }

    pub(super) fn has_lost_disk(&self) -> bool {
        !self.former_metadata_dirs.borrow().is_empty()
    }

    /// The process of the last start.
    pub(super) fn process(&self) -> Rc<Process> {
        self.process.borrow().clone().unwrap()
    }

    /// Whether one process has run since this time, and has no cause to end.
    pub(super) fn is_healthy_since(&self, time: Duration) -> bool {
        let is_ending = self.may_fail.get() || self.stop_signal.borrow().is_cancelled();
        self.process().is_alive() && !is_ending && self.started.get() <= time
    }

    /// Starts the process, without waiting until it serves clients.
    pub(super) fn start(self: &Rc<Self>) {
        self.start_with(self.next_config());
    }

    /// The options of the next start.
    pub(super) fn next_config(&self) -> BrokerConfig {
        let mut properties = self.properties.clone();
        properties.extend(self.changed_options.borrow().clone());
        parse(&properties).unwrap()
    }

    /// Starts the process with other options, because of which it may end.
    pub(super) fn start_with_mistake(self: &Rc<Self>, properties: &Properties) {
        match parse(properties) {
            Ok(config) => {
                self.start_with(config);
                self.may_fail.set(true);
            }
            Err(error) => info!("node {} refuses its options: {error}", self.id()),
        }
    }

    fn start_with(self: &Rc<Self>, config: BrokerConfig) {
        info!("node {} starts", self.id());
        self.may_fail.set(false);
        self.started.set(sim::elapsed());
        self.stop_signal.take();
        let this = self.clone();
        let process = Process::start(&self.host, async move {
            if let Err(cause) = this.serve(config).await {
                let is_expected = this.may_fail.get() || !this.process().is_alive();
                assert!(is_expected, "a node has ended: node {}: {cause}", this.id());
                info!("the node has ended: {cause}");
            }
        });
        self.process.replace(Some(process));
    }

    async fn serve(&self, config: BrokerConfig) -> Result<(), String> {
        let stop_signal = self.stop_signal.borrow().clone();
        let started = Node::start(config).await;
        let node = started.map_err(|fault| fault.to_string())?;
        let result = tokio::select! {
            biased;
            () = stop_signal.cancelled() => Ok(()),
            () = node.wait_for_failure() => Err("one of its parts failed".to_owned()),
        };
        node.stop().await;
        result
    }

    /// Stops the node in order, once its start is complete.
    pub(super) async fn stop(&self) {
        info!("node {} is asked to stop", self.id());
        self.stop_signal.borrow().cancel();
        self.ended().await;
    }

    /// Ends the process at once. The disk keeps everything.
    pub(super) fn kill(&self) {
        info!("node {} is killed", self.id());
        self.process().crash(Crash::Kill);
    }

    /// Kills the node or stops it in order. Its start must be able to complete.
    pub(super) async fn kill_or_stop(&self) {
        if sim::one_in(2) {
            self.kill()
        } else {
            self.stop().await
        }
    }

    /// Waits until the process has ended.
    pub(super) async fn ended(&self) {
        while self.process().is_alive() {
            clock::sleep(Duration::from_millis(10)).await;
        }
    }
}

fn parse(properties: &Properties) -> Result<BrokerConfig, ConfigError> {
    let (mut config, _) = BrokerConfig::from_properties(&Vec::from_iter(properties.clone()))?;
    // The option has a minimum of several megabytes.
    config.metadata_log_segment_bytes = 2000;
    Ok(config)
}
