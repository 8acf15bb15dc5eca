//! The identity of clients, what they may do, and how long they are throttled.

pub(crate) mod acl;
pub(crate) mod authorizer;
pub(crate) mod config_providers;
pub(crate) mod principal;
pub(crate) mod quota;
pub(crate) mod scram;
pub(crate) mod session;
pub(crate) mod tls;
