//! Data that only this broker has, as JSON for the web console. Each function applies the ACLs of
//! the console's user, whose principal is in the request context.
//!
//! - `watcher`: names the client of a session, and records the errors of its requests.
//! - `causes`: finds the causes that responses do not contain.
//! - `clients`: the open connections.
//! - `refusals`: the latest refused requests and connections.
//! - `rebalances`: the latest rebalances of a group.
//! - `remote_bytes`: the sizes of partitions in remote storage.
//! - `recording`: starts the recording of these data.
//! - `visibility`: what a user may read.

mod causes;
mod clients;
mod rebalances;
mod recording;
mod refusals;
mod remote_bytes;
mod visibility;
mod watcher;

pub use self::clients::clients;
pub use self::rebalances::rebalances;
pub use self::recording::start;
pub use self::refusals::refusals;
pub use self::remote_bytes::remote_bytes;
pub use self::watcher::{RequestWatcher, record_bad_header};
