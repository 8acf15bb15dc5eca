//! Reads the file or the URL that an option names.

use std::path::PathBuf;
use std::{fmt, io};

use super::http::{Document, HttpEndpoint, HttpError, Request};
use barnabas_config::ConfigError;
use barnabas_config::sasl::SaslOptions;
use barnabas_config::system_properties::ALLOWED_URLS;
use barnabas_os::disk::Disk;
use barnabas_os::tasks;

pub(super) enum Endpoint {
    File(PathBuf),
    Http(Box<HttpEndpoint>),
}

impl Endpoint {
    /// Reads the option with this name; `None` if it is not set.
    pub(super) fn of(options: &SaslOptions<'_>, name: &str) -> Result<Option<Self>, ConfigError> {
        let Some(url) = options.text(name) else {
            return Ok(None);
        };
        // Kafka allows no URL without this system property, since requests can set the options of
        // its clients. Here a missing property restricts only URLs that requests have set, which
        // `check_key_source` checks.
        let allowed = options.java.system_properties.get(ALLOWED_URLS);
        if allowed.is_some_and(|list| list.split(',').all(|it| it.trim() != url)) {
            return Err(options.error(format_args!(
                "the URL of {name} is not in the system property {ALLOWED_URLS}"
            )));
        }
        if let Some(path) = url.strip_prefix("file:") {
            let path = path.strip_prefix("//").unwrap_or(path).replace("%20", " ");
            return Ok(Some(Self::File(path.into())));
        }
        Ok(Some(Self::Http(
            HttpEndpoint::new(options, name, url)?.into(),
        )))
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self, Self::File(_))
    }

    /// Returns the contents of the file, or the response to the request.
    pub(super) async fn read(&self, request: &Request) -> Result<Document, HttpError> {
        match self {
            Self::File(path) => {
                let path = path.clone();
                let read = tasks::spawn_blocking(move || Disk.read(&path)).await;
                let body = read.map_err(io::Error::other)??.into();
                Ok(Document {
                    body,
                    max_age: None,
                })
            }
            Self::Http(endpoint) => endpoint.call(request).await,
        }
    }

    /// Reads a token, without the white space around it.
    pub(super) async fn read_token(&self) -> Result<String, HttpError> {
        let document = self.read(&Request::default()).await?;
        Ok(String::from_utf8_lossy(&document.body).trim().to_owned())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Http(endpoint) => endpoint.fmt(f),
        }
    }
}
