//! The store of tiered topics: `remote.log.storage.url`, and the options that belong to it.
//!
//! No error repeats a URL, because a mistaken one may contain a password.

use std::fmt;

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;

pub const URL_OPTION: &str = "remote.log.storage.url";
pub const ENDPOINT_OPTION: &str = "remote.log.storage.s3.endpoint";
const AZURE_ENDPOINT_OPTION: &str = "remote.log.storage.azure.endpoint";

/// Where the objects of a cluster are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// An absolute path.
    Directory(String),
    /// The prefix is empty, or has no slash at either end.
    Bucket {
        name: String,
        prefix: String,
    },
    Container(Container),
}

/// A place in Azure Blob Storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    /// The storage account, if the URL names it.
    pub account: Option<String>,
    pub name: String,
    /// It is empty, or has no slash at either end.
    pub prefix: String,
}

impl StoreLocation {
    pub fn parse(url: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.trim().split_once("://").unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => Ok(Self::Directory(rest.to_owned())),
            "file" => Err("the directory must be absolute, as in file:///var/lib/tiered"),
            "s3" => parse_bucket(rest),
            "az" | "azure" | "abfs" | "abfss" | "adl" | "wasb" | "wasbs" => parse_container(rest),
            "https" if account_of_host(split_at_slash(rest).0).is_some() => {
                let (host, path) = split_at_slash(rest);
                let (name, prefix) = split_at_slash(path);
                container(account_of_host(host), name, prefix)
            }
            "http" | "https" => Err(
                "it must be s3://BUCKET/PREFIX or az://CONTAINER/PREFIX; the \
                 address of the server belongs in remote.log.storage.s3.endpoint or \
                 remote.log.storage.azure.endpoint",
            ),
            _ => Err("it must be file:///DIRECTORY, s3://BUCKET/PREFIX or az://CONTAINER/PREFIX"),
        }
    }

    /// The value of the endpoint option for this kind of store, which may be empty.
    pub fn endpoint<'a>(&self, config: &'a BrokerConfig) -> &'a str {
        match self {
            Self::Directory(_) => "",
            Self::Bucket { .. } => &config.remote_log_storage_s3_endpoint,
            Self::Container(_) => &config.remote_log_storage_azure_endpoint,
        }
    }
}

fn parse_bucket(path: &str) -> Result<StoreLocation, &'static str> {
    if path.contains(['@', '?']) {
        return Err("it must have no keys and no parameters; use the options \
             remote.log.storage.s3.* for them");
    }
    let (name, prefix) = split_at_slash(path);
    if !is_plain(name) {
        return Err("it must begin with s3:// and the name of a bucket, without a host or port");
    }
    Ok(StoreLocation::Bucket {
        name: name.to_owned(),
        prefix: parse_prefix(prefix)?,
    })
}

/// Parses `CONTAINER/PREFIX`, or Hadoop's `CONTAINER@HOST/PREFIX`.
fn parse_container(path: &str) -> Result<StoreLocation, &'static str> {
    let (authority, prefix) = split_at_slash(path);
    let Some((name, host)) = authority.split_once('@') else {
        return container(None, authority, prefix);
    };
    let account = account_of_host(host).ok_or(
        "its host must be ACCOUNT.blob.core.windows.net; any other belongs in \
         remote.log.storage.azure.endpoint",
    )?;
    container(Some(account), name, prefix)
}

fn container(
    account: Option<&str>,
    name: &str,
    prefix: &str,
) -> Result<StoreLocation, &'static str> {
    if name.contains('?') || prefix.contains('?') {
        return Err("it must have no parameters; a SAS token belongs in \
             remote.log.storage.azure.sas.token");
    }
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if !(3..=63).contains(&name.len()) || !name.chars().all(is_allowed) {
        return Err("it must name a container, with 3 to 63 lowercase letters, digits and hyphens");
    }
    account.map(check_account).transpose()?;
    Ok(StoreLocation::Container(Container {
        account: account.map(str::to_owned),
        name: name.to_owned(),
        prefix: parse_prefix(prefix)?,
    }))
}

fn account_of_host(host: &str) -> Option<&str> {
    let (account, domain) = host.split_once('.')?;
    matches!(domain, "blob.core.windows.net" | "dfs.core.windows.net").then_some(account)
}

fn split_at_slash(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

fn parse_prefix(prefix: &str) -> Result<String, &'static str> {
    let prefix = prefix.trim_matches('/');
    if !prefix.is_empty() && !prefix.split('/').all(is_plain) {
        return Err("its prefix may have only letters, digits, single slashes and . _ - =");
    }
    Ok(prefix.to_owned())
}

fn is_plain(part: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-=".contains(c);
    !matches!(part, "" | "." | "..") && part.chars().all(is_allowed)
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{path}"),
            Self::Bucket { name, prefix } => write!(f, "s3://{name}/{prefix}"),
            Self::Container(Container {
                account,
                name,
                prefix,
            }) => match account {
                Some(account) => {
                    write!(f, "https://{account}.blob.core.windows.net/{name}/{prefix}")
                }
                None => write!(f, "az://{name}/{prefix}"),
            },
        }
    }
}

/// Checks the address of a server with the API of S3.
pub fn check_endpoint(url: &str) -> Result<(), &'static str> {
    if host_and_path(url)?.trim_end_matches('/').contains('/') {
        return Err("it must have no path: the bucket belongs in remote.log.storage.url");
    }
    Ok(())
}

/// Checks the address of a service of Azure. It may have a path, as that of an emulator does.
pub fn check_azure_endpoint(url: &str) -> Result<(), &'static str> {
    host_and_path(url).map(drop)
}

/// Checks the name of a storage account, which becomes part of a host name.
pub fn check_account(name: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if !(3..=24).contains(&name.len()) || !name.chars().all(is_allowed) {
        return Err("the name of a storage account has 3 to 24 lowercase letters and digits");
    }
    Ok(())
}

fn host_and_path(url: &str) -> Result<&str, &'static str> {
    let rest = url.strip_prefix("https://");
    match rest.or_else(|| url.strip_prefix("http://")) {
        None | Some("") => Err("it must be https://HOST[:PORT] or http://HOST[:PORT]"),
        Some(rest) if rest.contains(['@', '?', '#']) => Err("it must have no keys or parameters"),
        Some(rest) => Ok(rest),
    }
}

impl BrokerConfig {
    /// The store of this node, unless it has none or tiered storage is switched off.
    pub fn remote_store(&self) -> Option<StoreLocation> {
        let location = StoreLocation::parse(&self.remote_log_storage_url).ok();
        location.filter(|_| self.remote_log_storage_system_enable)
    }

    /// Names an option that has no effect, because its counterpart is missing or switched off.
    pub fn remote_store_warning(&self) -> Option<&'static str> {
        let has_url = !self.remote_log_storage_url.is_empty();
        match (has_url, self.remote_log_storage_system_enable) {
            (true, false) => Some(
                "remote.log.storage.url is not applied, because remote.log.storage.system.enable is false",
            ),
            (false, true) => Some(
                "remote.log.storage.system.enable is not applied without remote.log.storage.url: all \
                 segments stay on local disks",
            ),
            (true, true) | (false, false) => None,
        }
    }

    pub(crate) fn check_remote_store(&self) -> Result<(), ConfigError> {
        let invalid = |option: &'static str| {
            move |why| ConfigError::invalid_config(format!("{option} is invalid: {why}"))
        };
        if !self.remote_log_storage_url.is_empty() {
            StoreLocation::parse(&self.remote_log_storage_url).map_err(invalid(URL_OPTION))?;
        }
        if !self.remote_log_storage_s3_endpoint.is_empty() {
            check_endpoint(&self.remote_log_storage_s3_endpoint)
                .map_err(invalid(ENDPOINT_OPTION))?;
        }
        let location = StoreLocation::parse(&self.remote_log_storage_url);
        if matches!(location, Ok(StoreLocation::Container(_)))
            && !self.remote_log_storage_azure_endpoint.is_empty()
        {
            check_azure_endpoint(&self.remote_log_storage_azure_endpoint)
                .map_err(invalid(AZURE_ENDPOINT_OPTION))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(options: &[(&str, &str)]) -> Result<BrokerConfig, String> {
        let owned = options.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
        let parsed = BrokerConfig::from_properties(&owned.collect::<Vec<_>>());
        parsed.map(|it| it.0).map_err(|why| why.message)
    }

    #[test]
    fn the_url_alone_switches_tiered_storage_on() {
        let store = |options: &[_]| config(options).unwrap().remote_store();
        let url = (URL_OPTION, "S3://b/a/c/");
        let switch = "remote.log.storage.system.enable";
        assert_eq!(store(&[url]).unwrap().to_string(), "s3://b/a/c");
        assert_eq!(store(&[url, (switch, "false")]), None);
        assert_eq!(store(&[(switch, "true")]), None);
        let without_url = config(&[(URL_OPTION, " ")]).unwrap();
        assert!(!without_url.remote_log_storage_system_enable);
    }

    #[test]
    fn a_wrong_url_is_refused_without_being_repeated() {
        for (option, url) in [
            (URL_OPTION, "s3://key:hunter2@bucket/prefix"),
            (URL_OPTION, "s3://key:hunter2/x@bucket"),
            (URL_OPTION, "s3://bucket?secret=hunter2"),
            (URL_OPTION, "s3://hunter2:9000/bucket"),
            (URL_OPTION, "s3://hunter2/../other"),
            (URL_OPTION, "https://hunter2/bucket"),
            (URL_OPTION, "az://tier/prefix?sig=hunter2"),
            (URL_OPTION, "az://shop:hunter2@tier"),
            (URL_OPTION, "abfss://tier@hunter2.example/prefix"),
            (
                URL_OPTION,
                "https://shop.blob.core.windows.net/tier?sig=hunter2",
            ),
            (
                URL_OPTION,
                "https://a:hunter2@shop.blob.core.windows.net/tier",
            ),
            (URL_OPTION, "https://hunter2.blob.core.windows.net"),
            (URL_OPTION, "file://hunter2"),
            (URL_OPTION, "/hunter2"),
            (ENDPOINT_OPTION, "http://key:hunter2@localhost"),
            (ENDPOINT_OPTION, "hunter2:9000"),
        ] {
            let why = config(&[(option, url)]).unwrap_err();
            assert!(why.starts_with(option) && !why.contains("hunter2"), "{why}");
        }
    }

    #[test]
    fn all_urls_of_a_container_are_shown_alike() {
        let with_account = "https://shop.blob.core.windows.net/tier/a/b";
        for (url, shown) in [
            ("az://tier", "az://tier/"),
            ("azure://tier/a/b/", "az://tier/a/b"),
            ("abfs://tier/a/b", "az://tier/a/b"),
            ("abfss://tier@shop.dfs.core.windows.net/a/b", with_account),
            ("wasbs://tier@shop.blob.core.windows.net/a/b", with_account),
            (with_account, with_account),
        ] {
            let location = StoreLocation::parse(url).unwrap();
            assert_eq!(location.to_string(), shown);
            assert_eq!(StoreLocation::parse(shown), Ok(location));
        }
    }

    #[test]
    fn an_endpoint_of_azure_must_have_no_token() {
        let with = |it| config(&[(URL_OPTION, "az://tier"), (AZURE_ENDPOINT_OPTION, it)]);
        assert!(with("http://localhost:10000/account").is_ok());
        let why = with("http://localhost/?sig=hunter2").unwrap_err();
        assert!(why.ends_with("no keys or parameters"), "{why}");
    }

    #[test]
    fn an_endpoint_may_end_with_a_slash_but_not_with_a_bucket() {
        assert!(config(&[(ENDPOINT_OPTION, "http://localhost:9000/")]).is_ok());
        let why = config(&[(ENDPOINT_OPTION, "http://localhost:9000/bucket/")]).unwrap_err();
        assert!(why.ends_with(&format!("belongs in {URL_OPTION}")), "{why}");
    }
}
