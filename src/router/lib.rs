//! Decides which handler of `api` gets a request. The handlers of all but the frequent requests are
//! compiled here.
//!
//! - `table`: all APIs with their versions, listeners and handlers.
//! - `faults`: injected faults and the journal of requests, only under `barnabas dev`.
//! - `interceptor`: passes the requests of clients to these.

pub mod faults;
mod interceptor;
mod table;

#[cfg(test)]
mod access_cases_test;
#[cfg(test)]
mod access_test;
#[cfg(test)]
mod faults_test;

pub use self::interceptor::{new_interceptor, new_request_controls};
pub use self::table::APIS;
