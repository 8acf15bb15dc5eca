//! The credentials for a container. The first of these applies: an account key or SAS token, a
//! workload identity, a client secret, and the metadata service if an option allows it.
//!
//! Left to choose, the crate would fall back to the metadata service. So each way names its type of
//! credential, which makes the crate fail instead.

use object_store::azure::{AzureAccessKey, AzureConfigKey, MicrosoftAzureBuilder, split_sas};

use super::settings::{Secret, first_of};
use crate::store::Variables;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::check_azure_endpoint;
use barnabas_os::disk::Disk;

const CLIENT_ID: &[&str] = &["AZURE_STORAGE_CLIENT_ID", "AZURE_CLIENT_ID"];
const CLIENT_SECRET: &[&str] = &["AZURE_STORAGE_CLIENT_SECRET", "AZURE_CLIENT_SECRET"];
const TENANT_ID: &[&str] = &["AZURE_STORAGE_TENANT_ID", "AZURE_TENANT_ID"];
const AUTHORITY_HOST: &[&str] = &["AZURE_STORAGE_AUTHORITY_HOST", "AZURE_AUTHORITY_HOST"];
const TOKEN_FILE: &[&str] = &["AZURE_FEDERATED_TOKEN_FILE"];
const MANAGED_IDENTITY: [(&[&str], AzureConfigKey); 4] = [
    (CLIENT_ID, AzureConfigKey::ClientId),
    (&["AZURE_OBJECT_ID"], AzureConfigKey::ObjectId),
    (&["AZURE_MSI_RESOURCE_ID"], AzureConfigKey::MsiResourceId),
    (
        &["IDENTITY_ENDPOINT", "AZURE_MSI_ENDPOINT"],
        AzureConfigKey::MsiEndpoint,
    ),
];

const TOKEN_BYTES_MAX: u64 = 1 << 20;

const NO_CREDENTIALS: &str = "there are no credentials for the container; set \
    remote.log.storage.azure.account.key or remote.log.storage.azure.sas.token, or \
    AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN, or give the pod a workload identity; for a \
    managed identity, remote.log.storage.azure.metadata.service.enable=true asks the metadata service";

/// Blocks on disk I/O.
pub(super) fn add(
    builder: MicrosoftAzureBuilder,
    secret: Option<&Secret>,
    config: &BrokerConfig,
    variable: Variables<'_>,
) -> Result<MicrosoftAzureBuilder, String> {
    if let Some(secret) = secret {
        add_secret(builder, secret)
    } else if let Some(file) = first_of(TOKEN_FILE, variable) {
        // The crate reads it again for each login, but its error names neither file nor cause.
        Disk.read_small(file.as_ref(), TOKEN_BYTES_MAX)
            .map_err(|why| format!("{file} cannot be read: {why}"))?;
        let builder = add_application(builder, variable)?.with_federated_token_file(file);
        Ok(builder.with_credential_type("workload_identity"))
    } else if let Some(secret) = first_of(CLIENT_SECRET, variable) {
        let builder = add_application(builder, variable)?.with_client_secret(secret);
        Ok(builder.with_credential_type("client_secret"))
    } else if config.remote_log_storage_azure_metadata_service_enable {
        Ok(add_managed_identity(builder, variable))
    } else {
        Err(NO_CREDENTIALS.to_owned())
    }
}

/// The errors of the crate are replaced, because they can show a part of the secret.
fn add_secret(
    builder: MicrosoftAzureBuilder,
    secret: &Secret,
) -> Result<MicrosoftAzureBuilder, String> {
    match secret {
        Secret::AccountKey(key) => {
            AzureAccessKey::try_new(key).map_err(|_| "the account key is not in Base64")?;
            Ok(builder
                .with_access_key(key)
                .with_credential_type("access_key"))
        }
        Secret::SasToken(token) => {
            // The portal also offers the token as part of a URL.
            let query = token.split_once('?').map_or(token.as_str(), |it| it.1);
            let pairs = split_sas(query)
                .ok()
                .filter(|pairs| pairs.iter().any(|(name, _)| name == "sig"))
                .ok_or("the SAS token must have the form sv=...&sig=...")?;
            Ok(builder
                .with_sas_authorization(pairs)
                .with_credential_type("sas_token"))
        }
    }
}

/// Adds the application that logs in to Microsoft Entra ID, and the address for that.
fn add_application(
    builder: MicrosoftAzureBuilder,
    variable: Variables<'_>,
) -> Result<MicrosoftAzureBuilder, String> {
    let client = first_of(CLIENT_ID, variable).ok_or("the identity needs AZURE_CLIENT_ID")?;
    let tenant = first_of(TENANT_ID, variable).ok_or("the identity needs AZURE_TENANT_ID")?;
    let builder = builder.with_client_id(client).with_tenant_id(tenant);
    let Some(host) = first_of(AUTHORITY_HOST, variable) else {
        return Ok(builder);
    };
    check_azure_endpoint(&host).map_err(|why| format!("AZURE_AUTHORITY_HOST is invalid: {why}"))?;
    // AKS sets the variable with a last slash, and the crate adds another.
    Ok(builder.with_authority_host(host.trim_end_matches('/')))
}

fn add_managed_identity(
    mut builder: MicrosoftAzureBuilder,
    variable: Variables<'_>,
) -> MicrosoftAzureBuilder {
    for (names, key) in MANAGED_IDENTITY {
        if let Some(value) = first_of(names, variable) {
            builder = builder.with_config(key, value);
        }
    }
    builder.with_credential_type("managed_identity")
}
