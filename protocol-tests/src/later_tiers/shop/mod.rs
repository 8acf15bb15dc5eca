//! The shop: one cluster with every feature on, which goes through the procedures of the manual
//! while its applications run.
//!
//! Three nodes have TLS, SCRAM, ACLs, quotas, metrics, tiered storage on MinIO, the schema registry
//! and the console. `billing` uses Java's client, the other applications librdkafka and Confluent's
//! serializers. Their topics and rights are in `fixtures/shop`.
//!
//! | application | work |
//! |---|---|
//! | `checkout` | writes orders to a tiered topic, with a new schema for every tenth |
//! | `shipping` | reads the orders in a group with the consumer protocol |
//! | `billing` | reads them in a classic group, and books each in a transaction with its offset |
//! | `warehouse` | keeps a compacted table |
//! | `dispatcher`, `worker` | write jobs, and work them off in a share group |
//!
//! A new procedure is a function and a row in `steps.rs`.

mod applications;
mod checker;
pub mod disasters;
mod journal;
pub mod moving_in;
mod operator;
pub mod power_cuts;
pub mod second_site;
mod services;
pub mod soak;
mod steps;
pub mod troubled_restores;
mod troubles;
mod workload;

use std::mem::swap;
use std::path::Path;
use std::time::Instant;

pub use self::applications::Addresses;
use self::applications::Applications;
pub use self::checker::Report;
use self::services::Services;
pub use self::steps::{STEPS, Step};
pub use self::workload::Workload;
use crate::machines::Machines;
use crate::minio::{self, Minio};
use crate::power::Disks;
use crate::skip;

/// The machines beyond the first three are for the nodes that steps add.
const MACHINES: usize = 5;

const CONSOLE_PORT: u16 = 8080;
const OPEN_REGISTRY_PORT: u16 = 8081;

/// The option with the address of the registry, whose port changes when the cluster is secured.
pub const REGISTRY: &str = "schema.registry.address";

/// Apart from the features, these keep the cluster small, and let its periodic work happen often.
const OPTIONS: &str = "\
console.address=host1:8080
schema.registry.address=host1:8081
remote.log.storage.url=s3://tier/shop
remote.log.manager.task.interval.ms=500
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=1000
log.cleaner.backoff.ms=1000
auto.create.topics.enable=false
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
share.coordinator.state.topic.num.partitions=3
rlmm.config.remote.log.metadata.topic.num.partitions=3
";

/// The state in which a shop opens.
#[derive(Clone, Copy, Default)]
pub struct Opening<'a> {
    pub is_unsecured: bool,
    /// Another binary than the tested one.
    pub binary: Option<&'a Path>,
    /// Further lines for the options of all nodes.
    pub options: &'a str,
    pub can_lose_power: bool,
}

/// A running shop. Its fields are dropped in this order, so nothing outlives what it uses.
pub struct Shop {
    applications: Applications,
    services: Services,
    disks: Option<Disks>,
    pub machines: Machines,
    store: Minio,
}

/// The cluster of a shop, while no applications use it.
struct Site {
    services: Services,
    disks: Option<Disks>,
    machines: Machines,
    store: Minio,
}

impl Site {
    /// Starts a cluster with the topics and users of the shop. Skips the test without MinIO.
    fn found(opening: Opening<'_>) -> Option<Self> {
        let Some(store) = Minio::start() else {
            skip("MinIO is not installed");
            return None;
        };
        let mut machines = Machines::new(MACHINES);
        let mut disks = None;
        if opening.can_lose_power {
            disks = Some(Disks::mount(&machines.cluster, &[1, 2, 3])?);
        }
        machines.has_pauses = true;
        machines.add_options(OPTIONS);
        machines.add_options(opening.options);
        machines.add_options(&format!(
            "remote.log.storage.s3.endpoint=http://{}\n{}={}\n{}={}\n",
            store.address(),
            minio::KEY_OPTION,
            minio::KEY,
            minio::SECRET_OPTION,
            minio::SECRET
        ));
        for id in 1..=3 {
            machines.cluster.node_mut(id).binary = opening.binary.map(Path::to_owned);
        }
        if !opening.is_unsecured {
            machines.secure_before_start();
        }
        machines.found_cluster_node_by_node();
        declare(&machines, "topics.yaml");
        if machines.is_secured() {
            declare(&machines, "users.yaml");
        }
        Some(Self {
            services: Services::default(),
            disks,
            machines,
            store,
        })
    }
}

impl Shop {
    /// Starts the cluster and the applications, and checks them. Skips the test without MinIO.
    pub fn open(opening: Opening<'_>) -> Option<Self> {
        let site = Site::found(opening)?;
        let mut shop = Self::new(Applications::start(&site.machines), site);
        shop.take(&Step::service("opening", |_| {}));
        Some(shop)
    }

    fn new(applications: Applications, site: Site) -> Self {
        Self {
            applications,
            services: site.services,
            disks: site.disks,
            machines: site.machines,
            store: site.store,
        }
    }

    /// Makes `other` the site of the stopped applications, and leaves the present one in its place.
    fn exchange_sites(&mut self, other: &mut Site) {
        swap(&mut self.services, &mut other.services);
        swap(&mut self.disks, &mut other.disks);
        swap(&mut self.machines, &mut other.machines);
        swap(&mut self.store, &mut other.store);
    }

    /// Opens a shop in the state that the steps with these names need, and takes them. Returns
    /// nothing if the test is skipped.
    pub fn go_through(names: &[&str]) -> Option<Self> {
        let previous = std::env::var_os("BARNABAS_PREVIOUS_BIN");
        let is_upgraded = names.contains(&steps::UPGRADE);
        if is_upgraded && previous.is_none() {
            skip("BARNABAS_PREVIOUS_BIN names no binary of the previous release");
            return None;
        }
        let find = |name: &&str| STEPS.iter().find(|step| step.name == *name).expect(name);
        let steps: Vec<_> = names.iter().map(find).collect();
        let opening = Opening {
            is_unsecured: names.contains(&steps::SECURE),
            binary: previous.as_deref().filter(|_| is_upgraded).map(Path::new),
            ..Opening::default()
        };
        let mut shop = Self::open(opening)?;
        steps.into_iter().for_each(|step| shop.take(step));
        Some(shop)
    }

    /// Runs a step, and fails unless the shop is intact afterwards.
    pub fn take(&mut self, step: &Step) {
        println!("== {}", step.name);
        let start = Instant::now();
        (step.run)(self);
        let duration = start.elapsed();
        self.applications.wait_for_progress();
        let remote_orders = services::remote_orders(&self.machines);
        let report = self.check();
        println!("{report}");
        assert!(report.faults.is_empty(), "after {}: {report}", step.name);
        let is_served = report.errors.is_empty() || !step.promises_service;
        assert!(is_served, "during {}: {report}", step.name);
        self.services.check(&self.machines, remote_orders);
        let checks = start.elapsed() - duration;
        println!(
            "== {} took {duration:.1?}, its checks {checks:.1?}",
            step.name
        );
    }

    /// Compares all that was acknowledged so far with what the applications have got, and with
    /// what a new client reads. The errors and pauses are those since the last check.
    pub fn check(&mut self) -> Report {
        let (acknowledged, journal) = self.applications.catch_up();
        let audit = applications::audit(&self.machines, &acknowledged);
        checker::check(&acknowledged, &journal, &audit)
    }
}

fn declare(machines: &Machines, file: &str) {
    let directory = env!("CARGO_MANIFEST_DIR");
    machines.ask(&format!(
        "barnabas apply '{directory}/fixtures/shop/{file}'"
    ));
}
