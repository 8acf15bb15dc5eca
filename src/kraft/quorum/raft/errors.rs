//! Turns the errors of openraft into faults, and faults into errors of openraft.

use std::io;

use crate::fault::Fault;
use crate::shared::Shared;

/// Wraps an error of openraft in a fault.
pub(super) fn consensus_fault(error: impl std::error::Error + Send + Sync + 'static) -> Fault {
    let source = error.into();
    Fault::Consensus { source }
}

/// Reports a fault, if there is one, and turns it into an error that makes openraft stop.
pub(super) fn storage_result<T>(shared: &Shared, result: Result<T, Fault>) -> io::Result<T> {
    result.map_err(|fault| {
        let error = io::Error::other(fault.to_string());
        shared.report_fault(fault);
        error
    })
}
