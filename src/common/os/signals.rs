//! How the parent process has set up the signals of this one.

/// Whether SIGHUP is ignored, as under `nohup`. A handler would undo that.
#[expect(unsafe_code, reason = "no safe function reads the action of a signal")]
pub fn is_hangup_ignored() -> bool {
    // SAFETY: all bits zero are a valid `sigaction`, which has only numbers and an optional
    // pointer.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action the call changes nothing, and `action` is valid for the write.
    let result = unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) };
    result == 0 && action.sa_sigaction == libc::SIG_IGN
}

/// Starts a new session, which signals to the parent's process group no longer reach.
pub fn leave_process_group() {
    // This fails only for the leader of a process group, which is not in that of its parent.
    let _ = nix::unistd::setsid();
}
