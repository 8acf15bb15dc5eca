//! Requests to transaction coordinators, with the messages of Java's admin client for their errors.

use kafka_protocol::messages::describe_transactions_response::TransactionState as Described;
use kafka_protocol::messages::list_transactions_response::TransactionState as Listed;
use kafka_protocol::messages::{
    DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
};

use crate::names::string;
use barnabas_base::order::OrderBy;
use barnabas_client::Callable;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::Exception;
use barnabas_protocol::error::ErrorCode;

/// The transactions of all brokers, each with its coordinator, sorted by that and by their ids.
pub(super) async fn list(
    cluster: &mut Cluster,
    request: &ListTransactionsRequest,
) -> Result<Vec<(i32, Listed)>, Exception> {
    let mut retries = cluster.retries();
    let responses = loop {
        let responses = cluster.call_all(request).await?;
        if !responses.iter().any(|it| is_temporary(it.error_code)) || !retries.wait().await {
            break responses;
        }
    };
    let mut listed = Vec::new();
    for (broker, mut response) in cluster.brokers().keys().zip(responses) {
        let message = format!(
            "ListTransactions request sent to broker {broker} failed with an unexpected exception"
        );
        Exception::check(response.error_code, Some(&message))?;
        let transactions = &mut response.transaction_states;
        transactions.order_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        listed.extend(transactions.drain(..).map(|it| (*broker, it)));
    }
    Ok(listed)
}

/// The coordinator of a transactional id, and its description of the transaction.
pub(super) async fn describe(
    cluster: &mut Cluster,
    id: &str,
) -> Result<(i32, Described), Exception> {
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![string(id).into()]);
    let (coordinator, response) = call_coordinator(cluster, id, &request, |response| {
        let described = response.transaction_states.first();
        described.map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code)
    })
    .await?
    .map_err(|code| {
        let reason = match ErrorCode::from_code(code) {
            Some(ErrorCode::TransactionalIdAuthorizationFailed) => "due to authorization failure",
            Some(ErrorCode::TransactionalIdNotFound) => "because the ID could not be found",
            _ => "due to unexpected error",
        };
        refusal(code, "DescribeTransactions", id, reason)
    })?;
    let described = response.transaction_states.into_iter().next();
    Ok((coordinator, described.unwrap_or_default()))
}

/// Begins a new epoch of a transactional id, which aborts its transaction.
pub(super) async fn fence(cluster: &mut Cluster, id: &str) -> Result<(), Exception> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(string(id).into()))
        .with_transaction_timeout_ms(cluster.request_timeout_ms());
    let called = call_coordinator(cluster, id, &request, |response| response.error_code);
    called.await?.map(drop).map_err(|code| {
        let reason = match ErrorCode::from_code(code) {
            Some(ErrorCode::ClusterAuthorizationFailed) => "due to cluster authorization failure",
            Some(ErrorCode::TransactionalIdAuthorizationFailed) => {
                "due to transactional ID authorization failure"
            }
            _ => "due to unexpected error",
        };
        refusal(code, "InitProducerId", id, reason)
    })
}

fn refusal(code: i16, api: &str, id: &str, reason: &str) -> Exception {
    let message = format!("{api} request for transactionalId `{id}` failed {reason}");
    Exception::from_code(
        code,
        Some(&message)
            .filter(|_| !is_temporary(code))
            .map(String::as_str),
    )
}

fn is_temporary(code: i16) -> bool {
    let errors = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::ConcurrentTransactions,
    ];
    errors.iter().any(|error| error.code() == code)
}

/// Returns the coordinator of a transactional id with its response, or the error code that
/// `code_of` finds in it. Repeats the request while the coordinator is busy, moves or is
/// unreachable.
async fn call_coordinator<R: Callable>(
    cluster: &mut Cluster,
    id: &str,
    request: &R,
    code_of: impl Fn(&R::Response) -> i16,
) -> Result<Result<(i32, R::Response), i16>, Exception> {
    let mut retries = cluster.retries();
    loop {
        let coordinator = cluster.transaction_coordinator(id).await?;
        let coordinator = coordinator.map_err(|code| no_coordinator(id, code))?;
        let target = Target::Broker(coordinator);
        match cluster.call_once(target, request, i16::MAX).await {
            Ok(response) => match code_of(&response) {
                0 => return Ok(Ok((coordinator, response))),
                code if is_temporary(code) && retries.wait().await => {}
                code => return Ok(Err(code)),
            },
            Err(error) if error.is_unreachable() && retries.wait().await => {}
            Err(error) => return Err(error.into()),
        }
        cluster.metadata(Some(&[])).await?;
    }
}

fn no_coordinator(id: &str, code: ErrorCode) -> Exception {
    let message = (code == ErrorCode::TransactionalIdAuthorizationFailed).then(|| {
        format!(
            "FindCoordinator request for transactionalId `CoordinatorKey(idValue='{id}', \
             type=TRANSACTION)` failed due to authorization failure"
        )
    });
    Exception::from_code(code.code(), message.as_deref())
}
