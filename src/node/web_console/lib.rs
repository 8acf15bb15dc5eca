//! The web console of a node. The page in `page/` sends calls as JSON, and the console executes each
//! with the admin client of the tools, as the user who has logged in.
//!
//! The console keeps nothing for a tab. A search is a series of short calls, of which each returns
//! where the next one begins, and the page computes rates and histories from what it polls.
//!
//! - `port`: HTTP, the files of the page, logins, and the checks against other web pages.
//! - `console`: the console of one node.
//! - `worker`: the thread that executes calls.
//! - `calls`: the calls of the page.
//! - `context`: what a call can use.
//! - `brokers`: the way to the brokers on behalf of a user.
//! - `controller`: what a node without a broker does before each call.
//! - `registry`: finds the broker with the schema registry.
//! - `samples`: the recent state of the cluster for each user.
//! - `failure`: why a call has failed.
//! - `values`: the arguments of calls, and integers and bytes in JSON.

mod brokers;
mod calls;
mod console;
mod context;
mod controller;
mod failure;
mod port;
mod registry;
mod samples;
mod values;
mod worker;

pub use self::brokers::Role;
pub use self::console::{Console, ConsoleLinks};
pub use self::port::{ConsolePort, ConsoleSource, PortSettings, parse_base_path};
