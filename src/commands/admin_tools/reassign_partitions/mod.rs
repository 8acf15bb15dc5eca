//! `barnabas reassign-partitions`: moves replicas between brokers and between log directories, as
//! `kafka-reassign-partitions.sh`.
//!
//! - `arguments`: the options, and which of them each action takes.
//! - `generate`: proposes a plan.
//! - `actions`: executes, verifies, cancels and lists.
//! - `replicas`: the replicas of partitions and their reassignments.
//! - `directories`: moves between the log directories of a broker.
//! - `throttles`: sets and removes the options that limit the rate of moves.

mod actions;
mod arguments;
mod directories;
mod generate;
mod replicas;
mod throttles;

use std::process::ExitCode;

use self::arguments::Action;
use self::generate::Request;
use super::plan_file::Plan;
use super::{admin, json_output};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{Bootstrap, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options("reassign-partitions", arguments::SYNTAX, |options| {
    Box::pin(json_output::with_options(options, &["list"], run))
});

async fn run(options: Options) -> ExitCode {
    let action = match arguments::action(&options) {
        Ok(action) => action,
        Err(exit_code) => return exit_code,
    };
    match execute(action, &options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            outcome::report_or(&error, || {
                let prefix = if error.is_terse() { "" } else { "Error: " };
                print_line(format_args!("{prefix}{}", error.summary()));
            });
            ExitCode::FAILURE
        }
    }
}

/// Runs an action. The connection is awaited only after the files are read, so that a mistake in
/// them is reported without waiting for the cluster.
async fn execute(action: Action, options: &Options) -> Result<(), Exception> {
    let properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    let bootstrap = Bootstrap::of(options);
    let connect = admin::connect_to(bootstrap, &properties, "reassign-partitions-tool");
    let plan = || Plan::read(options.value(arguments::PLAN_FILE).unwrap_or_default());
    let settings = arguments::settings(options)?;
    match action {
        Action::Generate => {
            let request = Request::read(options)?;
            generate::run(&mut connect.await?, &request).await
        }
        Action::Execute => {
            let plan = plan()?;
            plan.check()?;
            actions::execute(&mut connect.await?, &plan, &settings).await
        }
        Action::Verify => {
            let plan = plan()?;
            plan.warn_of_repeated();
            actions::verify(&mut connect.await?, &plan, &settings).await
        }
        Action::Cancel => {
            let plan = plan()?;
            plan.warn_of_repeated();
            actions::cancel(&mut connect.await?, &plan, &settings).await
        }
        Action::List => actions::list(&mut connect.await?).await,
    }
}
