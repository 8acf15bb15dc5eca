//! Connects a tool to the cluster that its options name.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::client_options::{self, ClientKind, invalid_value};
use crate::exception::Exception;
use crate::files::read_properties;
use crate::options::{OptionSpec, Options};
use barnabas_authentication::sasl::java;
use barnabas_authentication::sasl::login::Login;
use barnabas_authentication::tls;
use barnabas_client::{ClientError, Cluster, ClusterOptions, EndpointType, Security};
use barnabas_config::ConfigError;
use barnabas_config::listeners::SecurityProtocol;
use barnabas_config::sasl::SaslOptions;
use barnabas_config::tls::TlsOptions;
use barnabas_config::{encoding, jaas};
use barnabas_os::disk::Disk;
use barnabas_security::config_providers::Providers;

pub const BOOTSTRAP_SERVER: OptionSpec = OptionSpec::with_value(
    "bootstrap-server",
    "String: server to connect to",
    "host:port of one or more brokers, separated by commas. Required when run as kafka-*.sh; \
     otherwise the default is $BARNABAS_BOOTSTRAP_SERVER or localhost:9092.",
);

pub const BOOTSTRAP_CONTROLLER: OptionSpec = OptionSpec::with_value(
    "bootstrap-controller",
    "String: controller",
    "Instead of --bootstrap-server: host:port of one or more controllers, separated by commas.",
);

pub const COMMAND_CONFIG: OptionSpec = OptionSpec::with_value(
    "command-config",
    "String: properties file",
    "A file with client properties, such as request.timeout.ms. Unless run as kafka-*.sh, the \
     default is $BARNABAS_COMMAND_CONFIG.",
);

/// A property of our own: a file whose content replaces the password in `sasl.jaas.config`. A
/// placeholder cannot do that for a password with a quote or a backslash.
pub const PASSWORD_FILE: &str = "barnabas.password.file";

/// The defaults of Kafka's clients.
const REQUEST_TIMEOUT_MS: u64 = 30_000;
const API_TIMEOUT_MS: u64 = 60_000;

/// The time limit in requests to the controller.
pub const TIMEOUT_MS: i32 = 30_000;

/// The nodes to which a tool connects first.
#[derive(Clone, Copy, Debug)]
pub struct Bootstrap<'a> {
    endpoint_type: EndpointType,
    addresses: &'a str,
}

impl<'a> Bootstrap<'a> {
    /// Takes the values of `--bootstrap-server` and `--bootstrap-controller`.
    pub fn new(brokers: Option<&'a str>, controllers: Option<&'a str>) -> Self {
        Self {
            endpoint_type: controllers.map_or(EndpointType::Broker, |_| EndpointType::Controller),
            addresses: controllers.or(brokers).unwrap_or_default(),
        }
    }

    pub fn of(options: &'a Options) -> Self {
        let controllers = options.value(BOOTSTRAP_CONTROLLER.name);
        Self::new(options.value(BOOTSTRAP_SERVER.name), controllers)
    }

    pub fn addresses(self) -> &'a str {
        self.addresses
    }

    pub async fn connect(self, options: ClusterOptions) -> Result<Cluster, ClientError> {
        Cluster::connect_to(self.endpoint_type, options).await
    }
}

/// The options of Kafka's clients that a tool was given.
#[derive(Debug, Default)]
pub struct ClientProperties(HashMap<String, String>);

impl ClientProperties {
    pub fn values(&self) -> barnabas_config::OptionValues {
        self.0.clone().into_iter().collect()
    }

    /// Reads a properties file, if there is one.
    pub fn read(file: Option<&str>) -> Result<Self, Exception> {
        let Some(file) = file else {
            return Ok(Self::default());
        };
        let mut properties = Self(read_properties(file)?);
        properties.read_password_file()?;
        Ok(properties)
    }

    fn read_password_file(&mut self) -> Result<(), Exception> {
        const JAAS: &str = "sasl.jaas.config";
        let (Some(file), Some(entry)) = (self.get(PASSWORD_FILE), self.get(JAAS)) else {
            return Ok(());
        };
        let bytes = Disk.read(Path::new(file));
        let bytes = bytes.map_err(|why| invalid_value(PASSWORD_FILE, file, &why.to_string()))?;
        let text = encoding::decode(&bytes).text;
        let password = jaas::quote(text.trim_end_matches(['\r', '\n']));
        // Of two options with one name, the last counts.
        let entry = format!("{} password={password};", entry.trim_end_matches(';'));
        self.set(JAAS, &entry);
        Ok(())
    }

    /// Sets a property, and so replaces the value from the file.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// Sets a property from a command-line option, or to `default` if neither the option nor the
    /// property is given.
    pub fn merge(&mut self, name: &str, option: Option<&str>, default: &str) {
        if let Some(value) = option.or_else(|| self.get(name).is_none().then_some(default)) {
            let value = value.to_owned();
            self.set(name, &value);
        }
    }

    pub fn into_map(self) -> HashMap<String, String> {
        self.0
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim())
    }

    /// The value of a property as a number, or `default` if it is not set or no number.
    pub fn number(&self, name: &str, default: u64) -> u64 {
        let value = self.get(name).and_then(|value| value.parse().ok());
        value.unwrap_or(default)
    }

    /// Like `number`, for a value that the protocol carries as an `i32`. Larger values saturate.
    pub fn integer(&self, name: &str, default: i32) -> i32 {
        let value = self.number(name, default.unsigned_abs().into());
        value.try_into().unwrap_or(i32::MAX)
    }

    /// The value of a boolean property. It is not validated here: all but `true` is false.
    pub fn boolean(&self, name: &str) -> Option<bool> {
        self.get(name).map(|it| it.eq_ignore_ascii_case("true"))
    }

    /// A number of milliseconds as a duration.
    pub fn duration(&self, name: &str, default_ms: u64) -> Duration {
        Duration::from_millis(self.number(name, default_ms))
    }

    /// Connects to the cluster.
    pub async fn connect(
        &self,
        bootstrap_servers: &str,
        client_id: &str,
    ) -> Result<Cluster, Exception> {
        let options = self.cluster_options(bootstrap_servers, client_id)?;
        Ok(Cluster::connect(options).await?)
    }

    /// Checks the properties, and reads the files that they name.
    pub fn cluster_options(
        &self,
        bootstrap_servers: &str,
        client_id: &str,
    ) -> Result<ClusterOptions, Exception> {
        self.cluster_options_of(ClientKind::Admin, bootstrap_servers, client_id)
    }

    /// Like `cluster_options`, for any kind of client. `client_id` applies unless the properties
    /// set `client.id`.
    pub fn cluster_options_of(
        &self,
        client: ClientKind,
        bootstrap_servers: &str,
        client_id: &str,
    ) -> Result<ClusterOptions, Exception> {
        let given = self.0.iter().map(|(name, value)| (&**name, value.trim()));
        let mut given: Vec<_> = given.collect();
        given.sort_by(Ord::cmp);
        client_options::check(client, &given)?;
        self.with_provided_values()?
            .read_cluster_options(bootstrap_servers, client_id)
    }

    /// Resolves config provider placeholders (`${...}`) in the connection options. Other options
    /// are left alone: they may be a broker's, whose providers and files a tool does not need.
    fn with_provided_values(&self) -> Result<Self, Exception> {
        let failed = |why: ConfigError| Exception::config(why.message);
        let given = self.0.clone().into_iter().collect();
        let mut resolved = self.0.clone();
        for (name, value) in resolved.iter_mut().filter(|it| it.1.contains("${")) {
            let mut prefixes = ["sasl.", "ssl.", "security.protocol", "client.id"].into_iter();
            if prefixes.any(|it| name.starts_with(it)) {
                let providers = Providers::declared_in(&given).map_err(failed)?;
                *value = providers.resolve(name, value).map_err(failed)?;
            }
        }
        Ok(Self(resolved))
    }

    /// Builds the connection options from properties that are already validated and resolved.
    fn read_cluster_options(
        &self,
        bootstrap_servers: &str,
        client_id: &str,
    ) -> Result<ClusterOptions, Exception> {
        let protocol = self.get("security.protocol").unwrap_or("PLAINTEXT");
        let protocol = SecurityProtocol::from_name(protocol).ok_or_else(|| {
            let why = "String must be one of (case insensitive): SASL_SSL, PLAINTEXT, SSL, SASL_PLAINTEXT";
            invalid_value("security.protocol", protocol, why)
        })?;
        let security = Security {
            tls: protocol.uses_tls().then(|| self.tls_config()).transpose()?,
            login: protocol.uses_sasl().then(|| self.login()).transpose()?,
            ..Security::default()
        };
        Ok(ClusterOptions {
            bootstrap_servers: bootstrap_servers.to_owned(),
            security,
            client_id: self.get("client.id").unwrap_or(client_id).to_owned(),
            request_timeout: Duration::from_millis(
                self.number("request.timeout.ms", REQUEST_TIMEOUT_MS),
            ),
            api_timeout: Duration::from_millis(
                self.number("default.api.timeout.ms", API_TIMEOUT_MS),
            ),
        })
    }

    /// Reads the options `sasl.*`, and the JAAS file that `KAFKA_OPTS` names.
    fn login(&self) -> Result<Arc<Login>, Exception> {
        let failed = |why: ConfigError| {
            Exception::new("org.apache.kafka.common.KafkaException", why.message)
        };
        let java = java::read_environment(java::read_system_properties());
        let given = self.0.clone().into_iter().collect();
        let options = SaslOptions::of_client(&given, &java).map_err(failed)?;
        let login = Login::load(&options).map_err(failed)?;
        match login.missing_credentials() {
            Some(missing) => Err(failed(missing.clone())),
            None => Ok(Arc::new(login)),
        }
    }

    /// Reads the options `ssl.*`, and the key store and trust store that they name.
    fn tls_config(&self) -> Result<Arc<rustls::ClientConfig>, Exception> {
        let failed = |why: &dyn std::fmt::Display| {
            Exception::new("org.apache.kafka.common.KafkaException", why.to_string())
        };
        let given = self.0.clone().into_iter().collect();
        let options = TlsOptions::of_client(&given).map_err(|why| failed(&why))?;
        tls::client_config(&options).map_err(|why| failed(&why))
    }
}

/// Connects an administration tool with the options `--bootstrap-server` or
/// `--bootstrap-controller`, and `--command-config`.
pub async fn connect(options: &Options) -> Result<Cluster, Exception> {
    let properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    let bootstrap = Bootstrap::of(options);
    let options = properties.cluster_options(bootstrap.addresses, "adminclient-1")?;
    Ok(bootstrap.connect(options).await?)
}
