//! The principal of a client: who it is, as ACLs, quotas and logs name it.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

/// The type of all principals that Kafka's own authentication creates.
const USER_TYPE: &str = "User";

/// An authenticated identity (org.apache.kafka.common.security.auth.KafkaPrincipal).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Principal {
    /// The type, which is `User` unless a custom authorizer uses others.
    kind: Cow<'static, str>,
    name: Cow<'static, str>,
}

impl Principal {
    /// The principal of clients on listeners without authentication.
    pub(crate) const ANONYMOUS: Self = Self {
        kind: Cow::Borrowed(USER_TYPE),
        name: Cow::Borrowed("ANONYMOUS"),
    };

    pub(crate) fn new(kind: String, name: String) -> Self {
        Self {
            kind: kind.into(),
            name: name.into(),
        }
    }

    pub(crate) fn kind(&self) -> &str {
        &self.kind
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The principal of an authenticated user.
    pub(crate) fn user(name: String) -> Self {
        Self {
            kind: Cow::Borrowed(USER_TYPE),
            name: Cow::Owned(name),
        }
    }
}

/// Writes the principal as in ACLs, for example `User:alice`.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// Text that has no type and name, separated by a colon.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a string in format principalType:principalName but got {0}")]
pub(crate) struct InvalidPrincipal(String);

/// Parses the text form. The name may contain colons (SecurityUtils.parseKafkaPrincipal).
impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        let parts = text.split_once(':');
        let (kind, name) = parts.ok_or_else(|| InvalidPrincipal(text.to_owned()))?;
        Ok(Self {
            kind: Cow::Owned(kind.to_owned()),
            name: Cow::Owned(name.to_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_form_is_the_type_and_the_name() {
        assert_eq!(Principal::ANONYMOUS.to_string(), "User:ANONYMOUS");
        assert_eq!("User:ANONYMOUS".parse(), Ok(Principal::ANONYMOUS));
        // The distinguished name of a certificate may contain colons.
        for text in ["User:CN=a:b,O=c", "Group:", ":x", "User: x "] {
            let parsed: Principal = text.parse().unwrap();
            assert_eq!(parsed.to_string(), text);
        }
        assert_ne!("user:ANONYMOUS".parse(), Ok(Principal::ANONYMOUS));
    }

    #[test]
    fn text_without_a_colon_is_refused() {
        for text in ["", "alice"] {
            let refused = text.parse::<Principal>().unwrap_err().to_string();
            let expected =
                format!("expected a string in format principalType:principalName but got {text}");
            assert_eq!(refused, expected);
        }
    }
}
