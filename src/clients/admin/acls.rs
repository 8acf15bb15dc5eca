//! Lists, creates and deletes ACLs.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::client::Admin;
use super::outcome::{Outcome, check, first_error, in_order, outcome};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{ClientError, Target};
use barnabas_security::acl::{Acl, OperationCode, PatternType, Permission, ResourceType};

/// Selects ACLs. `None` matches every value.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    pub resource_type: ResourceType,
    pub resource_name: Option<&'a str>,
    pub pattern_type: PatternType,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: OperationCode,
    pub permission: Permission,
}

impl<'a> AclFilter<'a> {
    pub const ALL: Self = Self {
        resource_type: ResourceType::ANY,
        resource_name: None,
        pattern_type: PatternType::ANY,
        principal: None,
        host: None,
        operation: OperationCode::ANY,
        permission: Permission::ANY,
    };

    /// Selects one ACL.
    pub fn only(acl: &'a Acl) -> Self {
        Self {
            resource_type: acl.resource_type,
            resource_name: Some(&acl.resource_name),
            pattern_type: acl.pattern_type,
            principal: Some(&acl.principal),
            host: Some(&acl.host),
            operation: acl.operation,
            permission: acl.permission,
        }
    }
}

impl<T: Transport> Admin<T> {
    /// A cluster without an authorizer refuses this with `SecurityDisabled`.
    pub async fn describe_acls(&mut self, filter: AclFilter<'_>) -> Result<Vec<Acl>, ClientError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(filter.resource_type.0)
            .with_resource_name_filter(filter.resource_name.map(string))
            .with_pattern_type_filter(filter.pattern_type.0)
            .with_principal_filter(filter.principal.map(string))
            .with_host_filter(filter.host.map(string))
            .with_operation(filter.operation.0)
            .with_permission_type(filter.permission.0);
        let response = self.ask(Target::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let acls = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| Acl {
                resource_type: ResourceType(resource.resource_type),
                resource_name: resource.resource_name.to_string(),
                pattern_type: PatternType(resource.pattern_type),
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: OperationCode(acl.operation),
                permission: Permission(acl.permission_type),
            })
        });
        Ok(acls.collect())
    }

    pub async fn create_acls(&mut self, acls: &[Acl]) -> Result<Vec<Outcome>, ClientError> {
        let creations = acls.iter().map(creation).collect();
        let request = CreateAclsRequest::default().with_creations(creations);
        let called = self.call(Target::Any, &request, |it| {
            first_error(it.results.iter().map(|it| it.error_code))
        });
        let results = called.await?.results.into_iter();
        let results = results.map(|it| outcome(it.error_code, it.error_message.as_deref()));
        Ok(in_order(0..acls.len(), results.enumerate()))
    }

    /// The outcome of a filter is the first error of itself or of an ACL that it matches.
    pub async fn delete_acls(
        &mut self,
        filters: &[AclFilter<'_>],
    ) -> Result<Vec<Outcome>, ClientError> {
        let request =
            DeleteAclsRequest::default().with_filters(filters.iter().map(deletion).collect());
        let called = self.call(Target::Any, &request, |it| {
            first_error(it.filter_results.iter().map(|it| it.error_code))
        });
        let results = called.await?.filter_results.into_iter().map(|result| {
            outcome(result.error_code, result.error_message.as_deref())?;
            let mut acls = result.matching_acls.iter();
            acls.try_for_each(|it| outcome(it.error_code, it.error_message.as_deref()))
        });
        Ok(in_order(0..filters.len(), results.enumerate()))
    }
}

fn creation(acl: &Acl) -> AclCreation {
    AclCreation::default()
        .with_resource_type(acl.resource_type.0)
        .with_resource_name(string(&acl.resource_name))
        .with_resource_pattern_type(acl.pattern_type.0)
        .with_principal(string(&acl.principal))
        .with_host(string(&acl.host))
        .with_operation(acl.operation.0)
        .with_permission_type(acl.permission.0)
}

fn deletion(filter: &AclFilter<'_>) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.resource_type.0)
        .with_resource_name_filter(filter.resource_name.map(string))
        .with_pattern_type_filter(filter.pattern_type.0)
        .with_principal_filter(filter.principal.map(string))
        .with_host_filter(filter.host.map(string))
        .with_operation(filter.operation.0)
        .with_permission_type(filter.permission.0)
}
