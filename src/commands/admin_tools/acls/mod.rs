//! `barnabas acls`: adds, removes and lists ACLs, as `kafka-acls.sh`.
//!
//! - `arguments`: the options, and the resources and entries that they name.
//! - `entries`: resources and entries as the tool prints them.
//! - `actions`: the three actions.

mod actions;
mod arguments;
mod entries;

use std::process::ExitCode;

use self::arguments::Failure;
use super::{admin, json_output};
use barnabas_tool_support::options::Options;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options("acls", arguments::SYNTAX, |options| {
    Box::pin(json_output::with_options(options, &["list"], run))
});

async fn run(options: Options) -> ExitCode {
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Printed(exit_code)) => exit_code,
        Err(Failure::Other(error)) => {
            let message = error.message();
            outcome::report_or(message, || {
                print_line(format_args!(
                    "Error while executing ACL command: {message}\n{error}\n"
                ));
            });
            ExitCode::FAILURE
        }
    }
}

async fn execute(options: &Options) -> Result<(), Failure> {
    arguments::check(options)?;
    if options.has("list") {
        let patterns = arguments::patterns(options)?;
        let principals = arguments::principals(options, "principal")?;
        let mut admin = actions::connected(admin::connect_with(options).await)?;
        return Ok(actions::list(&mut admin, &patterns, &principals).await?);
    }
    let entries = if options.has("add") {
        arguments::entries_to_add(options)?
    } else {
        arguments::entries(options)?
    };
    let mut admin = actions::connected(admin::connect_with(options).await)?;
    for (pattern, entries) in &entries {
        if options.has("add") {
            actions::add(&mut admin, pattern, entries).await?;
        } else if options.has("force") || actions::confirm_removal(pattern, entries)? {
            actions::remove(&mut admin, pattern, entries).await?;
        }
    }
    Ok(())
}
