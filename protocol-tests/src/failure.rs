//! The kinds of failure, which decide whether the runner may start a test once more.
//!
//! A failure is final unless it comes from [`time_limit`] or [`set_up_failed`]. So a failed assertion
//! is final, and so is a wait that runs out outside [`set_up`]: its cause may be a lost record.

use std::cell::Cell;
use std::fmt::Display;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use nix::libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV};

const TIME_LIMIT: &str = "[time limit] ";
const SET_UP: &str = "[failed set-up] ";
const PROGRAM_PANIC: &str = "a program of this test has panicked: ";

/// A part of Rust's report of a panic, and of the line that a node logs in its place.
const PANIC: &str = " panicked at ";

/// A node survives a violated invariant, but it is as much a bug as a panic.
const VIOLATION: &str = "an invariant is violated";

thread_local! {
    static IS_SETTING_UP: Cell<bool> = const { Cell::new(false) };
}

/// Fails the test at a time limit that a missing or wrong record or response cannot explain.
#[track_caller]
pub fn time_limit(message: impl Display) -> ! {
    panic!("{TIME_LIMIT}{message}")
}

/// Fails the test because something other than Barnabas could not be prepared.
#[track_caller]
pub fn set_up_failed(message: impl Display) -> ! {
    panic!("{SET_UP}{message}")
}

/// Runs steps that only prepare a test. A wait of this thread that runs out in them is a
/// [`time_limit`]. All other failures stay final.
pub fn set_up<T>(steps: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_SETTING_UP.set(self.0);
        }
    }
    let _restore = Restore(IS_SETTING_UP.replace(true));
    steps()
}

/// Like [`set_up`], for steps that are the subject of some tests.
pub(crate) fn set_up_unless<T>(is_subject: bool, steps: impl FnOnce() -> T) -> T {
    if is_subject { steps() } else { set_up(steps) }
}

/// Fails the test because a wait has run out, which is final except in [`set_up`].
#[track_caller]
pub fn wait_ran_out(message: impl Display) -> ! {
    if IS_SETTING_UP.get() {
        time_limit(message);
    }
    panic!("{message}")
}

/// Copies the panics in the output of another program to that of the test, for the runner.
pub fn report_panics(output: &str) {
    output
        .lines()
        .filter(|line| is_bug(line))
        .for_each(report_panic);
}

/// Whether a line in the output of another program shows a panic or a violated invariant.
pub(crate) fn is_bug(line: &str) -> bool {
    line.contains(PANIC) || line.contains(VIOLATION)
}

/// Treats the crash of a node like its panic. A failed allocation or a stack overflow prints none.
pub(crate) fn report_crash(exit: ExitStatus) {
    if is_crash(exit) {
        report_panic(&format!("a node has ended with {exit}"));
    }
}

pub(crate) fn is_crash(exit: ExitStatus) -> bool {
    matches!(
        exit.signal(),
        Some(SIGABRT | SIGBUS | SIGFPE | SIGILL | SIGSEGV)
    )
}

fn report_panic(line: &str) {
    let _ = std::io::stderr().write_all(format!("{PROGRAM_PANIC}{line}\n").as_bytes());
}

/// Whether the output of a test has a line of [`report_panics`].
pub fn has_program_panicked(output: &str) -> bool {
    output.contains(PROGRAM_PANIC)
}

/// Whether each panic in the output of a failed test is a time limit or a failed set-up.
pub fn may_run_again(output: &str) -> bool {
    // A thread that joins a failed one panics with one of these messages.
    let is_consequence = |it: &str| it == "a scoped thread panicked" || it.ends_with("Any { .. }");
    let is_marked = |it: &str| it.starts_with(TIME_LIMIT) || it.starts_with(SET_UP);
    let panics = output.split(PANIC).skip(1);
    let messages = panics.map(|report| report.lines().nth(1).unwrap_or_default());
    let causes: Vec<_> = messages.filter(|it| !is_consequence(it)).collect();
    !has_program_panicked(output) && !causes.is_empty() && causes.into_iter().all(is_marked)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report_of(failing: fn()) -> String {
        let payload = std::panic::catch_unwind(failing).unwrap_err();
        report(payload.downcast_ref::<String>().unwrap())
    }

    fn report(message: &str) -> String {
        format!("\nthread 'a' (7) panicked at a.rs:1:1:\n{message}\n")
    }

    #[test]
    fn only_marked_failures_may_run_again() {
        assert!(may_run_again(&report_of(|| time_limit("slow"))));
        assert!(may_run_again(&report_of(|| set_up_failed("no image"))));
        assert!(!may_run_again(&report("record 7 is lost")));
        assert!(!may_run_again("the test ended with signal 9"));
    }

    #[test]
    fn a_wait_that_runs_out_is_final_except_in_a_set_up() {
        assert!(may_run_again(&report_of(|| set_up(|| wait_ran_out("a")))));
        assert!(!may_run_again(&report_of(|| wait_ran_out("a"))));
        assert!(!may_run_again(&report_of(|| set_up(|| assert_eq!(1, 2)))));
    }

    #[test]
    fn any_other_panic_beside_a_time_limit_is_final() {
        let slow = report_of(|| time_limit("slow"));
        let node = "ERROR thread 'main' panicked at b.rs:1:1: a bug\n";
        let reported = format!("{PROGRAM_PANIC}{node}a scoped thread panicked\n");
        for other in [&report("record 7 is lost"), node, &reported] {
            assert!(!may_run_again(&format!("{slow}{other}")), "{other}");
            assert!(!may_run_again(&format!("{other}{slow}")), "{other}");
        }
    }

    #[test]
    fn an_abort_is_a_crash_but_a_kill_or_a_refused_start_is_not() {
        let statuses = [SIGABRT, SIGSEGV, nix::libc::SIGKILL, SIGABRT << 8];
        let crashes = statuses.map(ExitStatus::from_raw).map(is_crash);
        assert_eq!(crashes, [true, true, false, false]);
    }

    #[test]
    fn the_panic_of_a_joining_thread_has_the_kind_of_its_cause() {
        let joined = report("a scoped thread panicked");
        assert!(may_run_again(&(report_of(|| time_limit("a")) + &joined)));
        assert!(!may_run_again(&joined));
    }
}
