//! The client of a container in Azure Blob Storage, from the options of the node and the usual
//! variables.
//!
//! - `settings`: finds the account, its address and its secrets.
//! - `credentials`: chooses how requests are authorized.

mod credentials;
mod settings;

use object_store::azure::{MicrosoftAzure, MicrosoftAzureBuilder};

use self::settings::Settings;
use super::Variables;
use super::http::{Connections, RETRIES};
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::Container;

/// Returns the client of the whole container, regardless of the prefix. Blocks on disk I/O.
pub(super) fn open(
    container: &Container,
    config: &BrokerConfig,
    variable: Variables<'_>,
) -> Result<MicrosoftAzure, String> {
    let settings = Settings::find(container, config, variable)?;
    let is_plain = settings.endpoint.scheme() == "http";
    let connections = match config.remote_log_storage_azure_ca_file.as_str() {
        "" => Connections::new(!is_plain)?,
        file => Connections::trusting(file)
            .map_err(|why| format!("remote.log.storage.azure.ca.file is invalid: {why}"))?,
    };
    let builder = MicrosoftAzureBuilder::new()
        .with_account(&settings.account)
        .with_container_name(&container.name)
        .with_endpoint(settings.endpoint.to_string())
        .with_retry(RETRIES)
        .with_allow_http(is_plain)
        .with_http_connector(connections);
    let builder = credentials::add(builder, settings.secret.as_ref(), config, variable)?;
    builder.build().map_err(|why| why.to_string())
}
