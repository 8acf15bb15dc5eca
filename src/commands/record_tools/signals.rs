//! The signals that end a console tool, which then finishes its work.

use tokio::signal::unix::{Signal, SignalKind, signal};

pub(super) struct Signals([Signal; 2]);

impl Signals {
    pub(super) fn install() -> std::io::Result<Self> {
        Ok(Self([
            signal(SignalKind::terminate())?,
            signal(SignalKind::interrupt())?,
        ]))
    }

    /// Waits for a signal, and returns the exit code that shells use for it: 128 plus its number.
    pub(super) async fn received(&mut self) -> u8 {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => 143,
            _ = interrupt.recv() => 130,
        }
    }
}
