//! What each tool provides, and how it is run.

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;

use crate::defaults::Invocation;
use crate::options::{Options, Syntax};
use crate::outcome;
use crate::output;
use crate::subcommands::{Call, Parser};

/// One of Kafka's tools.
pub struct Tool {
    /// The name of the sub-command, such as `topics`.
    pub name: &'static str,
    /// What the tool does, for the list of commands.
    pub summary: &'static str,
    pub entry: Entry,
}

/// The parser of a tool, and the function that receives its result.
pub enum Entry {
    Options(Syntax, Main<Options>),
    Subcommands(Parser, Main<Call>),
}

/// The main function of a tool, which receives its parsed command line.
type Main<A> = fn(A) -> Running;

/// The execution of a tool.
pub type Running = Pin<Box<dyn Future<Output = ExitCode>>>;

impl Tool {
    /// A tool that Kafka parses with joptsimple.
    pub const fn with_options(name: &'static str, syntax: Syntax, main: Main<Options>) -> Self {
        let entry = Entry::Options(syntax, main);
        Self {
            name,
            summary: "",
            entry,
        }
    }

    /// A tool that Kafka parses with argparse4j.
    pub const fn with_subcommands(name: &'static str, parser: Parser, main: Main<Call>) -> Self {
        let entry = Entry::Subcommands(parser, main);
        Self {
            name,
            summary: "",
            entry,
        }
    }

    pub const fn with_summary(mut self, summary: &'static str) -> Self {
        self.summary = summary;
        self
    }

    pub fn help(&self) -> String {
        match &self.entry {
            Entry::Options(syntax, _) => {
                format!("{}\n{}", syntax.purpose, syntax.help().trim_end())
            }
            Entry::Subcommands(parser, _) => parser.help(None),
        }
    }

    /// Parses the arguments of the tool, runs it and returns its exit code.
    pub fn run(&'static self, arguments: &[String], invocation: Invocation) -> ExitCode {
        let command = match &self.entry {
            Entry::Options(syntax, main) => syntax.parse(arguments, invocation).map(main),
            Entry::Subcommands(parser, main) => parser.parse(arguments, invocation).map(main),
        };
        outcome::exit_code(command.map_or_else(|exit_code| exit_code, run_to_end))
    }
}

/// Runs a command on a new runtime, and returns its exit code.
pub fn run_to_end(command: impl Future<Output = ExitCode>) -> ExitCode {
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
