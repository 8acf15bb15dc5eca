//! The properties of a configuration option, and the macro that declares options.
//!
//! A row of [`config_keys!`] defines the typed field, its parser, its entry in DescribeConfigs, the
//! validation of changes and its line in the documentation.

use super::error::ConfigError;
use super::value::{self, ConfigValue};

/// The properties of one option.
#[derive(Debug)]
pub(crate) struct ConfigKey {
    pub(crate) name: &'static str,
    pub(crate) kind: ConfigType,
    pub(crate) default: DefaultValue,
    pub(crate) valid: Validator,
    pub(crate) mode: UpdateMode,
    pub(crate) flags: &'static [Flag],
    /// The broker options whose value applies while this option is not set, by precedence.
    pub(crate) synonyms: &'static [Synonym],
    pub(crate) doc: &'static str,
}

impl ConfigKey {
    /// Whether the value is a secret, which no response contains.
    pub(crate) fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Whether responses contain the option only if it is set.
    pub(crate) fn is_internal(&self) -> bool {
        self.flags.contains(&Flag::Internal) || self.flags.contains(&Flag::Own)
    }

    /// Why the option has no effect in this release, if so. It is accepted and described all the
    /// same.
    pub(crate) fn without_effect(&self) -> Option<&'static str> {
        self.flags.iter().find_map(|flag| flag.no_effect_reason())
    }

    /// Whether the option can change while the broker runs.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.mode != UpdateMode::ReadOnly
    }

    /// The default as text; `None` if there is no default.
    pub(crate) fn default_text(&self) -> Option<&'static str> {
        match self.default {
            DefaultValue::Text(text) => Some(text),
            DefaultValue::Required | DefaultValue::Null => None,
        }
    }

    /// Parses and validates a text for this option.
    pub(crate) fn parse(&self, text: &str) -> Result<ConfigValue, ConfigError> {
        self.parse_as(self.name, text)
    }

    /// Parses and validates a text for this option. Errors contain `name` as the option's name.
    pub(crate) fn parse_as(&self, name: &str, text: &str) -> Result<ConfigValue, ConfigError> {
        let value = value::parse(self.kind, name, text)?;
        self.valid.check(name, &value)?;
        Ok(value)
    }
}

/// Finds an option by name.
pub(crate) fn find<'a>(table: &'a [ConfigKey], name: &str) -> Option<&'a ConfigKey> {
    table.iter().find(|key| key.name == name)
}

/// The types of Kafka's `ConfigDef`, with their numbers in DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub(crate) enum ConfigType {
    Unknown = 0,
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

impl ConfigType {
    /// The number of this type in DescribeConfigs.
    pub(crate) fn id(self) -> i8 {
        self as i8
    }

    /// The name of this type in Kafka's error texts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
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

/// Special properties of an option. All but `Internal` and `Own` are reasons why it has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flag {
    /// The option is not public, and is described only if it is set.
    Internal,
    /// Apache Kafka does not have the option. It is described only if it is set.
    Own,
    /// The option tunes a mechanism of Apache Kafka that this broker does not have.
    Inert,
    /// The option concerns the Java virtual machine or names a Java class.
    Java,
    FollowerReads,
    Quotas,
    Sasl,
    Share,
    Streams,
    Telemetry,
    Tiered,
}

impl Flag {
    fn no_effect_reason(self) -> Option<&'static str> {
        match self {
            Self::Internal | Self::Own => None,
            Self::Inert => Some("the implementation does not need it"),
            Self::Java => Some("there is no Java virtual machine"),
            Self::FollowerReads => Some("this release does not direct consumers to followers"),
            Self::Quotas => Some("this release does not enforce quotas"),
            Self::Sasl => Some("this release does not support SASL"),
            Self::Share => Some("this release does not support share groups"),
            Self::Streams => Some("this release does not support streams groups"),
            Self::Telemetry => Some("this release does not collect client metrics"),
            Self::Tiered => Some("this release does not support tiered storage"),
        }
    }
}

/// A broker option whose value applies to a topic or group, and the factor that converts its unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Synonym {
    pub(crate) name: &'static str,
    pub(crate) factor: i64,
}

/// The values that an option accepts, in addition to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Validator {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    /// A range of floating-point numbers.
    BetweenReal(f64, f64),
    /// A range, or one other value.
    BetweenOr(i64, i64, i64),
    /// One of these strings; in a list, every item must be one of them.
    OneOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
    NonEmptyText,
    NonNullText,
    NonEmptyList,
    /// A list of `partition:broker` pairs, or `*`.
    ThrottledReplicas,
    /// `latest`, `earliest`, or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
    /// A list of `property=pattern` pairs that match clients.
    ClientMatch,
    Positive,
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
        pub(crate) static $table: &[$crate::config::key::ConfigKey] = {
            #[allow(unused_imports, reason = "not every table has every kind of row")]
            use $crate::config::key::{ConfigKey, Flag, Synonym, UpdateMode, Validator::*};
            &[ $( ConfigKey {
                name: $key,
                kind: <$type as $crate::config::value::OptionType>::TYPE,
                default: $crate::config::key::default_of!($default),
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
        $crate::config::key::config_keys! {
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
        pub(crate) struct $name {
            $($( #[doc = concat!("The option `", $key, "`.")] pub(crate) $field: $type, )?)+
            $($( $(#[doc = $extra_doc])+ pub(crate) $extra: $extra_type, )*)?
        }

        impl $name {
            /// The names of options, with the names of their fields.
            #[cfg(test)]
            pub(crate) const FIELDS: &[(&str, &str)] =
                &[$($( ($key, stringify!($field)), )?)+];

            /// Parses every option from the text that `given` returns for its name, or its default.
            pub(crate) fn read<'a>(
                given: &dyn Fn(&str) -> Option<std::borrow::Cow<'a, str>>,
            ) -> Result<Self, $crate::config::error::ConfigError> {
                let mut values = $crate::config::value::parse_table($table, given)?;
                Ok(Self {
                    $($( $field: $crate::config::value::next_field(&mut values, $key), )?)+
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
        $crate::config::key::DefaultValue::Null
    };
    (Required) => {
        $crate::config::key::DefaultValue::Required
    };
    ($text:literal) => {
        $crate::config::key::DefaultValue::Text($text)
    };
}
pub(super) use default_of;
