//! Barnabas: a Kafka broker in one small binary. This crate is its command line; every other
//! directory beside this file is a crate of the workspace.

mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    barnabas_base::version::set_commit(env!("BARNABAS_COMMIT"));
    barnabas_os::resolver::avoid_shared_libraries();
    cli::run()
}
