//! `barnabas capacity`: the traffic and the storage that a load needs.
//!
//! - `arguments`: the flags.
//! - `model`: the formulas.
//! - `plan`: the inputs and the results, and how they follow from flags alone.
//! - `measure`: how they follow from a running cluster.
//! - `text`, `json`: the two forms of the output.

mod arguments;
#[cfg(test)]
mod capacity_test;
mod json;
mod measure;
mod model;
mod plan;
mod text;

use std::process::ExitCode;

pub use self::arguments::CapacityArgs;
use self::plan::Plan;
use barnabas_tool_support::output::print_result;
use barnabas_tool_support::tool::run_to_end;

/// Runs the command and returns its exit code.
pub fn run(args: &CapacityArgs) -> ExitCode {
    if let Err(why) = plan::check_local_retention(args) {
        return print_result(Err(why));
    }
    let format = |plan: Plan| {
        if args.json {
            json::format(&plan)
        } else {
            text::format(&plan)
        }
    };
    match &args.bootstrap_server {
        None => print_result(Ok(format(Plan::from_flags(args)))),
        Some(servers) => run_to_end(async {
            print_result(Box::pin(measure::plan(args, servers)).await.map(format))
        }),
    }
}
