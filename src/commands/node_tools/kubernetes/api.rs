//! Reads what a pod cannot get through its variables, with the token of its service account.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::Client;
use reqwest::redirect::Policy;
use serde_json::Value;

use barnabas_authentication::tls;
use barnabas_config::tls::TlsOptions;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_tool_support::output::print_line;

const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct ApiServer {
    /// The directory with `token`, `ca.crt` and `namespace`.
    pub(super) account: PathBuf,
}

impl ApiServer {
    /// Reads a label of the Kubernetes node `machine`. A missing label is an error, since a broker
    /// without a rack would count as a further zone.
    pub(super) async fn label_of(&self, machine: &str, label: &str) -> Result<String, String> {
        let node = self.get(&format!("nodes/{machine}")).await?;
        let value = node["metadata"]["labels"][label]
            .as_str()
            .filter(|it| !it.is_empty());
        value.map(str::to_owned).ok_or_else(|| {
            format!(
                "the Kubernetes node {machine} has no label {label}: add it, or change zones.label"
            )
        })
    }

    /// Waits until the cloud has given a service its host name or IP address.
    pub(super) async fn load_balancer_of(&self, service: &str) -> Result<String, String> {
        let namespace = read_line(&self.account.join("namespace"))?;
        loop {
            let found = self
                .get(&format!("namespaces/{namespace}/services/{service}"))
                .await?;
            let ingress = &found["status"]["loadBalancer"]["ingress"][0];
            if let Some(host) = ["hostname", "ip"]
                .iter()
                .find_map(|it| ingress[it].as_str())
            {
                return Ok(host.to_owned());
            }
            print_line(format_args!(
                "Waiting for the load balancer of the service {service}"
            ));
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    async fn get(&self, path: &str) -> Result<Value, String> {
        self.request(path).await.map_err(|why| {
            let cause = std::iter::successors(Some(&*why), |&it| it.source())
                .last()
                .unwrap_or(&*why);
            format!("cannot read {path} from the Kubernetes API: {cause}")
        })
    }

    async fn request(&self, path: &str) -> Result<Value, Box<dyn Error>> {
        let variable = |name| std::env::var(name).map_err(|_| format!("{name} is not set"));
        let server = address(
            &variable("KUBERNETES_SERVICE_HOST")?,
            variable("KUBERNETES_SERVICE_PORT")?.parse()?,
        );
        let trust = [
            ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
            (
                "ssl.truststore.location".to_owned(),
                self.account.join("ca.crt").display().to_string(),
            ),
        ];
        let tls = tls::client_config(&TlsOptions::of_client(&trust.into())?)?;
        let client = Client::builder()
            .tls_backend_preconfigured(tls.as_ref().clone())
            .no_proxy()
            .redirect(Policy::none())
            .timeout(TIMEOUT);
        let request = client
            .build()?
            .get(format!("https://{server}/api/v1/{path}"));
        let response = request
            .bearer_auth(read_line(&self.account.join("token"))?)
            .send()
            .await?;
        Ok(serde_json::from_slice(
            &response.error_for_status()?.bytes().await?,
        )?)
    }
}

/// The text of a mounted file, without the line break that editors and `echo` add.
pub(super) fn read_line(path: &Path) -> Result<String, String> {
    let name = path.display();
    let bytes = Disk.read(path).map_err(|why| format!("{name}: {why}"))?;
    let text = String::from_utf8(bytes).map_err(|_| format!("{name} is not UTF-8"))?;
    match text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
    {
        "" => Err(format!("{name} is empty")),
        line => Ok(line.to_owned()),
    }
}

/// Formats `host:port`, and adds the brackets that Kubernetes omits around an IPv6 address.
pub(super) fn address(host: &str, port: u32) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
