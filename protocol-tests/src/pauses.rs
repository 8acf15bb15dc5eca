//! Stops a process at random moments, as a busy machine does, for `scripts/test --repeat`.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::random::{SeededRandom, clock_nanos};
use crate::wait::pause;

/// The runner sets this variable if the programs that run beside a test are to be paused.
pub const PAUSES: &str = "PROTOCOL_TESTS_PAUSES";

const RUN_MS_MAX: usize = 500;
const SHORT_PAUSE_MS_MAX: usize = 200;
const LONG_PAUSE_MS_MAX: usize = 2000;
const PAUSES_PER_LONG_PAUSE: usize = 20;

/// Sends the signals of a test and those of pauses, so that no pause resumes a frozen process.
#[derive(Clone)]
pub struct Signals {
    pid: Pid,
    state: Arc<Mutex<State>>,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Running,
    /// The test has sent SIGSTOP, and no SIGCONT since.
    Frozen,
    Ended,
}

impl Signals {
    pub fn new(pid: Pid) -> Self {
        let state = Arc::new(Mutex::new(State::Running));
        Self { pid, state }
    }

    pub fn send(&self, signal: Signal) {
        let mut state = self.state.lock().expect("no holder panics");
        match signal {
            _ if *state == State::Ended => return,
            Signal::SIGSTOP => *state = State::Frozen,
            Signal::SIGCONT => *state = State::Running,
            _ => {}
        }
        // The process may end in this moment, which is no error.
        let _ = kill(self.pid, signal);
    }

    /// Ends all signals, because another process may get the pid.
    pub fn mark_ended(&self) {
        *self.state.lock().expect("no holder panics") = State::Ended;
    }

    /// Pauses the process again and again until it has ended.
    pub fn start_pauses(&self) {
        let signals = self.clone();
        let mut random = SeededRandom::from_seed(clock_nanos());
        thread::spawn(move || {
            while signals.send_if_running(Signal::SIGCONT) != State::Ended {
                let longest = match random.number_between(0, PAUSES_PER_LONG_PAUSE) {
                    0 => LONG_PAUSE_MS_MAX,
                    _ => SHORT_PAUSE_MS_MAX,
                };
                let mut up_to = |ms| Duration::from_millis(random.number_between(0, ms) as u64);
                pause(up_to(RUN_MS_MAX));
                signals.send_if_running(Signal::SIGSTOP);
                pause(up_to(longest));
            }
        });
    }

    fn send_if_running(&self, signal: Signal) -> State {
        let state = self.state.lock().expect("no holder panics");
        if *state == State::Running {
            let _ = kill(self.pid, signal);
        }
        *state
    }
}

#[cfg(test)]
#[cfg(feature = "later-tiers")]
mod second {
    use std::process::Command;

    use super::*;
    use crate::process::RunningProgram;
    use crate::wait::wait_until;

    #[test]
    fn pauses_end_but_do_not_resume_a_frozen_process() {
        let cat = RunningProgram::start("cat", &mut Command::new("cat"));
        let stat = format!("/proc/{}/stat", cat.pid());
        let is_stopped = || std::fs::read_to_string(&stat).unwrap().contains(") T ");
        let signals = Signals::new(Pid::from_raw(cat.pid()));
        signals.start_pauses();
        wait_until("a pause begins", is_stopped);
        wait_until("the pause ends", || !is_stopped());

        signals.send(Signal::SIGSTOP);
        wait_until("the process is frozen", is_stopped);
        signals.send_if_running(Signal::SIGCONT);
        assert!(is_stopped());
        signals.mark_ended();
    }
}
