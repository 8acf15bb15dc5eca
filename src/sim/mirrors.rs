//! The processes that mirror one site to another, and the commands of their operator. All of them run
//! the library behind `barnabas mirror`, and are repeated after an error.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use super::site::Site;
use barnabas_base::logging::info;
use barnabas_mirror::{Mirror, PlannedMove, Promotion, Reversal, Selection, Settings};
use barnabas_os::sim::host::{Crash, Host};
use barnabas_os::sim::process::Process;
use barnabas_os::{clock, sim};

const LOGGER: &str = "barnabas::sim::mirrors";

const QUIET_TIME: Duration = Duration::from_millis(200);
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// The offsets that a reversal has named as set aside, by topic and partition.
pub(super) type Tails = BTreeMap<(String, i32), Range<i64>>;

/// One or two mirrors in the same direction. They end when this is dropped.
pub(super) struct Mirrors {
    settings: Settings,
    processes: RefCell<Vec<Rc<Process>>>,
}

impl Mirrors {
    /// Starts them on new hosts, whose ids begin with `first_host`.
    pub(super) fn start(source: &Site, target: &Site, first_host: u8) -> Self {
        let settings = Settings {
            source: source.access(),
            target: target.access(),
            topics: Selection::all(),
            groups: Selection::all(),
            replication_factor: None,
            topic_options: Vec::new(),
            bytes_per_second: sim::pick(&[None, None, None, Some(5000)]),
            waits_for_acls: false,
            interval: sim::millis(300..=1000),
        };
        let ids = (first_host..).take(sim::pick(&[1, 1, 2]));
        let hosts = ids.map(|id| Host::new(id, source.world.cluster.dir()));
        let processes = hosts.map(|host| start_mirror(&host, settings.clone()));
        Self {
            processes: RefCell::new(processes.collect()),
            settings,
        }
    }

    pub(super) fn processes(&self) -> Vec<Rc<Process>> {
        self.processes.borrow().clone()
    }

    pub(super) fn restart_ended(&self) {
        for process in self.processes.borrow_mut().iter_mut() {
            if !process.is_alive() {
                *process = start_mirror(&process.host, self.settings.clone());
            }
        }
    }
}

impl Drop for Mirrors {
    fn drop(&mut self) {
        for process in self.processes.take() {
            process.crash(Crash::Kill);
        }
    }
}

fn start_mirror(host: &Rc<Host>, settings: Settings) -> Rc<Process> {
    Process::start(host, async move {
        let mirror = repeat("mirror", async || Mirror::start(settings.clone()).await).await;
        match mirror.run().await {}
    })
}

/// `mirror promote` in a planned move.
pub(super) async fn promote_as_planned(source: &Site, target: &Site) {
    let command = async || try_to_promote(source, target).await;
    Box::pin(repeat("promote", command)).await;
}

async fn try_to_promote(source: &Site, target: &Site) -> Result<(), String> {
    let mut promotion = Promotion::of(&target.access(), &Selection::all()).await?;
    if promotion.names().is_empty() {
        return Ok(());
    }
    let access = source.access();
    let planned = PlannedMove::connect(&access, Selection::all(), QUIET_TIME, CATCH_UP_TIME);
    let mut planned = planned.await?;
    promotion.resume().await?;
    let state = promotion.check(&mut planned).await?;
    Box::pin(promotion.execute_planned(&mut planned, &state)).await
}

/// `mirror promote --allow-loss`.
pub(super) async fn promote_with_loss(target: &Site) {
    let command = async || {
        let mut promotion = Promotion::of(&target.access(), &Selection::all()).await?;
        promotion.states().await?;
        promotion.execute().await
    };
    Box::pin(repeat("promote --allow-loss", command)).await;
}

/// `mirror reverse`. Returns what its last plan for each topic has named.
pub(super) async fn reverse(promoted: &Site, returning: &Site) -> Tails {
    let mut named = Tails::new();
    let command = async || try_to_reverse(promoted, returning, &mut named).await;
    Box::pin(repeat("reverse", command)).await;
    named
}

async fn try_to_reverse(
    promoted: &Site,
    returning: &Site,
    named: &mut Tails,
) -> Result<(), String> {
    let source = promoted.access();
    let mut reversal = Reversal::plan(&source, &returning.access(), &Selection::all()).await?;
    for topic in &reversal.topics {
        for tail in &topic.tails {
            named.insert((topic.name.clone(), tail.partition), tail.offsets.clone());
        }
    }
    reversal.execute().await?;
    reversal.refused.into_values().next().map_or(Ok(()), Err)
}

async fn repeat<T>(name: &str, mut command: impl AsyncFnMut() -> Result<T, String>) -> T {
    loop {
        match command().await {
            Ok(result) => return result,
            Err(why) => info!("{name} has failed: {why}"),
        }
        clock::sleep(sim::millis(50..=500)).await;
    }
}
