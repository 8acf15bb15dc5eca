//! What each tool provides, and how it is run.

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;

use super::options::{Options, Syntax};
use super::output;

/// One of Kafka's tools.
pub(crate) struct Tool {
    /// The name of the sub-command, such as `topics`.
    pub(crate) name: &'static str,
    pub(super) syntax: Syntax,
    pub(super) run: fn(Options) -> Pin<Box<dyn Future<Output = ExitCode>>>,
}

impl Tool {
    /// Parses the arguments of the tool, runs it and returns its exit code.
    pub(crate) fn run(&'static self, arguments: &[String]) -> ExitCode {
        let options = match self.syntax.parse(arguments) {
            Ok(options) => options,
            Err(exit_code) => return exit_code,
        };
        run_to_end((self.run)(options))
    }
}

/// Runs a command on a new runtime, and returns its exit code.
pub(super) fn run_to_end(command: impl Future<Output = ExitCode>) -> ExitCode {
    // One thread is sufficient, and a broker in the same container keeps the other processors.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime {
        Ok(runtime) => {
            let code = runtime.block_on(command);
            // A DNS lookup that hangs must not delay the exit.
            runtime.shutdown_background();
            code
        }
        Err(why) => {
            output::print_error(format_args!("the async runtime cannot start: {why}"));
            ExitCode::FAILURE
        }
    }
}
