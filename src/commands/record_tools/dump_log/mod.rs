//! `barnabas dump-log`: prints the files of a log directory, as `kafka-dump-log.sh`.
//!
//! The tool only reads, takes no lock, and expects any byte to be corrupt. Its memory does not grow
//! with the size of a file.
//!
//! - `settings`: the options.
//! - `failure`: why the tool ends early.
//! - `file`: reads a file through a window.
//! - `batches`: finds the batches and records of a log file.
//! - `segment`: prints segments and snapshots of the metadata.
//! - `indexes`: prints and verifies offset indexes and time indexes.
//! - `producers`: prints producer snapshots and transaction indexes.
//! - `findings`: the inconsistencies that are printed at the end.
//! - `decoders`: the text of keys, values and control records.
//! - `formatters`: the same for the console consumer.
//! - `remote_segments`: the text of the records of `__remote_log_metadata`.

mod batches;
mod decoders;
#[cfg(test)]
mod dump_test;
mod failure;
mod file;
mod findings;
mod formatters;
mod indexes;
mod producers;
mod remote_segments;
mod segment;
mod settings;

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use self::failure::Failure;
use self::findings::Findings;
pub use self::formatters::InternalFormatter;
use self::settings::{FILES, SYNTAX, Settings};
use barnabas_tool_support::options::Options;
use barnabas_tool_support::outcome;
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options("dump-log", SYNTAX, |options| {
    Box::pin(async move { run(&options) })
});

const OUTPUT_BUFFER_BYTES: usize = 64 << 10;

fn run(options: &Options) -> ExitCode {
    let settings = options
        .require(&[FILES])
        .and_then(|()| Settings::parse(options));
    let settings = match settings {
        Ok(settings) => settings,
        Err(exit_code) => return exit_code,
    };
    let out = &mut BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, io::stdout().lock());
    let mut findings = Findings::default();
    let files = options.value(FILES).unwrap_or_default().split(',');
    let dumped = files.filter(|name| !name.is_empty()).try_for_each(|name| {
        let path: PathBuf = Path::new(name).components().collect();
        let dumped = dump_file(&path, &settings, out, &mut findings);
        // Flush first, so that an error on standard error appears after the file's output.
        out.flush()?;
        match dumped {
            Err(Failure::Skipped(why)) => outcome::report(why),
            other => other?,
        }
        Ok(())
    });
    match dumped {
        Ok(()) => {
            let _ = findings.print(&mut BufWriter::new(io::stderr().lock()));
            ExitCode::SUCCESS
        }
        // A reader such as `head` has closed the pipe, which is not a failure.
        Err(Failure::Output(why)) if why.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(failure) => {
            outcome::report(failure);
            ExitCode::FAILURE
        }
    }
}

/// Prints a file in the way that its extension calls for.
fn dump_file(
    path: &Path,
    settings: &Settings,
    out: &mut dyn Write,
    findings: &mut Findings,
) -> Result<(), Failure> {
    writeln!(out, "Dumping {}", path.display())?;
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("log") => segment::dump_segment(path, settings, out, findings),
        Some("checkpoint") => segment::dump_metadata_snapshot(path, settings, out, findings),
        Some("index") => indexes::dump_offset_index(path, settings, out, findings),
        Some("timeindex") => indexes::dump_time_index(path, settings, out, findings),
        Some("snapshot") => producers::dump_snapshot(path, out),
        Some("txnindex") => producers::dump_transaction_index(path, out),
        Some(_) | None => {
            let why = format!("Ignoring unknown file {}", path.display());
            Err(Failure::Skipped(why))
        }
    }
}
