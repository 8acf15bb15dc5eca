//! Creates and deletes ACLs (AclControlManager).

use std::collections::{BTreeSet, HashMap, HashSet};

use super::decision::{ControllerResult, Decision, MAX_RECORDS, too_many_records};
use super::requests::{CreateAcls, DeleteAcls};
use super::state::ControllerState;
use barnabas_config::release::Release;
use barnabas_metadata::image::acls::acl_record;
use barnabas_metadata::image::features::Features;
use barnabas_metadata::record::{Record, RemoveAccessControlEntryRecord};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Acl, AclFilter, Network, PatternType};

/// The most ACLs in the response to one DeleteAcls, which lists an ACL for each filter that selects
/// it. Without a limit, a small request with many equal filters could take all memory.
const LISTED_MAX: usize = 10 * MAX_RECORDS;
/// The most bytes in the names, principals and hosts of the ACLs in one such response.
const LISTED_BYTES_MAX: usize = 64 << 20;

impl ControllerState {
    /// Creates the valid ACLs that do not exist yet.
    pub(super) fn create_acls(
        &self,
        request: &CreateAcls,
    ) -> ControllerResult<Vec<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut results = Vec::new();
        let mut added = HashSet::new();
        for acl in &request.acls {
            // A tool that applies its ACLs again may repeat one that an earlier release has stored.
            let result = validate_acl(acl).and_then(|()| {
                if self.image.acls.contains(acl) {
                    Ok(())
                } else {
                    validate_host(&acl.host, &self.image.features)
                }
            });
            if result.is_ok() && !self.image.acls.contains(acl) && added.insert(acl) {
                if records.len() == MAX_RECORDS {
                    return Err(too_many_records());
                }
                records.push(acl_record((self.settings.random_uuid)(), acl.clone()));
            }
            results.push(result);
        }
        Decision::new(records, results)
    }

    /// Deletes the ACLs that any valid filter selects, or none if these are too many.
    pub(super) fn delete_acls(
        &self,
        request: &DeleteAcls,
    ) -> ControllerResult<Vec<Result<Vec<Acl>, Refusal>>> {
        let filters = &request.filters;
        let validated = filters.iter().map(validate_filter);
        let mut results: Vec<_> = validated.map(|it| it.map(|()| Vec::new())).collect();
        let candidates = FilterIndex::new(filters);
        let mut ids = BTreeSet::new();
        let mut listed = 0;
        let mut bytes = 0;
        for (id, acl) in self.image.acls.iter() {
            for at in candidates.of(acl).filter(|at| filters[*at].matches(acl)) {
                let Ok(deleted) = &mut results[at] else {
                    continue;
                };
                deleted.push(acl.clone());
                ids.insert(id);
                listed += 1;
                bytes += acl.resource_name.len() + acl.principal.len() + acl.host.len();
                if ids.len() > MAX_RECORDS || listed > LISTED_MAX || bytes > LISTED_BYTES_MAX {
                    return Err(invalid(format!(
                        "Cannot remove more than {MAX_RECORDS} acls in a single delete operation."
                    )));
                }
            }
        }
        let remove = |id| Record::from(RemoveAccessControlEntryRecord { id });
        Decision::new(ids.into_iter().map(remove).collect(), results)
    }
}

/// The positions of filters by a value that they require. Tools that synchronize ACLs send thousands
/// of filters, and comparing each with every ACL would keep the controller busy for seconds.
#[derive(Default)]
struct FilterIndex<'a> {
    by_name_and_principal: HashMap<(Option<&'a str>, Option<&'a str>), Vec<usize>>,
}

impl<'a> FilterIndex<'a> {
    fn new(filters: &'a [AclFilter]) -> Self {
        let mut index = Self::default();
        for (at, filter) in filters.iter().enumerate() {
            let key = (filter.exact_name(), filter.principal.as_deref());
            index.by_name_and_principal.entry(key).or_default().push(at);
        }
        index
    }

    /// The filters that may select an ACL.
    fn of(&self, acl: &'a Acl) -> impl Iterator<Item = usize> {
        let name = Some(&*acl.resource_name);
        let principal = Some(&*acl.principal);
        let keys = [
            (name, principal),
            (name, None),
            (None, principal),
            (None, None),
        ];
        let found = keys.map(|key| self.by_name_and_principal.get(&key));
        found.into_iter().flatten().flatten().copied()
    }
}

/// Checks the types and the principal of a new ACL. The API layer has already refused empty names
/// and the codes that only filters may have.
fn validate_acl(acl: &Acl) -> Result<(), Refusal> {
    let is_specific = [PatternType::LITERAL, PatternType::PREFIXED].contains(&acl.pattern_type);
    Err(invalid(if !acl.resource_type.is_known() {
        format!("Invalid resourceType {}", acl.resource_type)
    } else if !is_specific {
        format!("Invalid patternType {}", acl.pattern_type)
    } else if !acl.operation.is_known() {
        format!("Invalid operation {}", acl.operation)
    } else if !acl.permission.is_known() {
        format!("Invalid permissionType {}", acl.permission)
    } else if !acl.principal.contains(':') {
        // The whole message must fit into a string of the protocol.
        format!(
            "Could not parse principal from `{:.8000}` (no colon is present separating the \
             principal type from the principal name)",
            acl.principal
        )
    } else {
        return Ok(());
    }))
}

/// Checks the host of a new ACL. A CIDR range needs metadata.version 4.4-IV1, because at lower
/// levels the cluster may contain a broker that ignores such ranges.
fn validate_host(host: &str, features: &Features) -> Result<(), Refusal> {
    match Network::of_host(host) {
        // Such an ACL matches no client. Lower levels accept it, so that existing scripts still run.
        None if host.is_empty() && features.release() >= Release::V4_4 => {
            Err(invalid("Host pattern cannot be null or empty".into()))
        }
        Some(_) if features.metadata_version() < MetadataVersion::CIDR_ACLS => Err(Refusal::new(
            ErrorCode::UnsupportedVersion,
            "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.",
        )),
        Some(Err(why)) => Err(invalid(format!(
            "Invalid CIDR notation '{host:.1000}': {why}"
        ))),
        None | Some(Ok(_)) => Ok(()),
    }
}

fn validate_filter(filter: &AclFilter) -> Result<(), Refusal> {
    if !filter.resource_type.is_known() || !filter.pattern_type.is_known() {
        return Err(invalid("Unknown patternFilter.".into()));
    }
    if !filter.operation.is_known() || !filter.permission.is_known() {
        return Err(invalid("Unknown entryFilter.".into()));
    }
    Ok(())
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::{TestCluster, new_cluster};
    use barnabas_security::acl::{OperationCode, Permission, ResourceType};

    fn acl(user: &str, topic: impl std::fmt::Display) -> Acl {
        Acl::parse(&format!("ALLOW User:{user} * READ TOPIC LITERAL {topic}"))
    }

    fn filter(user: Option<&str>, topic: Option<&str>) -> AclFilter {
        AclFilter {
            resource_type: ResourceType::ANY,
            resource_name: topic.map(str::to_owned),
            pattern_type: PatternType::ANY,
            principal: user.map(|name| format!("User:{name}")),
            host: None,
            operation: OperationCode::ANY,
            permission: Permission::ANY,
        }
    }

    /// Returns the number of deleted ACLs for each filter.
    fn delete(cluster: &mut TestCluster, filters: Vec<AclFilter>) -> Result<Vec<usize>, Refusal> {
        let results = cluster.send(DeleteAcls { filters })?.into_iter();
        Ok(results.map(|it| it.unwrap().len()).collect())
    }

    #[test]
    fn an_acl_is_stored_once_and_an_invalid_one_fails_alone() {
        let mut cluster = new_cluster();
        let mut invalid = acl("ann", "t");
        invalid.principal = "ann".into();
        for _ in 0..2 {
            let acls = vec![acl("ann", "t"), invalid.clone(), acl("ann", "t")];
            let results = cluster.send(CreateAcls { acls }).unwrap();
            let created: Vec<bool> = results.iter().map(Result::is_ok).collect();
            assert_eq!(created, [true, false, true]);
        }
        assert_eq!(delete(&mut cluster, vec![filter(None, None)]), Ok(vec![1]));
        cluster.check_reload();
    }

    #[test]
    fn each_filter_lists_what_it_selects() {
        let mut cluster = new_cluster();
        let acls = [("ann", "t"), ("ann", "u"), ("bob", "t"), ("bob", "u")];
        let acls = acls.map(|(user, topic)| acl(user, topic)).to_vec();
        cluster.send(CreateAcls { acls }).unwrap();
        let filters = vec![
            filter(Some("ann"), Some("t")),
            filter(Some("ann"), None),
            filter(None, Some("t")),
            filter(Some("eve"), None),
        ];
        assert_eq!(delete(&mut cluster, filters), Ok(vec![1, 2, 2, 0]));
        let filters = vec![filter(None, None)];
        let rest = cluster.send(DeleteAcls { filters }).unwrap();
        assert_eq!(rest, [Ok(vec![acl("bob", "u")])]);
        cluster.check_reload();
    }

    #[test]
    fn a_request_beyond_the_limits_changes_nothing() {
        let mut cluster = new_cluster();
        let mut acls: Vec<_> = (0..=MAX_RECORDS).map(|it| acl("ann", it)).collect();
        let refused = cluster.send(CreateAcls { acls: acls.clone() });
        assert_eq!(refused, Err(too_many_records()));
        acls.pop();
        cluster.send(CreateAcls { acls }).unwrap();
        let acls = vec![acl("bob", "t")];
        cluster.send(CreateAcls { acls }).unwrap();
        let ann = filter(Some("ann"), None);
        for filters in [vec![filter(None, None)], vec![ann.clone(); 11]] {
            let refusal = delete(&mut cluster, filters).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::InvalidRequest);
        }
        assert_eq!(delete(&mut cluster, vec![ann]), Ok(vec![MAX_RECORDS]));
    }

    #[test]
    fn a_response_lists_at_most_its_limit_of_bytes() {
        const FILTERS: usize = 2048;
        let mut cluster = new_cluster();
        let mut large = acl("ann", "t");
        large.host = "10.0.0.1".into();
        let name_bytes = LISTED_BYTES_MAX / FILTERS - large.principal.len() - large.host.len();
        for (excess, is_deleted) in [(0, true), (1, false)] {
            large.resource_name = "t".repeat(name_bytes + excess);
            let acls = vec![large.clone()];
            cluster.send(CreateAcls { acls }).unwrap();
            let deleted = delete(&mut cluster, vec![filter(None, None); FILTERS]);
            assert_eq!(deleted.is_ok(), is_deleted);
        }
        assert_eq!(delete(&mut cluster, vec![filter(None, None)]), Ok(vec![1]));
    }

    #[test]
    fn an_acl_with_an_unknown_code_is_refused() {
        let mut cluster = new_cluster();
        let mut acls = vec![acl("ann", "t"); 4];
        acls[0].resource_type = ResourceType(99);
        acls[1].pattern_type = PatternType::MATCH;
        acls[2].operation = OperationCode(99);
        acls[3].permission = Permission(99);
        let messages = [
            "Invalid resourceType UNKNOWN",
            "Invalid patternType MATCH",
            "Invalid operation UNKNOWN",
            "Invalid permissionType UNKNOWN",
        ];
        let results = cluster.send(CreateAcls { acls }).unwrap();
        assert_eq!(results, messages.map(|it| Err(invalid(it.into()))));
        assert_eq!(delete(&mut cluster, vec![filter(None, None)]), Ok(vec![0]));
    }

    #[test]
    fn a_filter_with_an_unknown_code_deletes_nothing() {
        let mut cluster = new_cluster();
        let acls = vec![acl("ann", "t"), acl("bob", "t")];
        cluster.send(CreateAcls { acls }).unwrap();
        let mut filters = vec![filter(None, None); 4];
        filters[0].resource_type = ResourceType(99);
        filters[1].pattern_type = PatternType(99);
        filters[2].operation = OperationCode(99);
        filters[3].permission = Permission(99);
        filters.push(filter(Some("bob"), None));
        let results = cluster.send(DeleteAcls { filters }).unwrap();
        let unknown = |part| Err(invalid(format!("Unknown {part}Filter.")));
        let refusals = ["pattern", "pattern", "entry", "entry"].map(unknown);
        assert_eq!(results[..4], refusals);
        assert_eq!(results[4], Ok(vec![acl("bob", "t")]));
        assert_eq!(delete(&mut cluster, vec![filter(None, None)]), Ok(vec![1]));
    }
}
