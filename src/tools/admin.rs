//! What the tools that administer a cluster share: their arguments for the connection, requests to
//! the active controller, and how they end.
//!
//! Java's admin client reports the error of a request inside an `ExecutionException`, whose message
//! is the class and the message of the error. The errors of this module have that form.

use std::process::ExitCode;

use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use barnabas_base::order::OrderBy;
use barnabas_client::Callable;
use barnabas_client::{ClientError, Cluster, Target};
use barnabas_command::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_command::output::print_error;
use barnabas_command::session::{Bootstrap, ClientProperties};
use barnabas_command::subcommands::{Argument, Call};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::newer::unregister_controller::UnregisterControllerRequest;

/// `--bootstrap-server` with a short name, which may be empty.
pub(super) const fn bootstrap_server(short: &'static str) -> Argument {
    let text = "host:port of one or more brokers, separated by commas.";
    Argument::with_value("--bootstrap-server", short, "HOST:PORT", text).one_of()
}

/// `--bootstrap-controller` with a short name, which may be empty.
pub(super) const fn bootstrap_controller(short: &'static str) -> Argument {
    let text = "host:port of one or more controllers, separated by commas.";
    Argument::with_value("--bootstrap-controller", short, "HOST:PORT", text).one_of()
}

/// Connects to the brokers or the controllers of a command line.
pub(super) async fn connect(
    call: &Call,
    properties: &ClientProperties,
) -> Result<Cluster, ClientFailure> {
    let bootstrap = Bootstrap::new(
        call.value("--bootstrap-server"),
        call.value("--bootstrap-controller"),
    );
    connect_to(bootstrap, properties, "adminclient-1").await
}

/// The same for a tool with other options.
pub(super) async fn connect_to(
    bootstrap: Bootstrap<'_>,
    properties: &ClientProperties,
    client_id: &str,
) -> Result<Cluster, ClientFailure> {
    let options = properties.cluster_options(bootstrap.addresses(), client_id);
    let connected = bootstrap.connect(options.map_err(ClientFailure::Options)?);
    connected.await.map_err(|error| {
        let is_address = matches!(
            error,
            ClientError::InvalidAddress { .. } | ClientError::UnknownHost { .. }
        );
        match is_address {
            true => ClientFailure::Options(error.into()),
            false => ClientFailure::Request(error.into()),
        }
    })
}

/// Why a tool has no connection.
pub(super) enum ClientFailure {
    /// Java's client would not be created.
    Options(Exception),
    /// Java's client would report this as the error of its first request.
    Request(Exception),
}

impl From<ClientFailure> for Exception {
    fn from(failure: ClientFailure) -> Self {
        match failure {
            ClientFailure::Options(error) => error,
            ClientFailure::Request(error) => request_error(error),
        }
    }
}

pub(super) fn request_error(error: impl Into<Exception>) -> Exception {
    error.into().wrap(EXECUTION_EXCEPTION)
}

/// Returns an error unless the code in a response stands for success.
pub(super) fn check(code: i16, message: Option<&StrBytes>) -> Result<(), Exception> {
    Exception::check(code, message.map(StrBytes::as_str)).map_err(request_error)
}

/// Sends a request to the active controller, directly or through a broker. Repeats it while
/// `error_code` of the response shows that another controller has taken over.
pub(super) async fn call_controller<R: Callable>(
    cluster: &mut Cluster,
    request: &R,
    error_code: impl Fn(&R::Response) -> i16,
) -> Result<R::Response, ClientError> {
    let moved = [ErrorCode::NotController, ErrorCode::NotLeaderOrFollower].map(ErrorCode::code);
    let mut retries = cluster.retries();
    loop {
        let response = cluster.call(Target::Controller, request).await?;
        if !moved.contains(&error_code(&response)) || !retries.wait().await {
            return Ok(response);
        }
        cluster.refresh().await?;
    }
}

/// Removes the registration of a controller. The error is the cause of Java's exception.
pub(super) async fn unregister_controller(cluster: &mut Cluster, id: i32) -> Result<(), Exception> {
    let request = UnregisterControllerRequest { controller_id: id };
    let response = call_controller(cluster, &request, |it| it.error_code).await?;
    Exception::check(response.error_code, response.error_message.as_deref())
}

/// The time limit in a request. It is shorter than that of the client, which so gets the reason.
pub(super) fn timeout_ms(cluster: &Cluster) -> i32 {
    let limit = cluster.request_timeout_ms();
    limit - limit / 10
}

/// The id of the cluster and its brokers, or its controllers if the tool is connected to these.
pub(super) async fn describe_cluster(
    cluster: &mut Cluster,
    with_fenced: bool,
) -> Result<DescribeClusterResponse, Exception> {
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(cluster.endpoint_type() as i8)
        .with_include_fenced_brokers(with_fenced);
    let response = cluster.call(Target::Any, &request).await;
    let mut response = response.map_err(request_error)?;
    check(response.error_code, response.error_message.as_ref())?;
    response.brokers.order_by_key(|node| node.broker_id);
    Ok(response)
}

/// Prints the reason of a failure on standard error, and returns the exit code.
pub(super) fn finish(result: Result<(), Exception>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(error.summary());
            ExitCode::FAILURE
        }
    }
}
