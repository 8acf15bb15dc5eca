//! The principal of a client: who it is, as ACLs, quotas and logs name it.

use std::borrow::Cow;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

/// The type of all principals that Kafka's own authentication creates.
const USER_TYPE: &str = "User";

/// An authenticated identity (org.apache.kafka.common.security.auth.KafkaPrincipal).
#[derive(Clone, Debug)]
pub struct Principal {
    /// The type, which is `User` unless a custom authorizer uses others.
    kind: Cow<'static, str>,
    name: Cow<'static, str>,
    /// How the client has logged in. It is no part of the identity, so comparisons ignore it.
    is_token_authenticated: bool,
}

impl Principal {
    /// The principal of clients on listeners without authentication.
    pub const ANONYMOUS: Self = Self {
        kind: Cow::Borrowed(USER_TYPE),
        name: Cow::Borrowed("ANONYMOUS"),
        is_token_authenticated: false,
    };

    /// The principal under which a broker creates and changes the resources that its operator has
    /// declared. No login yields it.
    pub const DECLARED: Self = Self {
        kind: Cow::Borrowed("Node"),
        name: Cow::Borrowed("declared-resources"),
        is_token_authenticated: false,
    };

    pub fn new(kind: String, name: String) -> Self {
        Self {
            kind: kind.into(),
            name: name.into(),
            is_token_authenticated: false,
        }
    }

    pub fn kind(&self) -> &str {
        &self.kind
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The principal of an authenticated user.
    pub fn user(name: String) -> Self {
        Self {
            kind: Cow::Borrowed(USER_TYPE),
            name: Cow::Owned(name),
            is_token_authenticated: false,
        }
    }

    /// Whether the type is `User`.
    pub fn is_user(&self) -> bool {
        self.kind == USER_TYPE
    }

    /// Marks the principal of a client that has logged in with a delegation token.
    pub fn authenticated_by_token(self) -> Self {
        Self {
            is_token_authenticated: true,
            ..self
        }
    }

    /// Whether the client has logged in with a delegation token.
    pub fn is_token_authenticated(&self) -> bool {
        self.is_token_authenticated
    }
}

impl PartialEq for Principal {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.kind == other.kind
    }
}

impl Eq for Principal {}

impl Hash for Principal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kind.hash(state);
        self.name.hash(state);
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
pub struct InvalidPrincipal(String);

/// Parses the text form. The name may contain colons (SecurityUtils.parseKafkaPrincipal).
impl FromStr for Principal {
    type Err = InvalidPrincipal;

    fn from_str(text: &str) -> Result<Self, InvalidPrincipal> {
        let parts = text.split_once(':');
        let (kind, name) = parts.ok_or_else(|| InvalidPrincipal(text.to_owned()))?;
        Ok(Self {
            kind: Cow::Owned(kind.to_owned()),
            name: Cow::Owned(name.to_owned()),
            is_token_authenticated: false,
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
    fn a_login_with_a_token_has_the_identity_of_its_owner() {
        let owner = Principal::user("ann".into());
        let holder = owner.clone().authenticated_by_token();
        assert!(holder.is_token_authenticated() && !owner.is_token_authenticated());
        assert!(std::collections::HashSet::from([owner]).contains(&holder));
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
