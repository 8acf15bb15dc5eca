//! The properties of a configuration option, and the macro that declares options.
//!
//! A row of [`config_keys!`] defines the typed field, its parser, its entry in DescribeConfigs, the
//! validation of changes and its line in the documentation.

use std::borrow::Cow;

use super::error::ConfigError;
use super::validator::Validator;
use super::value::{self, ConfigType, ConfigValue, OptionType};

/// The properties of one option.
#[derive(Debug)]
pub struct ConfigKey {
    pub name: &'static str,
    pub kind: ConfigType,
    pub(crate) default: DefaultValue,
    pub(crate) valid: Validator,
    pub(crate) mode: UpdateMode,
    pub flags: &'static [Flag],
    /// The broker options whose value applies while this option is not set, by precedence.
    pub(crate) synonyms: &'static [Synonym],
    pub(crate) doc: &'static str,
}

impl ConfigKey {
    /// Whether the value is a secret, which no response contains.
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Whether responses contain the option only if it is set.
    pub(crate) fn is_internal(&self) -> bool {
        let is_hidden = |flag: &Flag| matches!(flag, Flag::Internal | Flag::Own | Flag::Newer);
        self.flags.iter().any(is_hidden)
    }

    /// Why the option has no effect in this release, if so. It is accepted and described all the
    /// same.
    pub fn without_effect(&self) -> Option<&'static str> {
        self.flags.iter().find_map(|flag| flag.no_effect_reason())
    }

    /// Whether the option can change while the broker runs.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.mode != UpdateMode::ReadOnly
    }

    /// The default as text; `None` if there is no default.
    pub fn default_text(&self) -> Option<&'static str> {
        match self.default {
            DefaultValue::Text(text) => Some(text),
            DefaultValue::Required | DefaultValue::Null => None,
        }
    }

    /// Parses and validates a text for this option.
    pub fn parse(&self, text: &str) -> Result<ConfigValue, ConfigError> {
        self.parse_as(self.name, text)
    }

    /// Parses and validates a text for this option. Errors contain `name` as the option's name.
    pub fn parse_as(&self, name: &str, text: &str) -> Result<ConfigValue, ConfigError> {
        let kind = if self.flags.contains(&Flag::Descriptions) {
            ConfigType::String
        } else {
            self.kind
        };
        let value = value::parse(kind, name, text)?;
        self.valid.check(name, &value)?;
        Ok(value)
    }
}

/// Finds an option by name.
pub fn find<'a>(table: &'a [ConfigKey], name: &str) -> Option<&'a ConfigKey> {
    table.iter().find(|key| key.name == name)
}

/// When an option can change, and for which brokers (KIP-226).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UpdateMode {
    /// The option is read only when the broker starts.
    ReadOnly,
    /// The option can change at run time for a single broker.
    PerBroker,
    /// The option can change at run time for a single broker or for all brokers.
    ClusterWide,
    /// The option belongs to a topic, group or client and can always change.
    Dynamic,
}

/// The value of an option that is not set.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum DefaultValue {
    Required,
    Null,
    Text(&'static str),
}

/// Special properties of an option. All after `Newer` are reasons why it has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flag {
    /// The option is not public, and is described only if it is set.
    Internal,
    /// Apache Kafka does not have the option. It is described only if it is set.
    Own,
    /// Kafka 4.1 refuses the option. Below the levels of Kafka 4.4 it is described only if it is
    /// set, since tools copy all options of a topic to other clusters.
    Newer,
    /// The option tunes a mechanism of Apache Kafka that this broker does not have.
    Inert,
    /// The option concerns the Java virtual machine or names a Java class.
    Java,
    Kerberos,
    Assertions,
    /// The option names the class for descriptions of topologies, which need not exist.
    Descriptions,
    /// The option names or configures a plug-in for tiered storage.
    TieredPlugin,
}

impl Flag {
    fn no_effect_reason(self) -> Option<&'static str> {
        match self {
            Self::Internal | Self::Own | Self::Newer => None,
            Self::Inert => Some("the implementation does not need it"),
            Self::Java => Some("there is no Java virtual machine"),
            Self::Kerberos => Some("Kerberos is not supported"),
            Self::Assertions => Some("this release does not request tokens with JWT assertions"),
            Self::Descriptions => Some("this release does not store descriptions of topologies"),
            Self::TieredPlugin => {
                Some("remote.log.storage.url replaces the plug-ins of tiered storage")
            }
        }
    }
}

/// A broker option whose value applies to a topic or group, and the factor that converts its unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Synonym {
    pub(crate) name: &'static str,
    pub(crate) factor: i64,
}

/// Declares the options of one kind of resource: their table, and a struct with the values of those
/// that name a field. Without the name of a struct, only the table is declared.
///
/// A row contains the description, the name, the field if the program reads the option, the type,
/// the default (a text, `Null` or `Required`), the valid values, the update mode, the options to
/// inherit from, and flags.
macro_rules! config_keys {
    (
        $(#[$meta:meta])*
        table $table:ident;
        $(
            $(#[doc = $doc:literal])+
            $key:literal : $type:ty = $default:tt, $valid:expr, $mode:ident
            $(from [ $( $synonym:literal $(* $factor:literal)? ),+ ])?
            $(, $flag:ident)* ;
        )+
    ) => {
        $(#[$meta])*
        pub static $table: &[$crate::key::ConfigKey] = {
            #[allow(unused_imports, reason = "not every table has every kind of row")]
            use $crate::key::{ConfigKey, Flag, Synonym, UpdateMode};
            use $crate::validator::Validator::*;
            &[ $( ConfigKey {
                name: $key,
                kind: <$type as $crate::value::OptionType>::TYPE,
                default: $crate::key::default_of!($default),
                valid: $valid,
                mode: UpdateMode::$mode,
                flags: &[$(Flag::$flag),*],
                synonyms: &[$($( Synonym { name: $synonym, factor: 1 $(* $factor)? } ),+)?],
                doc: concat!($($doc),+).trim_ascii(),
            } ),+ ]
        };
    };
    (
        $(#[$meta:meta])*
        $name:ident, table $table:ident
        $(, with { $( $(#[doc = $extra_doc:literal])+ $extra:ident : $extra_type:ty ),* $(,)? })? ;
        $(
            $(#[doc = $doc:literal])+
            $key:literal $($field:ident)? : $type:ty = $default:tt, $valid:expr, $mode:ident
            $(from [ $( $synonym:literal $(* $factor:literal)? ),+ ])?
            $(, $flag:ident)* ;
        )+
    ) => {
        $crate::key::config_keys! {
            #[doc = concat!("The options of [`", stringify!($name), "`] and related ones.")]
            table $table;
            $(
                $(#[doc = $doc])+
                $key: $type = $default, $valid, $mode
                $(from [ $( $synonym $(* $factor)? ),+ ])?
                $(, $flag)* ;
            )+
        }

        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name {
            $($( #[doc = concat!("The option `", $key, "`.")] pub $field: $type, )?)+
            $($( $(#[doc = $extra_doc])+ pub $extra: $extra_type, )*)?
        }

        impl $name {
            /// The names of options, with the names of their fields.
            #[cfg(test)]
            pub(crate) const FIELDS: &[(&str, &str)] =
                &[$($( ($key, stringify!($field)), )?)+];

            /// Parses every option from the text that `given` returns for its name, or its default.
            pub fn read<'a>(
                given: &dyn Fn(&str) -> Option<std::borrow::Cow<'a, str>>,
            ) -> Result<Self, $crate::error::ConfigError> {
                let mut values = $crate::key::parse_table($table, given)?;
                Ok(Self {
                    $($( $field: $crate::key::next_field(&mut values, $key), )?)+
                    $($( $extra: std::default::Default::default(), )*)?
                })
            }
        }
    };
}
pub(super) use config_keys;

/// Converts the default in a row of [`config_keys!`].
macro_rules! default_of {
    (Null) => {
        $crate::key::DefaultValue::Null
    };
    (Required) => {
        $crate::key::DefaultValue::Required
    };
    ($text:literal) => {
        $crate::key::DefaultValue::Text($text)
    };
}
pub(super) use default_of;

/// The names and values of options, in the order of their table; `None` for null.
type ParsedValues = std::vec::IntoIter<(&'static str, Option<ConfigValue>)>;

/// Parses the values of all options in a table.
///
/// This function does not depend on the types of the fields. Parsing each field in generated code
/// would make one function of a hundred thousand instructions.
pub(crate) fn parse_table<'a>(
    table: &[ConfigKey],
    given: &dyn Fn(&str) -> Option<Cow<'a, str>>,
) -> Result<ParsedValues, ConfigError> {
    let parse = |key: &ConfigKey| match (given(key.name), key.default) {
        (Some(text), _) => key.parse(&text).map(Some),
        (None, DefaultValue::Text(text)) => key.parse(text).map(Some),
        (None, DefaultValue::Null) => Ok(None),
        (None, DefaultValue::Required) => Err(ConfigError::invalid_config(format!(
            "Missing required configuration \"{}\" which has no default value.",
            key.name
        ))),
    };
    let named = table.iter().map(|key| Ok((key.name, parse(key)?)));
    named.collect::<Result<Vec<_>, _>>().map(Vec::into_iter)
}

/// Converts the value of an option to the type of its field. Fields are in the order of the table.
pub(crate) fn next_field<T: OptionType>(values: &mut ParsedValues, name: &str) -> T {
    let found = values.find(|(key, _)| *key == name);
    let (_, value) = found.expect("the table has a row for every field");
    value.map_or_else(T::null, T::from_value)
}

/// Multiplies a number by `factor`, for example from hours to milliseconds. Other text is
/// unchanged.
pub(super) fn convert_unit(text: &str, factor: i64) -> String {
    match text.trim().parse::<i64>() {
        Ok(number) if factor != 1 => number.saturating_mul(factor).to_string(),
        Ok(_) | Err(_) => text.to_owned(),
    }
}
