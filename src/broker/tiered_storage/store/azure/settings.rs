//! The storage account, its address and its secret. Each comes from the first of: the URL, an
//! option, a variable of `object_store` or of Azure's tools, and the connection string.

use reqwest::Url;

use crate::store::Variables;
use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::{Container, check_account, check_azure_endpoint};

const LOGGER: &str = "barnabas::tiered::store::azure";

const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
const ACCOUNT: &[&str] = &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"];
const ENDPOINT: &[&str] = &[
    "AZURE_STORAGE_ENDPOINT",
    "AZURE_STORAGE_SERVICE_ENDPOINT",
    "AZURE_ENDPOINT",
];
const ACCOUNT_KEY: &[&str] = &[
    "AZURE_STORAGE_ACCOUNT_KEY",
    "AZURE_STORAGE_ACCESS_KEY",
    "AZURE_STORAGE_MASTER_KEY",
    "AZURE_STORAGE_KEY",
];
const SAS_TOKEN: &[&str] = &["AZURE_STORAGE_SAS_TOKEN", "AZURE_STORAGE_SAS_KEY"];

const NO_ACCOUNT: &str = "the storage account is unknown; set \
    remote.log.storage.azure.account.name or AZURE_STORAGE_ACCOUNT_NAME";

pub(super) struct Settings {
    pub(super) account: String,
    /// A path in it does not end with a slash.
    pub(super) endpoint: Url,
    pub(super) secret: Option<Secret>,
}

pub(super) enum Secret {
    AccountKey(String),
    SasToken(String),
}

impl Settings {
    pub(super) fn find(
        container: &Container,
        config: &BrokerConfig,
        variable: Variables<'_>,
    ) -> Result<Self, String> {
        let mut connection = ConnectionString(variable(CONNECTION_STRING).unwrap_or_default());
        let account = container
            .account
            .clone()
            .or_else(|| cleaned(&config.remote_log_storage_azure_account_name))
            .or_else(|| first_of(ACCOUNT, variable))
            .or_else(|| connection.account())
            .ok_or(NO_ACCOUNT)?;
        check_account(&account)?;
        // Its endpoint would lead to a container of the same name in that account.
        if connection.account().is_some_and(|it| it != account) {
            warn!("{CONNECTION_STRING} is ignored, because it is not for the account {account}");
            connection.0.clear();
        }
        let endpoint = cleaned(&config.remote_log_storage_azure_endpoint)
            .or_else(|| first_of(ENDPOINT, variable))
            .unwrap_or_else(|| connection.endpoint(&account));
        let secret = Secret::in_options(config)
            .or_else(|| {
                Secret::either(
                    first_of(ACCOUNT_KEY, variable),
                    first_of(SAS_TOKEN, variable),
                )
            })
            .or_else(|| connection.secret());
        Ok(Self {
            account,
            endpoint: parse_endpoint(&endpoint)?,
            secret,
        })
    }
}

impl Secret {
    fn in_options(config: &BrokerConfig) -> Option<Self> {
        let key = config.remote_log_storage_azure_account_key.as_ref();
        let token = config.remote_log_storage_azure_sas_token.as_ref();
        Self::either(
            key.and_then(|it| cleaned(it.reveal())),
            token.and_then(|it| cleaned(it.reveal())),
        )
    }

    fn either(key: Option<String>, token: Option<String>) -> Option<Self> {
        key.map(Self::AccountKey)
            .or_else(|| token.map(Self::SasToken))
    }
}

/// Fields such as `AccountName=NAME`, separated by semicolons. It is empty if there is none.
struct ConnectionString(String);

impl ConnectionString {
    /// One with a SAS token has the account only in its endpoint.
    fn account(&self) -> Option<String> {
        self.field("AccountName").or_else(|| {
            let endpoint = Url::parse(&self.field("BlobEndpoint")?).ok()?;
            let (account, _) = endpoint.host_str()?.split_once(".blob.")?;
            Some(account.to_owned())
        })
    }

    /// The default is in Azure's public cloud.
    fn endpoint(&self, account: &str) -> String {
        self.field("BlobEndpoint").unwrap_or_else(|| {
            let suffix = self.field("EndpointSuffix");
            let suffix = suffix.as_deref().unwrap_or("core.windows.net");
            format!("https://{account}.blob.{suffix}")
        })
    }

    fn secret(&self) -> Option<Secret> {
        Secret::either(
            self.field("AccountKey"),
            self.field("SharedAccessSignature"),
        )
    }

    fn field(&self, name: &str) -> Option<String> {
        let mut fields = self.0.split(';').filter_map(|it| it.split_once('='));
        let (_, value) = fields.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
        cleaned(value)
    }
}

/// The value of the first of these variables that has one.
pub(super) fn first_of(names: &[&str], variable: Variables<'_>) -> Option<String> {
    names.iter().find_map(|name| cleaned(&variable(name)?))
}

/// Azure's CLI prints values in quotes, and a Secret made from a file ends with a line break.
fn cleaned(value: &str) -> Option<String> {
    let value = value.trim().trim_matches('"');
    (!value.is_empty()).then(|| value.to_owned())
}

fn parse_endpoint(endpoint: &str) -> Result<Url, String> {
    check_azure_endpoint(endpoint).map_err(|why| format!("the endpoint is invalid: {why}"))?;
    Url::parse(endpoint.trim_end_matches('/'))
        .ok()
        .filter(|it| it.as_str().parse::<hyper::Uri>().is_ok())
        .ok_or_else(|| "the endpoint has an invalid host or port".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The account, the endpoint and the secret. `given` has both options and variables.
    fn find(account_in_url: Option<&str>, given: &[(&str, &str)]) -> Result<String, String> {
        let container = Container {
            account: account_in_url.map(str::to_owned),
            name: "tier".to_owned(),
            prefix: String::new(),
        };
        let given = Vec::from_iter(given.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
        let (config, _) = BrokerConfig::from_properties(&given).unwrap();
        let variable = |name: &str| Some(given.iter().find(|it| it.0 == name)?.1.clone());
        let found = Settings::find(&container, &config, &variable)?;
        let secret = match found.secret {
            Some(Secret::AccountKey(key)) => format!("key {key}"),
            Some(Secret::SasToken(token)) => format!("token {token}"),
            None => "none".to_owned(),
        };
        Ok(format!("{} {} {secret}", found.account, found.endpoint))
    }

    #[test]
    fn an_option_precedes_the_variables() {
        let given = [
            ("AZURE_STORAGE_ACCOUNT", "shop\n"),
            ("AZURE_STORAGE_KEY", "a2V5"),
            ("remote.log.storage.azure.sas.token", "\"sig=a\""),
        ];
        let expected = "shop https://shop.blob.core.windows.net/ token sig=a";
        assert_eq!(find(None, &given).unwrap(), expected);
        assert_eq!(find(None, &given[1..]).unwrap_err(), NO_ACCOUNT);
    }

    #[test]
    fn a_connection_string_applies_only_to_its_own_account() {
        let with_key = "AccountName=shop;AccountKey=a2U=;EndpointSuffix=example";
        let with_token = "BlobEndpoint=https://shop.blob.example/;SharedAccessSignature=sp=r&sig=a";
        for (text, secret) in [(with_key, "key a2U="), (with_token, "token sp=r&sig=a")] {
            let given = [(CONNECTION_STRING, text)];
            let expected = format!("shop https://shop.blob.example/ {secret}");
            assert_eq!(find(None, &given).unwrap(), expected);
            let expected = "other https://other.blob.core.windows.net/ none";
            assert_eq!(find(Some("other"), &given).unwrap(), expected);
        }
    }
}
