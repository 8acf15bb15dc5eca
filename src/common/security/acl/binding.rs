//! One ACL, and the filters with which requests select ACLs.

use std::net::IpAddr;

use super::codes::{OperationCode, PatternType, Permission, ResourceType};

/// The name that stands for all resources of a type, all users or all hosts.
pub const WILDCARD: &str = "*";

/// The only name of the resource type CLUSTER.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// A rule about one principal and the resources of one pattern (AclBinding). In sorted order, the
/// ACLs of a pattern are adjacent.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Acl {
    pub resource_type: ResourceType,
    pub resource_name: String,
    pub pattern_type: PatternType,
    /// The type and the name, such as `User:alice`.
    pub principal: String,
    pub host: String,
    pub operation: OperationCode,
    pub permission: Permission,
}

impl Acl {
    /// Whether both ACLs are about the same resources.
    pub fn has_same_pattern(&self, other: &Self) -> bool {
        (self.resource_type, self.pattern_type) == (other.resource_type, other.pattern_type)
            && self.resource_name == other.resource_name
    }

    /// Parses `ALLOW User:ann * READ TOPIC LITERAL orders`.
    #[cfg(any(test, feature = "sim"))]
    #[allow(clippy::unwrap_used, reason = "only tests run this code")]
    pub fn parse(text: &str) -> Self {
        fn code<T: Copy>(named: &[(T, &str)], word: &str) -> T {
            named.iter().find(|(_, name)| *name == word).unwrap().0
        }
        let words: Vec<&str> = text.split(' ').collect();
        Self {
            permission: code(Permission::NAMED, words[0]),
            principal: words[1].to_owned(),
            host: words[2].to_owned(),
            operation: code(OperationCode::NAMED, words[3]),
            resource_type: code(ResourceType::NAMED, words[4]),
            pattern_type: code(PatternType::NAMED, words[5]),
            resource_name: words[6].to_owned(),
        }
    }
}

/// Selects ACLs (AclBindingFilter). `ANY` and `None` select all values of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFilter {
    pub resource_type: ResourceType,
    pub resource_name: Option<String>,
    /// `MATCH` selects all patterns that apply to the resource with the name.
    pub pattern_type: PatternType,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: OperationCode,
    pub permission: Permission,
}

impl AclFilter {
    pub fn matches(&self, acl: &Acl) -> bool {
        let selects =
            |wanted: &Option<String>, text: &str| wanted.as_ref().is_none_or(|it| it == text);
        [ResourceType::ANY, acl.resource_type].contains(&self.resource_type)
            && [OperationCode::ANY, acl.operation].contains(&self.operation)
            && [Permission::ANY, acl.permission].contains(&self.permission)
            && [PatternType::ANY, PatternType::MATCH, acl.pattern_type].contains(&self.pattern_type)
            && selects(&self.principal, &acl.principal)
            && selects(&self.host, &acl.host)
            && self.matches_name(acl)
    }

    /// The name that every selected ACL has, if there is one.
    pub fn exact_name(&self) -> Option<&str> {
        let name = self.resource_name.as_deref();
        name.filter(|_| self.pattern_type != PatternType::MATCH)
    }

    fn matches_name(&self, acl: &Acl) -> bool {
        let Some(name) = &self.resource_name else {
            return true;
        };
        match (self.pattern_type, acl.pattern_type) {
            (PatternType::MATCH, PatternType::LITERAL) => {
                *name == acl.resource_name || acl.resource_name == WILDCARD
            }
            (PatternType::MATCH, _) => name.starts_with(&acl.resource_name),
            _ => *name == acl.resource_name,
        }
    }
}

/// The text that the host of an ACL must have to match an address (InetAddress.getHostAddress).
/// Java abbreviates no zeros in IPv6 addresses.
pub fn java_address(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|it| format!("{it:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_written_as_in_java() {
        let text = |address: &str| java_address(address.parse().unwrap());
        assert_eq!(text("10.0.0.1"), "10.0.0.1");
        assert_eq!(text("::ffff:10.0.0.1"), "10.0.0.1");
        assert_eq!(text("::1"), "0:0:0:0:0:0:0:1");
        assert_eq!(text("2001:0DB8::00ab"), "2001:db8:0:0:0:0:0:ab");
    }

    #[test]
    fn only_match_selects_the_patterns_that_apply_to_a_name() {
        let patterns = [
            "LITERAL ab",
            "LITERAL a",
            "LITERAL *",
            "PREFIXED a",
            "PREFIXED ab",
            "PREFIXED abc",
            "PREFIXED *",
        ];
        let selected = |pattern_type, name: &str| {
            let filter = AclFilter {
                resource_type: ResourceType::ANY,
                resource_name: Some(name.to_owned()),
                pattern_type,
                principal: None,
                host: None,
                operation: OperationCode::ANY,
                permission: Permission::ANY,
            };
            let acl = |pattern| Acl::parse(&format!("ALLOW User:a * READ GROUP {pattern}"));
            let selected = patterns.into_iter().filter(|it| filter.matches(&acl(*it)));
            selected.collect::<Vec<_>>()
        };
        assert_eq!(
            selected(PatternType::MATCH, "ab"),
            ["LITERAL ab", "LITERAL *", "PREFIXED a", "PREFIXED ab"]
        );
        assert_eq!(
            selected(PatternType::ANY, "ab"),
            ["LITERAL ab", "PREFIXED ab"]
        );
        assert_eq!(selected(PatternType::LITERAL, "*"), ["LITERAL *"]);
        assert_eq!(selected(PatternType::PREFIXED, "*"), ["PREFIXED *"]);
    }
}
