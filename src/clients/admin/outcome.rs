//! The errors in responses. A thing that a response omits never counts as a success.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

use super::partitions::Partition;
use barnabas_client::ClientError;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The result for one of the things in a request.
pub type Outcome<T = ()> = Result<T, Refusal>;

/// The result for each partition.
pub type Results<T = ()> = BTreeMap<Partition, Outcome<T>>;

/// A refusal as the error of a whole call.
pub fn refused(refusal: Refusal) -> ClientError {
    ClientError::Refused {
        code: refusal.code,
        message: refusal.message_or_default().to_owned(),
    }
}

/// Separates the refusal of a call, after which its connection still works, from other errors.
pub fn separate<T>(result: Result<T, ClientError>) -> Result<Outcome<T>, ClientError> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(ClientError::Refused { code, message }) => Ok(Err(Refusal::new(code, message))),
        Err(error) => Err(error),
    }
}

/// The outcome that an error code and a message stand for.
pub(crate) fn outcome(code: i16, message: Option<&str>) -> Outcome {
    ErrorCode::check(code).map_err(|code| match message {
        None | Some("") => code.into(),
        Some(message) => Refusal::new(code, message.to_owned()),
    })
}

/// The same for the error code of a whole response.
pub(crate) fn check(code: i16, message: Option<&str>) -> Result<(), ClientError> {
    outcome(code, message).map_err(refused)
}

/// The first error among the codes of a response, or 0.
pub(crate) fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}

/// The error for something that was requested but is missing from the response.
pub(crate) fn omitted() -> Refusal {
    Refusal::new(ErrorCode::UnknownServerError, "The response omits it.")
}

/// The result in the response to a request about one thing.
pub(crate) fn only<T>(results: Vec<T>) -> Result<T, ClientError> {
    results.into_iter().next().ok_or_else(|| refused(omitted()))
}

/// Returns the outcome for each of `keys` in their order, since a response may list its results in
/// any order. A key without a result gets an error.
pub(crate) fn in_order<K: Eq + Hash, T: Clone>(
    keys: impl Iterator<Item = K>,
    results: impl Iterator<Item = (K, Outcome<T>)>,
) -> Vec<Outcome<T>> {
    let results: HashMap<K, Outcome<T>> = results.collect();
    let find = |key| results.get(&key).cloned();
    keys.map(|key| find(key).unwrap_or_else(|| Err(omitted())))
        .collect()
}

/// Adds an error for each requested partition that the response omits. That is the error of the
/// whole response, if it has one.
pub(crate) fn complete<'a, T>(
    mut results: Results<T>,
    requested: impl Iterator<Item = &'a Partition>,
    of_all: &Outcome,
) -> Results<T> {
    for partition in requested {
        if !results.contains_key(partition) {
            let refusal = of_all.clone().err().unwrap_or_else(omitted);
            results.insert(partition.clone(), Err(refusal));
        }
    }
    results
}
