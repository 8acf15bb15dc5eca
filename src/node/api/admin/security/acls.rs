//! DescribeAcls, CreateAcls, DeleteAcls: versions 1-3.
//!
//! Without an authorizer all three fail with SECURITY_DISABLED, the only error that MirrorMaker and
//! other tools that copy ACLs accept. As in Kafka, the code 0 (UNKNOWN) closes the connection.

use std::sync::{Arc, LazyLock};

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use kafka_protocol::protocol::Request;

use crate::table::AdminApis;
use barnabas_api_common::context::{NodeContext, RequestContext};
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::forward;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{invalid_request, specific_error_message, to_str_bytes};
use barnabas_base::logging::warn;
use barnabas_controller::requests::{CreateAcls, DeleteAcls};
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{
    Acl, AclFilter, AclIndex, CLUSTER_NAME, Operation, OperationCode, PatternType, Permission,
    ResourceType,
};

const LOGGER: &str = "barnabas::api::security::acls";

/// Converts a filter. DescribeAcls and DeleteAcls have the same fields in different types.
macro_rules! acl_filter {
    ($filter:expr) => {
        AclFilter {
            resource_type: ResourceType($filter.resource_type_filter),
            resource_name: $filter.resource_name_filter.as_deref().map(str::to_owned),
            pattern_type: PatternType($filter.pattern_type_filter),
            principal: $filter.principal_filter.as_deref().map(str::to_owned),
            host: $filter.host_filter.as_deref().map(str::to_owned),
            operation: OperationCode($filter.operation),
            permission: Permission($filter.permission_type),
        }
    };
}

/// A request whose ACLs or filters contain numeric codes that must not be 0 (UNKNOWN).
pub(crate) trait AclRequest: Request {
    /// The types of resource and pattern, the operation and the permission of each entry.
    fn codes(&self) -> impl Iterator<Item = [i8; 4]>;

    /// The reply to a request that Kafka's parser rejects.
    fn reject_unknown_code(&self) -> Option<Reply<Self::Response>> {
        let cause = "an ACL or a filter of ACLs contains the code 0 (UNKNOWN)";
        let is_rejected = self.codes().any(|codes| codes.contains(&0));
        is_rejected.then(|| Reply::CloseConnection(cause.to_owned()))
    }
}

impl AclRequest for DescribeAclsRequest {
    fn codes(&self) -> impl Iterator<Item = [i8; 4]> {
        let resource = self.resource_type_filter;
        let pattern = self.pattern_type_filter;
        std::iter::once([resource, pattern, self.operation, self.permission_type])
    }
}

impl AclRequest for CreateAclsRequest {
    fn codes(&self) -> impl Iterator<Item = [i8; 4]> {
        self.creations.iter().map(|it| {
            let resource = it.resource_type;
            let pattern = it.resource_pattern_type;
            [resource, pattern, it.operation, it.permission_type]
        })
    }
}

impl AclRequest for DeleteAclsRequest {
    fn codes(&self) -> impl Iterator<Item = [i8; 4]> {
        self.filters.iter().map(|it| {
            let resource = it.resource_type_filter;
            let pattern = it.pattern_type_filter;
            [resource, pattern, it.operation, it.permission_type]
        })
    }
}

impl Refuse<AdminApis> for CreateAclsRequest {
    type Response = CreateAclsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> CreateAclsResponse {
        let refused = refused_creation(refusal);
        CreateAclsResponse::default().with_results(vec![refused; self.creations.len()])
    }
}

impl Refuse<AdminApis> for DeleteAclsRequest {
    type Response = DeleteAclsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DeleteAclsResponse {
        let refused = refused_filter(refusal);
        DeleteAclsResponse::default().with_filter_results(vec![refused; self.filters.len()])
    }
}

/// Lists the ACLs that a filter selects, sorted by resource.
pub(crate) async fn describe(
    ctx: NodeContext,
    request: Arc<DescribeAclsRequest>,
) -> Result<Reply<DescribeAclsResponse>, Refusal> {
    if let Some(reply) = request.reject_unknown_code() {
        return Ok(reply);
    }
    ctx.authorize_on_cluster(Operation::Describe)?;
    if ctx.node.authorizer.is_none() {
        let message = "No Authorizer is configured on the broker";
        return Err(Refusal::new(ErrorCode::SecurityDisabled, message));
    }
    let filter = acl_filter!(request);
    let resources = ctx
        .compute(move |ctx| described_resources(&ctx.image().acls, &filter))
        .await?;
    Ok(DescribeAclsResponse::default()
        .with_resources(resources)
        .into())
}

fn described_resources(acls: &AclIndex, filter: &AclFilter) -> Vec<DescribeAclsResource> {
    let all = acls.iter().map(|(_, acl)| acl);
    let mut selected: Vec<&Acl> = all.filter(|acl| filter.matches(acl)).collect();
    selected.sort_by(Ord::cmp);
    selected.dedup();
    let description = |acl: &&Acl| {
        AclDescription::default()
            .with_principal(to_str_bytes(&acl.principal))
            .with_host(to_str_bytes(&acl.host))
            .with_operation(acl.operation.0)
            .with_permission_type(acl.permission.0)
    };
    let resource = |acls: &[&Acl]| {
        DescribeAclsResource::default()
            .with_resource_type(acls[0].resource_type.0)
            .with_resource_name(to_str_bytes(&acls[0].resource_name))
            .with_pattern_type(acls[0].pattern_type.0)
            .with_acls(acls.iter().map(description).collect())
    };
    let patterns = selected.chunk_by(|acl, next| acl.has_same_pattern(next));
    patterns.map(resource).collect()
}

/// The handler of CreateAcls and DeleteAcls on a broker.
pub(crate) async fn forward<R: AclRequest>(
    ctx: RequestContext,
    request: Arc<R>,
) -> Result<Reply<R::Response>, Refusal> {
    if let Some(reply) = request.reject_unknown_code() {
        return Ok(reply);
    }
    forward::forward(ctx, request).await
}

/// Creates ACLs. One that exists already counts as created.
pub(crate) async fn create(
    ctx: ControllerContext,
    request: Arc<CreateAclsRequest>,
) -> Result<Reply<CreateAclsResponse>, Refusal> {
    if let Some(reply) = request.reject_unknown_code() {
        return Ok(reply);
    }
    authorize_change(&ctx)?;
    let mut acls: Vec<Acl> = request.creations.iter().map(new_acl).collect();
    refuse_filter_codes(&ctx, &acls)?;
    // Only valid ACLs go to the controller. Its results are then merged with `checks` in order.
    let checks: Vec<_> = acls.iter().map(check_resource_name).collect();
    acls.retain(|acl| check_resource_name(acl).is_ok());
    let created = ctx.send_to_controller(CreateAcls { acls }).await;
    let mut created = created.map(Vec::into_iter);
    let results = checks.into_iter().map(|check| {
        let result = check.and_then(|()| match &mut created {
            Ok(results) => results.next().ok_or(ErrorCode::UnknownServerError)?,
            Err(refusal) => Err(refusal.clone()),
        });
        result.map_or_else(|it| refused_creation(&it), |()| Default::default())
    });
    Ok(CreateAclsResponse::default()
        .with_results(results.collect())
        .into())
}

fn new_acl(creation: &AclCreation) -> Acl {
    Acl {
        resource_type: ResourceType(creation.resource_type),
        resource_name: creation.resource_name.to_string(),
        pattern_type: PatternType(creation.resource_pattern_type),
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: OperationCode(creation.operation),
        permission: Permission(creation.permission_type),
    }
}

/// Refuses the whole request if an ACL has a code that only filters may have. Kafka's response has no
/// message, so the cause is logged.
fn refuse_filter_codes(ctx: &NodeContext, acls: &[Acl]) -> Result<(), ErrorCode> {
    static LIMIT: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);
    let is_filter = |acl: &Acl| {
        acl.resource_type == ResourceType::ANY
            || [PatternType::ANY, PatternType::MATCH].contains(&acl.pattern_type)
            || acl.operation == OperationCode::ANY
            || acl.permission == Permission::ANY
    };
    if !acls.iter().any(is_filter) {
        return Ok(());
    }
    if let Some(line) = LIMIT.admit() {
        let peer = ctx.session.peer;
        let omitted = line.omitted;
        warn!(%peer, omitted, "a new ACL is refused, because only filters may contain ANY or MATCH");
    }
    Err(ErrorCode::UnknownServerError)
}

fn check_resource_name(acl: &Acl) -> Result<(), Refusal> {
    if acl.resource_type == ResourceType::CLUSTER && acl.resource_name != CLUSTER_NAME {
        let message = format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}");
        return Err(invalid_request(message));
    }
    if acl.resource_name.is_empty() {
        return Err(invalid_request("Invalid empty resource name"));
    }
    Ok(())
}

fn refused_creation(refusal: &Refusal) -> AclCreationResult {
    AclCreationResult::default()
        .with_error_code(refusal.code.code())
        .with_error_message(specific_error_message(refusal))
}

/// Deletes the ACLs that filters select, and lists them for each filter.
pub(crate) async fn delete(
    ctx: ControllerContext,
    request: Arc<DeleteAclsRequest>,
) -> Result<Reply<DeleteAclsResponse>, Refusal> {
    if let Some(reply) = request.reject_unknown_code() {
        return Ok(reply);
    }
    authorize_change(&ctx)?;
    let convert = |filter: &DeleteAclsFilter| acl_filter!(filter);
    let filters = request.filters.iter().map(convert).collect();
    let results = ctx.send_to_controller(DeleteAcls { filters }).await?;
    let results = results.into_iter().map(|result| match result {
        Ok(deleted) => DeleteAclsFilterResult::default()
            .with_error_message(None)
            .with_matching_acls(deleted.into_iter().map(deleted_acl).collect()),
        Err(refusal) => refused_filter(&refusal),
    });
    Ok(DeleteAclsResponse::default()
        .with_filter_results(results.collect())
        .into())
}

fn deleted_acl(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type.0)
        .with_resource_name(acl.resource_name.into())
        .with_pattern_type(acl.pattern_type.0)
        .with_principal(acl.principal.into())
        .with_host(acl.host.into())
        .with_operation(acl.operation.0)
        .with_permission_type(acl.permission.0)
}

fn refused_filter(refusal: &Refusal) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult::default()
        .with_error_code(refusal.code.code())
        .with_error_message(specific_error_message(refusal))
}

/// Requires Alter on the cluster, and an authorizer. Without one, nothing would enforce new ACLs,
/// and anybody could delete stored ones.
fn authorize_change(ctx: &NodeContext) -> Result<(), Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    match ctx.node.authorizer {
        Some(_) => Ok(()),
        None => Err(Refusal::new(
            ErrorCode::SecurityDisabled,
            "No Authorizer is configured.",
        )),
    }
}
