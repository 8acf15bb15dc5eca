//! The store of tiered topics: `remote.log.storage.url`, and the options that belong to it.
//!
//! No error repeats a URL, because a mistaken one may contain a password.

use std::fmt;

use super::broker_keys::BrokerConfig;
use super::error::ConfigError;

pub const URL_OPTION: &str = "remote.log.storage.url";
pub const ENDPOINT_OPTION: &str = "remote.log.storage.s3.endpoint";

/// Where the objects of a cluster are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreLocation {
    /// An absolute path.
    Directory(String),
    /// The prefix is empty, or has no slash at either end.
    Bucket { name: String, prefix: String },
}

impl StoreLocation {
    pub fn parse(url: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.trim().split_once("://").unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => Ok(Self::Directory(rest.to_owned())),
            "file" => Err("the directory must be absolute, as in file:///var/lib/tiered"),
            "s3" => parse_bucket(rest),
            "http" | "https" => Err("it must be s3://BUCKET/PREFIX; the address of the server \
                 belongs in remote.log.storage.s3.endpoint"),
            _ => Err("it must be file:///DIRECTORY or s3://BUCKET/PREFIX"),
        }
    }
}

fn parse_bucket(path: &str) -> Result<StoreLocation, &'static str> {
    if path.contains(['@', '?']) {
        return Err("it must have no keys and no parameters; use the options \
             remote.log.storage.s3.* for them");
    }
    let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
    let prefix = prefix.trim_matches('/');
    let is_plain = |part: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-=".contains(c);
        !matches!(part, "" | "." | "..") && part.chars().all(is_allowed)
    };
    if !is_plain(name) {
        return Err("it must begin with s3:// and the name of a bucket, without a host or port");
    }
    if !prefix.is_empty() && !prefix.split('/').all(is_plain) {
        return Err("its prefix may have only letters, digits, single slashes and . _ - =");
    }
    Ok(StoreLocation::Bucket {
        name: name.to_owned(),
        prefix: prefix.to_owned(),
    })
}

impl fmt::Display for StoreLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "file://{path}"),
            Self::Bucket { name, prefix } => write!(f, "s3://{name}/{prefix}"),
        }
    }
}

/// Checks the address of a server with the API of S3.
pub fn check_endpoint(url: &str) -> Result<(), &'static str> {
    let rest = url.strip_prefix("https://");
    match rest.or_else(|| url.strip_prefix("http://")) {
        None | Some("") => Err("it must be https://HOST[:PORT] or http://HOST[:PORT]"),
        Some(rest) if rest.contains(['@', '?', '#']) => Err("it must have no keys or parameters"),
        Some(rest) if rest.trim_end_matches('/').contains('/') => {
            Err("it must have no path: the bucket belongs in remote.log.storage.url")
        }
        Some(_) => Ok(()),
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
    fn an_endpoint_may_end_with_a_slash_but_not_with_a_bucket() {
        assert!(config(&[(ENDPOINT_OPTION, "http://localhost:9000/")]).is_ok());
        let why = config(&[(ENDPOINT_OPTION, "http://localhost:9000/bucket/")]).unwrap_err();
        assert!(why.ends_with(&format!("belongs in {URL_OPTION}")), "{why}");
    }
}
