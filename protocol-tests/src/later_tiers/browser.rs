//! Starts the scripts of `protocol-tests/node` that drive Chromium.
//!
//! Chromium watches the machine's addresses through a netlink socket. When one of them changes, it
//! aborts all its open requests with `ERR_NETWORK_CHANGED`, even those to 127.0.0.1. That happens
//! whenever another test starts or stops a container. No option turns this off, but Chromium does
//! without the socket if it cannot open one.

use std::collections::BTreeMap;
use std::env::consts::ARCH;
use std::{panic, thread};

use nix::libc::{AF_NETLINK, EAFNOSUPPORT, SYS_socket};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule,
};

use crate::broker::Broker;
use crate::process::RunningProgram;
use crate::tools::start_node_script;

/// Like [`start_node_script`], but the script and its browser cannot open netlink sockets.
pub fn start_browser(script: &str, broker: &Broker, arguments: &[&str]) -> RunningProgram {
    let filter = netlink_filter().expect("the filter is valid");
    // A filter stays with its thread for good, and the test may still need `ip`.
    thread::scope(|scope| {
        let starter = scope.spawn(|| {
            seccompiler::apply_filter(&filter).expect("the kernel supports seccomp filters");
            start_node_script(script, broker, arguments)
        });
        starter.join().unwrap_or_else(|it| panic::resume_unwind(it))
    })
}

/// A seccomp filter under which `socket(AF_NETLINK, ...)` fails, and all other calls work.
fn netlink_filter() -> Result<BpfProgram, BackendError> {
    let family = u64::from(AF_NETLINK.unsigned_abs());
    let is_netlink = SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, family)?;
    let rules = BTreeMap::from([(SYS_socket, vec![SeccompRule::new(vec![is_netlink])?])]);
    let refusal = SeccompAction::Errno(EAFNOSUPPORT.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, refusal, ARCH.try_into()?)?.try_into()
}
