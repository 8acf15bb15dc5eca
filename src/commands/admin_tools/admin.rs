//! What the tools that administer a cluster share: their arguments for the connection, the errors
//! of the admin client as exceptions, and how they end.
//!
//! Java's admin client reports the error of a request inside an `ExecutionException`, whose message
//! is the class and the message of the error. `request_error` gives an error that form.

use std::process::ExitCode;

use barnabas_admin::{Admin, Outcome};
use barnabas_client::ClientError;
use barnabas_protocol::error::Refusal;
use barnabas_tool_support::exception::{EXECUTION_EXCEPTION, Exception};
use barnabas_tool_support::options::Options;
use barnabas_tool_support::outcome;
use barnabas_tool_support::session::{self, Bootstrap, ClientProperties};
use barnabas_tool_support::subcommands::{Argument, Call};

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
) -> Result<Admin, ClientFailure> {
    let bootstrap = Bootstrap::new(
        call.value("--bootstrap-server"),
        call.value("--bootstrap-controller"),
    );
    connect_to(bootstrap, properties, "adminclient-1").await
}

/// Like `connect`, for a tool that determines its bootstrap addresses and client id itself.
pub(super) async fn connect_to(
    bootstrap: Bootstrap<'_>,
    properties: &ClientProperties,
    client_id: &str,
) -> Result<Admin, ClientFailure> {
    let options = properties.cluster_options(bootstrap.addresses(), client_id);
    let connected = bootstrap.connect(options.map_err(ClientFailure::Options)?);
    connected.await.map(Admin::new).map_err(|error| {
        let is_address = matches!(
            error,
            ClientError::InvalidAddress { .. } | ClientError::UnknownHost { .. }
        );
        if is_address {
            ClientFailure::Options(error.into())
        } else {
            ClientFailure::Request(error.into())
        }
    })
}

/// Connects with `--bootstrap-server` or `--bootstrap-controller`, and `--command-config`.
pub(super) async fn connect_with(options: &Options) -> Result<Admin, Exception> {
    session::connect(options).await.map(Admin::new)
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

/// Wraps an error in an `ExecutionException`, as Java's admin client does for a failed request.
pub(super) fn request_error(error: impl Into<Exception>) -> Exception {
    error.into().wrap(EXECUTION_EXCEPTION)
}

/// Converts an error from a response into the exception for its error code.
pub(super) fn exception(refusal: impl Into<Refusal>) -> Exception {
    let refusal = refusal.into();
    Exception::from_code(refusal.code.code(), refusal.message.as_deref())
}

/// Returns the first error of a call that has one outcome for each of its items.
pub(super) fn all_succeeded(called: Result<Vec<Outcome>, ClientError>) -> Result<(), Exception> {
    called?.into_iter().collect::<Outcome>().map_err(exception)
}

/// Prints the reason of a failure on standard error, and returns the exit code.
pub(super) fn finish(result: Result<(), Exception>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If failures of single partitions or features were already reported, this error is
            // only their summary, and is not printed.
            if !outcome::has_failed() {
                outcome::report(error.summary());
            }
            ExitCode::FAILURE
        }
    }
}
