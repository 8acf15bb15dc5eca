//! The options of SASL for one mechanism of a listener or a client, with its JAAS entry.

use super::OptionValues;
use super::bitnami_users::BitnamiUsers;
use super::broker_keys::{BROKER_KEYS, BrokerConfig};
use super::error::ConfigError;
use super::jaas::{self, LoginModule, Sections};
use super::key;
use super::raw_options::RawOptions;
use super::system_properties::{self, JAAS_FILE};
use super::value::OptionType;

const JAAS_OPTION: &str = "sasl.jaas.config";

/// The package of Kafka's login modules and callback handlers.
const PACKAGE: &str = "org.apache.kafka.common.security.";

/// The options that name Java classes, with the classes whose behaviour is built in.
const BUILT_IN_CLASSES: &[(&str, &[&str])] = &[
    (
        "sasl.server.callback.handler.class",
        &[
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
            "oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        ],
    ),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.login.class",
        &[
            "authenticator.DefaultLogin",
            "oauthbearer.internals.OAuthBearerRefreshingLogin",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "oauthbearer.DefaultJwtValidator",
            "oauthbearer.BrokerJwtValidator",
            "oauthbearer.ClientJwtValidator",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
    OAuthBearer,
}

impl SaslMechanism {
    const ALL: [Self; 4] = [
        Self::Plain,
        Self::ScramSha256,
        Self::ScramSha512,
        Self::OAuthBearer,
    ];

    /// Parses a name in the value of `option`.
    pub fn parse(option: &str, name: &str) -> Result<Self, ConfigError> {
        let found = Self::ALL.into_iter().find(|it| it.name() == name);
        found.ok_or_else(|| {
            let what = match name {
                "GSSAPI" => "GSSAPI (Kerberos), the default of this option,",
                _ => "this mechanism",
            };
            let names = Self::ALL.map(Self::name).join(", ");
            let why = format!("{what} is not supported; the mechanisms are {names}");
            ConfigError::invalid_value(option, name, why)
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The class of the mechanism's login module.
    pub(crate) fn login_module(self) -> String {
        let class = match self {
            Self::Plain => "plain.PlainLoginModule",
            Self::ScramSha256 | Self::ScramSha512 => "scram.ScramLoginModule",
            Self::OAuthBearer => "oauthbearer.OAuthBearerLoginModule",
        };
        format!("{PACKAGE}{class}")
    }
}

/// What Kafka takes from its Java virtual machine and not from its options.
#[derive(Debug, Default)]
pub struct JavaEnvironment {
    pub system_properties: RawOptions,
    /// The contents of the JAAS file that the system properties name. As in Kafka, an error counts
    /// only for a mechanism that looks for its entry there.
    pub jaas_file: Option<Result<Sections, ConfigError>>,
}

/// The options that apply to one mechanism.
#[derive(Debug)]
pub struct SaslOptions<'a> {
    pub mechanism: SaslMechanism,
    pub java: &'a JavaEnvironment,
    given: RawOptions,
    /// The prefixes of the names, by precedence.
    prefixes: Vec<String>,
    /// The sections of the JAAS file that apply, by precedence.
    sections: Vec<String>,
    /// The login modules of the JAAS entry that applies.
    modules: Vec<LoginModule>,
}

impl<'a> SaslOptions<'a> {
    /// The options of a listener, which also apply to connections to that listener on other nodes.
    pub fn of_listener(
        config: &BrokerConfig,
        java: &'a JavaEnvironment,
        listener: &str,
        mechanism: SaslMechanism,
    ) -> Result<Self, ConfigError> {
        let own = format!("listener.name.{}.", listener.to_lowercase());
        let nearest = format!("{own}{}.", mechanism.name().to_lowercase());
        let sections = vec![
            format!("{}.KafkaServer", listener.to_lowercase()),
            "KafkaServer".to_owned(),
        ];
        let prefixes = vec![nearest, own, String::new()];
        let mut options = Self::read(&config.given, java, mechanism, prefixes, sections)?;
        if options.modules.is_empty() {
            let users = BitnamiUsers::of(config)?.module_options(config, listener);
            options.modules.extend(users.map(|options| LoginModule {
                class: mechanism.login_module(),
                options,
            }));
        }
        Ok(options)
    }

    /// The options of a client, as in the file of `--command-config`.
    pub fn of_client(given: &OptionValues, java: &'a JavaEnvironment) -> Result<Self, ConfigError> {
        let name = given.get("sasl.mechanism").map_or("GSSAPI", |it| it.trim());
        let mechanism = SaslMechanism::parse("sasl.mechanism", name)?;
        let sections = vec!["KafkaClient".to_owned()];
        Self::read(given, java, mechanism, vec![String::new()], sections)
    }

    fn read(
        given: &OptionValues,
        java: &'a JavaEnvironment,
        mechanism: SaslMechanism,
        prefixes: Vec<String>,
        sections: Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut options = Self {
            mechanism,
            java,
            given: RawOptions(given.clone()),
            prefixes,
            sections,
            modules: Vec::new(),
        };
        options.check_classes()?;
        options.modules = options.read_modules()?;
        Ok(options)
    }

    /// The value of an option of the table, or its default.
    pub fn get<T: OptionType>(&self, name: &str) -> Result<T, ConfigError> {
        let key = key::find(BROKER_KEYS, name).expect("the table has every option of SASL");
        let value = match (self.find(name), key.default_text()) {
            (Some((name, text)), _) => key.parse_as(name, text)?,
            (None, Some(default)) => key.parse(default)?,
            (None, None) => return Ok(T::null()),
        };
        Ok(T::from_value(value))
    }

    /// The text of an option, if it is set and not blank.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.find(name).map(|(_, text)| text.trim())
    }

    /// An option of the first login module that has it. Kafka, too, logs in with the first user
    /// name of a section, whichever mechanism its module belongs to.
    pub fn jaas(&self, name: &str) -> Option<&str> {
        let mut modules = self.modules.iter();
        modules.find_map(|it| it.options.get(name).map(String::as_str))
    }

    /// The options of the mechanism's own login modules that begin with a prefix, without it.
    pub fn jaas_with_prefix(&self, prefix: &str) -> OptionValues {
        let class = self.mechanism.login_module();
        let own = self.modules.iter().rev().filter(|it| it.class == class);
        let options = own.flat_map(|module| module.options.iter());
        options
            .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.into(), value.clone())))
            .collect()
    }

    /// Fails unless there is a login module of the mechanism.
    pub fn require_login_module(&self) -> Result<(), ConfigError> {
        let class = self.mechanism.login_module();
        if self.modules.iter().any(|module| module.class == class) {
            return Ok(());
        }
        Err(if self.modules.is_empty() {
            self.missing_entry()
        } else {
            self.error(format_args!("its JAAS entry has no module {class}"))
        })
    }

    /// The error for options without a JAAS entry. It begins with Kafka's words.
    pub fn missing_entry(&self) -> ConfigError {
        let sections = self.sections.iter().rev().map(|name| format!("'{name}'"));
        let file = self.java.system_properties.get(JAAS_FILE);
        ConfigError::invalid_config(format!(
            "Could not find a {} entry in the JAAS configuration. System property '{JAAS_FILE}' \
             is {}, and the option {} is not set",
            sections.collect::<Vec<_>>().join(" or "),
            file.map_or("not set", String::as_str),
            self.nearest_name(JAAS_OPTION),
        ))
    }

    pub fn has_jaas_entry(&self) -> bool {
        !self.modules.is_empty()
    }

    /// The name that sets an option for this mechanism alone.
    pub(crate) fn nearest_name(&self, option: &str) -> String {
        format!("{}{option}", self.prefixes[0])
    }

    /// An error about this mechanism.
    pub fn error(&self, why: impl std::fmt::Display) -> ConfigError {
        ConfigError::invalid_config(format!("mechanism {}: {why}", self.mechanism.name()))
    }

    /// The full name and the text of the option that applies.
    fn find(&self, name: &str) -> Option<(&String, &String)> {
        self.prefixes.iter().find_map(|prefix| {
            let found = self.given.get_key_value(&format!("{prefix}{name}"));
            found.filter(|(_, text)| !text.trim().is_empty())
        })
    }

    /// Refuses an option that names a Java class whose behaviour is not built in. Ignoring it would
    /// let the operator believe that the class checks or supplies credentials.
    fn check_classes(&self) -> Result<(), ConfigError> {
        for (option, built_in) in BUILT_IN_CLASSES {
            let Some((name, class)) = self.find(option) else {
                continue;
            };
            let short = class.trim().strip_prefix(PACKAGE);
            if !short.is_some_and(|short| built_in.contains(&short)) {
                let why = "no Java class can be loaded, and this one is not built in";
                return Err(ConfigError::invalid_value(name, class.trim(), why));
            }
        }
        Ok(())
    }

    /// Reads the login modules from the first of: `sasl.jaas.config` with the mechanism's prefix, a
    /// section of the JAAS file, and `sasl.jaas.config` with a shorter prefix or none. A Kafka
    /// broker ignores the last of these and does not start; here it applies.
    fn read_modules(&self) -> Result<Vec<LoginModule>, ConfigError> {
        let option = self.find(JAAS_OPTION);
        let is_nearest = option.is_some_and(|it| *it.0 == self.nearest_name(JAAS_OPTION));
        let file = self.java.jaas_file.as_ref().filter(|_| !is_nearest);
        let file = file.map(Result::as_ref).transpose().map_err(Clone::clone)?;
        let mut sections = self.sections.iter();
        let section = sections.find_map(|name| file?.get(name));
        let modules = match (option, section) {
            (_, Some(section)) => self.expand_properties(section.clone())?,
            (Some((name, text)), None) => vec![
                jaas::parse_option(text)
                    .map_err(|why| ConfigError::invalid_config(format!("{name}: {why}")))?,
            ],
            (None, None) => Vec::new(),
        };
        let known = SaslMechanism::ALL.map(SaslMechanism::login_module);
        // A file may also have the module of Kerberos, which matters only for GSSAPI.
        let is_known = |it: &&LoginModule| {
            known.contains(&it.class) || it.class.ends_with(".auth.module.Krb5LoginModule")
        };
        match modules.iter().find(|it| !is_known(it)) {
            None => Ok(modules),
            Some(unknown) => Err(self.error(format_args!(
                "the login module {} cannot be loaded; the built-in one is {}",
                unknown.class,
                self.mechanism.login_module()
            ))),
        }
    }

    /// Replaces `${name}` in the options of modules from a JAAS file by system properties.
    fn expand_properties(
        &self,
        mut modules: Vec<LoginModule>,
    ) -> Result<Vec<LoginModule>, ConfigError> {
        for (name, value) in modules.iter_mut().flat_map(|it| &mut it.options.0) {
            *value = system_properties::expand(value, &self.java.system_properties).ok_or_else(
                || {
                    self.error(format_args!(
                        "{name} in the JAAS file has a ${{...}} that no -D in KAFKA_OPTS sets"
                    ))
                },
            )?;
        }
        Ok(modules)
    }
}
