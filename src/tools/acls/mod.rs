//! `barnabas acls`: adds, removes and lists ACLs, as `kafka-acls.sh`.
//!
//! - `arguments`: the options, and the resources and entries that they name.
//! - `entries`: resources and entries as the tool prints them.
//! - `requests`: the three actions.

mod arguments;
mod entries;
mod requests;

use std::process::ExitCode;

use self::arguments::Failure;
use barnabas_command::options::Options;
use barnabas_command::output::print_line;
use barnabas_command::session;
use barnabas_command::tool::Tool;

pub(crate) const TOOL: Tool =
    Tool::with_options("acls", arguments::SYNTAX, |options| Box::pin(run(options)));

async fn run(options: Options) -> ExitCode {
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Printed(exit_code)) => exit_code,
        Err(Failure::Other(error)) => {
            let message = error.message();
            print_line(format_args!(
                "Error while executing ACL command: {message}\n{error}\n"
            ));
            ExitCode::FAILURE
        }
    }
}

async fn execute(options: &Options) -> Result<(), Failure> {
    arguments::check(options)?;
    if options.has("list") {
        let patterns = arguments::patterns(options)?;
        let principals = arguments::principals(options, "principal")?;
        let mut cluster = requests::connected(session::connect(options).await)?;
        return Ok(requests::list(&mut cluster, &patterns, &principals).await?);
    }
    let entries = match options.has("add") {
        true => arguments::entries_to_add(options)?,
        false => arguments::entries(options)?,
    };
    let mut cluster = requests::connected(session::connect(options).await)?;
    for (pattern, entries) in &entries {
        if options.has("add") {
            requests::add(&mut cluster, pattern, entries).await?;
        } else if options.has("force") || requests::confirm_removal(pattern, entries)? {
            requests::remove(&mut cluster, pattern, entries).await?;
        }
    }
    Ok(())
}
