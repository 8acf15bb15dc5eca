//! Finds out whether the cluster of a backup still runs, before a restore takes its store. A cut is
//! one restore point of the backup, and its writer is the broker process that has saved it.

use std::io::ErrorKind;
use std::time::Duration;

use super::source::Source;
use super::text::print;
use barnabas_authentication::tls;
use barnabas_backup::cut::Writer;
use barnabas_client::{ClientError, Connection, Security, is_loopback};
use barnabas_config::BrokerConfig;
use barnabas_config::tls::TlsOptions;
use barnabas_os::clock;
use barnabas_protocol::process_check::Route;

const CLIENT_ID: &str = "barnabas-restore";
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time for which the store is watched for a new cut.
const WATCH_MS_MAX: i64 = 60_000;
/// The interval at which the store is checked during that time.
const WATCH_STEP: Duration = Duration::from_secs(1);

/// Fails if there is proof that the former cluster still runs. A suspicion is not enough: after a
/// disaster, another program may have its address, and that must not prevent the restore.
pub(super) async fn check_stopped(source: &Source<'_>, writer: &Writer) -> Result<(), String> {
    let proof = match is_running(&source.config, writer).await {
        Ok(true) => format!("at {}:{}", writer.host, writer.port),
        // The address alone cannot show that the cluster has stopped, because in another network it
        // may belong to a new node. So the store is also watched for a new cut.
        _ if saves_another_cut(source).await => "and has just saved a cut".to_owned(),
        Ok(false) => return Ok(()),
        Err(why) => {
            print(&format!(
                "Make sure that the former cluster is stopped, since this command cannot check that: {why}."
            ));
            return Ok(());
        }
    };
    Err(format!(
        "the cluster of this backup still runs {proof}, and would lose its store. Stop it first, or try the restore \
         with --rehearse; --topic brings a single topic back"
    ))
}

/// Whether a new cut appears in the store. This waits for one only if the last cut is so recent
/// that a running cluster would save the next one soon.
async fn saves_another_cut(source: &Source<'_>) -> bool {
    let catalog = &source.catalog;
    let interval_ms = source.config.backup_interval_ms.into();
    let left_ms = catalog.wait_for_next_cut_ms(interval_ms).min(WATCH_MS_MAX);
    let end = clock::now() + Duration::from_millis(left_ms.unsigned_abs());
    if left_ms > 0 {
        print("Waiting to see whether the former cluster still saves cuts.");
    }
    loop {
        let newest = source.archive.last_cut().await;
        if newest.is_ok_and(|it| it.as_ref() > catalog.cuts.last()) {
            return true;
        }
        if clock::now() >= end {
            return false;
        }
        clock::sleep_until(end.min(clock::now() + WATCH_STEP)).await;
    }
}

/// Whether the process that has saved the cut still runs at its address. Fails if there is no proof
/// either way. The address may belong to another program by now, so this sends no password.
async fn is_running(config: &BrokerConfig, writer: &Writer) -> Result<bool, String> {
    if writer.port == 0 {
        return Ok(false);
    }
    let listener = &config.endpoints.inter_broker;
    let mut security = Security::default();
    if config
        .endpoints
        .protocol(listener)
        .is_some_and(|it| it.uses_tls())
    {
        let options = TlsOptions::of_listener(config, listener).map_err(|why| why.message)?;
        security.tls = Some(tls::client_config(&options).map_err(|why| why.to_string())?);
    }
    let address = (writer.host.as_str(), writer.port);
    let process = writer.incarnation_id;
    let check = Connection::check_process_at(address, &security, CLIENT_ID, PROBE_TIMEOUT, process);
    let is_running = match check.await {
        Ok(route) => route.is_some_and(|it| it != Route::OtherProcess),
        // An unknown name or a missing route says nothing about the process.
        Err(ClientError::NotConnected { source, .. })
            if source.kind() == ErrorKind::ConnectionRefused =>
        {
            false
        }
        Err(why) => return Err(why.to_string()),
    };
    let host = &writer.host;
    if is_running {
        Ok(true)
    } else if host.split('.').any(|it| it == "svc") {
        Err(format!(
            "{host} may also exist in another Kubernetes cluster"
        ))
    } else if is_loopback(host) {
        Err(format!("{host} may have been another machine or container"))
    } else {
        Ok(false)
    }
}
