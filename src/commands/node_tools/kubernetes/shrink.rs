//! The Helm hook before an upgrade or a rollback of the chart. It fails if a broker that would be
//! removed still holds replicas, or a value would change that the cluster depends on.

use std::path::{Path, PathBuf};

use clap::Args;

use super::installed;
use crate::health::http::ask;
use barnabas_config::listeners::HttpAddress;
use barnabas_http::{FROM_ID, HAS_REPLICAS, Question};
use barnabas_os::net;
use barnabas_settings::parse_override;

#[derive(Debug, Args)]
pub struct ShrinkArgs {
    /// The number of pods that remain.
    #[arg(long, value_name = "COUNT")]
    pods: u16,
    /// The host name of each pod, with {id} in place of its number.
    #[arg(long, value_name = "PATTERN")]
    host: String,
    /// The port of http.address.
    #[arg(long)]
    port: u16,
    /// A file with the present number of pods, which is missing before the first installation.
    #[arg(long, value_name = "FILE", default_value = "/mnt/installed/pods")]
    installed: PathBuf,
    /// Also fail if the file NAME beside that one has another value; can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_override)]
    unchanged: Vec<(String, String)>,
}

/// Asks the remaining pods in turn whether the brokers with an id of `pods` or more are empty.
pub(super) async fn check(
    ShrinkArgs {
        pods,
        host,
        port,
        installed,
        unchanged,
    }: &ShrinkArgs,
) -> Result<(), String> {
    installed::check_unchanged(installed.parent().unwrap_or(installed), unchanged)?;
    let host = |id: u16| host.replace("{id}", &id.to_string());
    let query = format!("{FROM_ID}{pods}");
    let mut reasons = Vec::new();
    for id in 0..*pods {
        let address = HttpAddress {
            host: host(id),
            port: *port,
        };
        let answer = ask(&address, Question::CanShrink, Some(&query)).await;
        if answer.is_yes {
            return Ok(());
        }
        if let Some(why) = answer
            .lines
            .iter()
            .find_map(|it| it.strip_prefix(HAS_REPLICAS))
        {
            return Err(format!("{why} in any pod, and try again"));
        }
        reasons.extend(answer.lines);
    }
    // No node has answered. That alone must not fail the hook, which also runs before the rollback
    // of a broken cluster, and in Argo CD before the first start. It succeeds if the chart has
    // installed no more pods than will remain, and the host name of the next pod does not resolve.
    // The second condition catches a pod that was added by hand.
    if installed_pods(installed)? <= *pods && net::resolve(&host(*pods), *port).await.is_err() {
        return Ok(());
    }
    Err(format!(
        "broker {pods} would be removed, and no node can confirm that it is empty. Repair the cluster first, or keep the broker. \
         If all volumes were deleted, delete the chart's ConfigMap too.\n{}",
        reasons.join("\n")
    ))
}

fn installed_pods(file: &Path) -> Result<u16, String> {
    let pods = installed::read(file)?.map_or(Ok(0), |text| text.parse());
    pods.map_err(|_| format!("{} has no number", file.display()))
}
