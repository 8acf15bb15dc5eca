//! DescribeAcls, CreateAcls, DeleteAcls: versions 1-3.
//!
//! There is no authorizer, so all three fail as on a Kafka broker without one. MirrorMaker and
//! other tools that copy access control entries accept only the error SECURITY_DISABLED.

use std::sync::Arc;

use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};

use crate::api::context::NodeContext;
use crate::api::serve::{Refuse, Reply};
use crate::api::text::error_message;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::security::acl::Operation;

impl Refuse for CreateAclsRequest {
    type Response = CreateAclsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> CreateAclsResponse {
        let refused = AclCreationResult::default()
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(refusal));
        CreateAclsResponse::default().with_results(vec![refused; self.creations.len()])
    }
}

impl Refuse for DeleteAclsRequest {
    type Response = DeleteAclsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DeleteAclsResponse {
        let refused = DeleteAclsFilterResult::default()
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(refusal));
        DeleteAclsResponse::default().with_filter_results(vec![refused; self.filters.len()])
    }
}

/// Refuses to list access control entries.
pub(in crate::api) async fn describe(
    ctx: NodeContext,
    _: Arc<DescribeAclsRequest>,
) -> Result<Reply<DescribeAclsResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Describe)?;
    let message = "No Authorizer is configured on the broker";
    Err(Refusal::new(ErrorCode::SecurityDisabled, message))
}

/// Refuses to create access control entries, which nothing would enforce.
pub(in crate::api) async fn create(
    ctx: NodeContext,
    _: Arc<CreateAclsRequest>,
) -> Result<Reply<CreateAclsResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    Err(no_authorizer())
}

/// Refuses to delete access control entries, including those in metadata written by Kafka.
pub(in crate::api) async fn delete(
    ctx: NodeContext,
    _: Arc<DeleteAclsRequest>,
) -> Result<Reply<DeleteAclsResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::Alter)?;
    Err(no_authorizer())
}

fn no_authorizer() -> Refusal {
    Refusal::new(ErrorCode::SecurityDisabled, "No Authorizer is configured.")
}
