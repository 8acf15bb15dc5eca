//! CreateDelegationToken and DescribeDelegationToken: versions 1-3. RenewDelegationToken and
//! ExpireDelegationToken: versions 1-2 (KIP-48).
//!
//! - v3 tokens for another owner than the requester (KIP-373)
//! - Only clients that have authenticated, and not with a token, may send these requests. A broker
//!   checks that before it forwards a change, because the controller cannot see the connection.
//! - The times in an error response are -1 if the request was refused here, and 0 if the controller
//!   has refused it, as in Kafka.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::AdminApis;
use barnabas_api_common::context::{NodeContext, RequestContext};
use barnabas_api_common::controller::{ControllerContext, RequestOrigin};
use barnabas_api_common::forward::forward;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::to_str_bytes;
use barnabas_base::logging::info;
use barnabas_config::SecurityProtocol;
use barnabas_controller::requests::{CreateToken, ExpireToken, RenewToken};
use barnabas_metadata::record::DelegationTokenRecord;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::principal::Principal;
use barnabas_security::token;

const LOGGER: &str = "barnabas::api::security::tokens";

const FIRST_VERSION_WITH_REQUESTER: i16 = 3;

/// The times in the response to a request that has not reached the controller.
const NO_TIME: i64 = -1;

impl Refuse<AdminApis> for CreateDelegationTokenRequest {
    type Response = CreateDelegationTokenResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> CreateDelegationTokenResponse {
        let nobody = &Principal::ANONYMOUS;
        refused_creation(creation_response(version, nobody, nobody), refusal.code)
    }
}

/// Forwards the request for a new token, if the client may have it.
pub(crate) async fn forward_create(
    ctx: RequestContext,
    request: Arc<CreateDelegationTokenRequest>,
) -> Result<Reply<CreateDelegationTokenResponse>, Refusal> {
    let owner = owner_of(&ctx, &request)?;
    let checked = check_client(&ctx).and_then(|()| authorize_creation(&ctx, &owner));
    let code = match checked {
        Err(code) => code,
        Ok(()) if renewers_of(&request).all(|it| it.is_user()) => {
            return forward(ctx, request).await;
        }
        Ok(()) => ErrorCode::InvalidPrincipalType,
    };
    let response = creation_response(ctx.version, &owner, &ctx.session.principal);
    Ok(refused_creation(response, code).into())
}

/// Creates a token, and returns it with its HMAC.
pub(crate) async fn create(
    ctx: ControllerContext,
    request: Arc<CreateDelegationTokenRequest>,
) -> Result<Reply<CreateDelegationTokenResponse>, Refusal> {
    let owner = owner_of(&ctx, &request)?;
    let requester = ctx.session.principal.clone();
    let response = creation_response(ctx.version, &owner, &requester);
    let checked = check_client_of_controller(&ctx).and_then(|()| authorize_creation(&ctx, &owner));
    if let Err(code) = checked {
        return Ok(refused_creation(response, code).into());
    }
    let creation = CreateToken {
        owner,
        requester,
        renewers: renewers_of(&request).collect(),
        max_lifetime_ms: request.max_lifetime_ms,
    };
    Ok(Reply::Now(match ctx.send_to_controller(creation).await? {
        Ok(token) => response
            .with_issue_timestamp_ms(token.issue_ms)
            .with_expiry_timestamp_ms(token.expiry_ms)
            .with_max_timestamp_ms(token.max_ms)
            .with_token_id(token.token_id.into())
            .with_hmac(token.hmac.into()),
        Err(code) => response.with_error_code(code.code()),
    }))
}

/// The owner that a request names, or else its client.
fn owner_of(
    ctx: &NodeContext,
    request: &CreateDelegationTokenRequest,
) -> Result<Principal, ErrorCode> {
    let name = request.owner_principal_name.as_ref();
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        return Ok(ctx.session.principal.clone());
    };
    // Kafka refuses a name without a type with UNKNOWN_SERVER_ERROR.
    let kind = request.owner_principal_type.as_ref();
    let kind = kind.ok_or(ErrorCode::InvalidPrincipalType)?;
    Ok(principal(kind, name))
}

fn renewers_of(request: &CreateDelegationTokenRequest) -> impl Iterator<Item = Principal> {
    let renewers = request.renewers.iter();
    renewers.map(|it| principal(&it.principal_type, &it.principal_name))
}

fn principal(kind: &str, name: &str) -> Principal {
    Principal::new(kind.to_owned(), name.to_owned())
}

/// A client needs no permission for tokens of its own.
fn authorize_creation(ctx: &NodeContext, owner: &Principal) -> Result<(), ErrorCode> {
    if *owner == ctx.session.principal {
        return Ok(());
    }
    ctx.authorize(Operation::CreateTokens, Resource::User(&owner.to_string()))
}

fn creation_response(
    version: i16,
    owner: &Principal,
    requester: &Principal,
) -> CreateDelegationTokenResponse {
    let response = CreateDelegationTokenResponse::default()
        .with_principal_type(to_str_bytes(owner.kind()))
        .with_principal_name(to_str_bytes(owner.name()));
    if version < FIRST_VERSION_WITH_REQUESTER {
        return response;
    }
    response
        .with_token_requester_principal_type(to_str_bytes(requester.kind()))
        .with_token_requester_principal_name(to_str_bytes(requester.name()))
}

fn refused_creation(
    response: CreateDelegationTokenResponse,
    code: ErrorCode,
) -> CreateDelegationTokenResponse {
    response
        .with_error_code(code.code())
        .with_issue_timestamp_ms(NO_TIME)
        .with_expiry_timestamp_ms(NO_TIME)
        .with_max_timestamp_ms(NO_TIME)
}

/// Declares the handlers of a broker and of a controller for an API that moves the expiry time of a
/// token. The two such APIs differ only in their names.
macro_rules! expiry_handlers {
    ($forward:ident, $execute:ident: $request:ident.$period:ident => $event:ident
     => $response:ident) => {
        pub(crate) async fn $forward(
            ctx: RequestContext,
            request: Arc<$request>,
        ) -> Result<Reply<$response>, Refusal> {
            match check_client(&ctx) {
                Ok(()) => forward(ctx, request).await,
                Err(code) => {
                    let response = $response::default().with_error_code(code.code());
                    Ok(response.with_expiry_timestamp_ms(NO_TIME).into())
                }
            }
        }

        pub(crate) async fn $execute(
            ctx: ControllerContext,
            request: Arc<$request>,
        ) -> Result<Reply<$response>, Refusal> {
            if let Err(code) = check_client_of_controller(&ctx) {
                let response = $response::default().with_error_code(code.code());
                return Ok(response.with_expiry_timestamp_ms(NO_TIME).into());
            }
            let change = $event {
                principal: ctx.session.principal.clone(),
                hmac: request.hmac.clone().into(),
                period_ms: request.$period,
            };
            let expiry_ms = ctx
                .send_to_controller(change)
                .await
                .inspect_err(|refusal| {
                    if refusal.code == ErrorCode::DelegationTokenOwnerMismatch {
                        log_refusal(&ctx, "the client is neither its owner nor a renewer");
                    }
                })?;
            Ok($response::default()
                .with_expiry_timestamp_ms(expiry_ms)
                .into())
        }
    };
}

expiry_handlers! {
    forward_renew, renew: RenewDelegationTokenRequest.renew_period_ms
        => RenewToken => RenewDelegationTokenResponse
}

expiry_handlers! {
    forward_expire, expire: ExpireDelegationTokenRequest.expiry_time_period_ms
        => ExpireToken => ExpireDelegationTokenResponse
}

/// Returns the tokens that the client may see, with their HMACs. The "owners" of a request also
/// select the tokens that they have requested or may renew (DelegationTokenManager.filterToken).
pub(crate) async fn describe(
    ctx: NodeContext,
    request: Arc<DescribeDelegationTokenRequest>,
) -> Result<Reply<DescribeDelegationTokenResponse>, Refusal> {
    check_client(&ctx)?;
    ctx.require_acls(Operation::Describe)?;
    let secret = token::secret(ctx.node.options.startup_config());
    let secret = secret.ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    let owners: Option<HashSet<String>> = request.owners.as_ref().map(|owners| {
        let owners = owners.iter();
        let owners = owners.map(|it| principal(&it.principal_type, &it.principal_name));
        owners.map(|owner| owner.to_string()).collect()
    });
    let is_requested = |token: &DelegationTokenRecord| {
        let owners = owners.as_ref();
        owners.is_none_or(|owners| token.principals().any(|it| owners.contains(it)))
    };
    let client = ctx.session.principal.to_string();
    let is_visible = |token: &DelegationTokenRecord| {
        token.principals().any(|it| it == client)
            || ctx.visible(Resource::DelegationToken(&token.token_id))
            || ctx.may_quietly(Operation::DescribeTokens, Resource::User(&token.owner))
    };
    let tokens = ctx.image().tokens.sorted().into_iter();
    let tokens = tokens.filter(|token| is_requested(token) && is_visible(token));
    let tokens = tokens.map(|token| describe_token(token, secret.reveal(), ctx.version));
    Ok(DescribeDelegationTokenResponse::default()
        .with_tokens(tokens.collect())
        .into())
}

fn describe_token(
    token: &DelegationTokenRecord,
    secret: &str,
    version: i16,
) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = type_and_name(renewer);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(kind)
            .with_principal_name(name)
    });
    let (kind, name) = type_and_name(&token.owner);
    let described = DescribedDelegationToken::default()
        .with_principal_type(kind)
        .with_principal_name(name)
        .with_issue_timestamp(token.issue_timestamp)
        .with_expiry_timestamp(token.expiration_timestamp)
        .with_max_timestamp(token.max_timestamp)
        .with_token_id(to_str_bytes(&token.token_id))
        .with_hmac(token::hmac(secret, &token.token_id).into())
        .with_renewers(renewers.collect());
    if version < FIRST_VERSION_WITH_REQUESTER {
        return described;
    }
    let (kind, name) = type_and_name(&token.requester);
    described
        .with_token_requester_principal_type(kind)
        .with_token_requester_principal_name(name)
}

fn type_and_name(principal: &str) -> (StrBytes, StrBytes) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (to_str_bytes(kind), to_str_bytes(name))
}

/// Refuses a client that is unauthenticated or has logged in with a token
/// (KafkaApis.allowTokenRequests).
fn check_client(ctx: &NodeContext) -> Result<(), ErrorCode> {
    check_login(ctx)?;
    let is_authenticated = match ctx.node.options.listener_protocol(&ctx.session.listener) {
        Some(SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) => true,
        Some(SecurityProtocol::Ssl) => ctx.session.principal != Principal::ANONYMOUS,
        Some(SecurityProtocol::Plaintext) | None => false,
    };
    if !is_authenticated {
        log_refusal(ctx, "the client has not authenticated");
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    Ok(())
}

/// Like `check_client`, on a controller. A forwarded request arrives on the broker's connection,
/// whose protocol is irrelevant, so only a token login is refused
/// (ControllerApis.allowTokenRequests).
fn check_client_of_controller(ctx: &ControllerContext) -> Result<(), ErrorCode> {
    match ctx.origin {
        RequestOrigin::Forwarded { .. } => check_login(ctx),
        RequestOrigin::Connection | RequestOrigin::ThisNode => check_client(ctx),
    }
}

/// Refuses the holder of a token, who could otherwise stay logged in beyond its lifetime.
fn check_login(ctx: &NodeContext) -> Result<(), ErrorCode> {
    if ctx.session.principal.is_token_authenticated() {
        log_refusal(ctx, "the client has logged in with a token");
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    Ok(())
}

fn log_refusal(ctx: &NodeContext, cause: &str) {
    static LIMIT: LazyLock<LogLimit> = LazyLock::new(LogLimit::default);
    if let Some(line) = LIMIT.admit() {
        info!(
            principal = ctx.session.principal.to_string(),
            listener = %ctx.session.listener,
            peer = %ctx.session.peer,
            cause,
            omitted = line.omitted,
            "refused a request for a delegation token"
        );
    }
}
