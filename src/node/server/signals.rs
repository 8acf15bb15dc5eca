//! The signals that stop a node cleanly: those that stop Kafka's Java virtual machine.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use barnabas_base::logging::info;
use barnabas_os::signals::is_hangup_ignored;

const LOGGER: &str = "barnabas::cli::signals";

/// The handlers of SIGTERM, SIGINT and SIGHUP.
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` under `nohup`, where the node must outlast its terminal.
    hangup: Option<Signal>,
}

impl StopSignals {
    pub fn install() -> io::Result<Self> {
        let hangup = (!is_hangup_ignored()).then(|| signal(SignalKind::hangup()));
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: hangup.transpose()?,
        })
    }

    /// Waits for one of the signals and logs it.
    pub async fn received(&mut self) {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        let name = tokio::select! {
            biased;
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(()) = hangup => "SIGHUP",
        };
        info!("Terminating process due to signal {name}");
    }
}
