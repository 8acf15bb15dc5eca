//! Repeats requests as a client does, and distinguishes a delay from a stall of a busy machine.

use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use protocol_tests::wait::pause;

/// A request is delayed if it has to be repeated for this long.
const PATIENCE: Duration = Duration::from_secs(10);
/// An attempt counts for at most this long. So one stall, however long, cannot use up the patience.
const ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// A request is also delayed if the broker holds its response back for this long.
const RESPONSE_MAX: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(50);

/// Why an attempt has no result.
pub(super) enum Obstacle {
    ErrorCode(i16),
    /// Something that follows a request asynchronously has not happened yet.
    Pending(&'static str),
}

pub(super) fn check_code(error_code: i16) -> Result<(), Obstacle> {
    if error_code == 0 {
        Ok(())
    } else {
        Err(Obstacle::ErrorCode(error_code))
    }
}

pub(super) fn is_retriable(error_code: i16) -> bool {
    ResponseError::try_from_code(error_code)
        .is_some_and(|it| it.is_retriable() || it == ResponseError::ConcurrentTransactions)
}

/// Returns the first result of a request, or else a description of its failure or its delay.
pub(super) fn without_delay<T>(
    request: &str,
    mut attempt: impl FnMut() -> Result<T, Obstacle>,
) -> Result<T, String> {
    let mut waited = Duration::ZERO;
    loop {
        let began = Instant::now();
        let result = attempt();
        if began.elapsed() > RESPONSE_MAX {
            return Err(format!("the response to {request} is held back"));
        }
        let reason = match result {
            Ok(value) => return Ok(value),
            Err(Obstacle::Pending(what)) => what.to_owned(),
            Err(Obstacle::ErrorCode(code)) if is_retriable(code) => error_name(code),
            Err(Obstacle::ErrorCode(code)) => {
                return Err(format!("{request} is refused with {}", error_name(code)));
            }
        };
        pause(BACKOFF);
        waited += began.elapsed().min(ATTEMPT_MAX);
        if waited > PATIENCE {
            return Err(format!("{request} is delayed by {reason}"));
        }
    }
}

fn error_name(code: i16) -> String {
    let error = ResponseError::try_from_code(code).expect("the code is not 0");
    format!("{error:?}")
}
