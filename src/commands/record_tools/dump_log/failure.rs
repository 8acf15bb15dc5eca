//! The reasons why a file is not printed to its end.

use std::fmt::Display;
use std::io;
use std::path::Path;

use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::exception::Exception;

/// Why a file is not printed to its end.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The tool prints this line and goes on with the next file.
    #[error("{0}")]
    Skipped(String),
    /// The file is unreadable or damaged, which ends the tool.
    #[error("{0}")]
    File(Exception),
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
}

impl Failure {
    pub(super) fn exception(class: &'static str, message: impl Into<String>) -> Self {
        Self::File(Exception::new(class, message))
    }

    pub(super) fn unreadable(path: &Path, why: &io::Error) -> Self {
        let path = path.display();
        if why.kind() == io::ErrorKind::NotFound {
            Self::File(Exception::no_such_file(&path.to_string()))
        } else {
            Self::exception("java.io.IOException", format!("{path}: {why}"))
        }
    }

    pub(super) fn corrupt(message: &str) -> Self {
        let code = ErrorCode::CorruptMessage.code();
        Self::File(Exception::from_code(code, Some(message)))
    }

    pub(super) fn bad_batch(path: &Path, position: u64, why: impl Display) -> Self {
        Self::corrupt(&format!(
            "The batch at position {position} of {} cannot be read: {why}",
            path.display()
        ))
    }
}
