//! The path of a request from its frame to the handler of its API, on brokers and controllers.
//!
//! - `service`: takes requests from listeners and from the node itself.
//! - `route`: how soon a request gets memory while that is tight.
//! - `dispatch`: reads the header of a request and calls its handler.
//! - `table`: joins the APIs of all subjects.
//! - `workers`: references to the parts of the broker for each thread.
//! - `interceptor`: passes the requests of clients to the injected faults of `barnabas dev`.
//!
//! Two APIs carry a request of another API, which takes the same path again:
//! - `relay_table`: their versions, listeners and handlers.
//! - `envelope`: the controller executes a forwarded request.
//! - `console`: a broker acts for the user of a console.

pub mod console;
mod dispatch;
mod envelope;
mod interceptor;
mod relay_table;
mod route;
mod service;
mod table;
mod workers;

#[cfg(test)]
mod access_cases_test;
#[cfg(test)]
mod access_test;
#[cfg(test)]
mod faults_test;

pub use self::interceptor::{new_interceptor, new_request_controls};
pub use self::service::{ApiDispatcher, LocalDispatcher};
pub use self::table::all_apis;
