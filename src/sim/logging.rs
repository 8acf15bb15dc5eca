//! The log of a run: each line begins with the virtual time and the host that wrote it.

use std::fmt;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use barnabas_os::sim::{self, process::Process};

/// Starts logging if `BARNABAS_LOG` names levels.
pub(super) fn initialize() {
    if let Ok(levels) = std::env::var("BARNABAS_LOG") {
        // The log of requests switches the short path of Produce off, which can change a run.
        let levels = format!("barnabas::api::requests=info,{levels}");
        tracing_subscriber::registry()
            .with(levels.parse::<Targets>().unwrap())
            .with(tracing_subscriber::fmt::layer().with_timer(TimeAndHost))
            .init();
    }
}

struct TimeAndHost;

impl FormatTime for TimeAndHost {
    fn format_time(&self, out: &mut Writer<'_>) -> fmt::Result {
        write!(out, "{:7.3} ", sim::elapsed().as_secs_f64())?;
        match Process::current() {
            Some(process) if process.is_alive() => write!(out, "[{}]", process.host.id),
            Some(process) => write!(out, "[{}, ended]", process.host.id),
            None => write!(out, "[-]"),
        }
    }
}
