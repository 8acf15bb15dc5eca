//! The numeric codes in ACLs and their filters. Requests and metadata records may contain any
//! number, so these types are newtypes and not enums.

use std::fmt;

/// Defines a newtype around `i8` with a constant for each named code.
macro_rules! codes {
    ($(#[$doc:meta])* $type:ident { $($name:ident = $code:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub struct $type(pub i8);

        impl $type {
            $(pub const $name: Self = Self($code);)+

            /// The codes that Kafka defines, with their names.
            pub const NAMED: &[(Self, &str)] = &[$((Self::$name, stringify!($name))),+];

            pub fn is_known(self) -> bool {
                Self::NAMED.iter().any(|(code, _)| *code == self)
            }
        }

        /// Writes the name in Kafka's messages and tools.
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let named = Self::NAMED.iter().find(|(code, _)| code == self);
                f.write_str(named.map_or("UNKNOWN", |(_, name)| name))
            }
        }
    };
}

codes! {
    /// org.apache.kafka.common.resource.ResourceType
    ResourceType {
        ANY = 1,
        TOPIC = 2,
        GROUP = 3,
        CLUSTER = 4,
        TRANSACTIONAL_ID = 5,
        DELEGATION_TOKEN = 6,
        USER = 7,
    }
}

codes! {
    /// org.apache.kafka.common.resource.PatternType
    PatternType {
        ANY = 1,
        MATCH = 2,
        LITERAL = 3,
        PREFIXED = 4,
    }
}

codes! {
    /// org.apache.kafka.common.acl.AclOperation
    OperationCode {
        ANY = 1,
        ALL = 2,
        READ = 3,
        WRITE = 4,
        CREATE = 5,
        DELETE = 6,
        ALTER = 7,
        DESCRIBE = 8,
        CLUSTER_ACTION = 9,
        DESCRIBE_CONFIGS = 10,
        ALTER_CONFIGS = 11,
        IDEMPOTENT_WRITE = 12,
        CREATE_TOKENS = 13,
        DESCRIBE_TOKENS = 14,
        TWO_PHASE_COMMIT = 15,
    }
}

codes! {
    /// org.apache.kafka.common.acl.AclPermissionType
    Permission {
        ANY = 1,
        DENY = 2,
        ALLOW = 3,
    }
}
