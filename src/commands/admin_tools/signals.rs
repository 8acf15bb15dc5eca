//! The signals that end a command which runs for long.

use std::process::ExitCode;

use futures_util::future::select_all;
use tokio::signal::unix::{SignalKind, signal};

use barnabas_os::signals::is_hangup_ignored;

/// Installs the signal handlers immediately. The future resolves at the first signal, to the exit
/// code that shells use for it: 128 plus the signal's number.
pub(super) fn stop_signal() -> Result<impl Future<Output = ExitCode>, String> {
    // Under `nohup`, a command must outlast its terminal.
    let hangup = (!is_hangup_ignored()).then_some(libc::SIGHUP);
    let mut waits = Vec::new();
    for number in [libc::SIGTERM, libc::SIGINT, libc::SIGQUIT]
        .into_iter()
        .chain(hangup)
    {
        let handler = signal(SignalKind::from_raw(number));
        let mut handler = handler.map_err(|why| format!("signals cannot be handled: {why}"))?;
        waits.push(Box::pin(async move {
            handler.recv().await;
            u8::try_from(128 + number).map_or(ExitCode::FAILURE, ExitCode::from)
        }));
    }
    Ok(async { select_all(waits).await.0 })
}
