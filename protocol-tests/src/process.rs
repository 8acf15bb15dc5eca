//! Runs other programs, reads their output line by line, and kills them when dropped.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::failure::{is_bug, is_crash, report_crash, report_panics, wait_ran_out};
use crate::log_dirs::paths_in;
use crate::pauses::{PAUSES, Signals};
use crate::permission::require_program;
use crate::wait::wait_until;

/// The time limit of a client or a tool that runs to its end.
pub const TOOL_LIMIT: Duration = Duration::from_secs(240);

/// A program that runs beside the test and is killed when dropped. Tests can wait for its output.
pub struct RunningProgram {
    name: String,
    pid: Pid,
    signals: Signals,
    started: Instant,
    stdin: Option<ChildStdin>,
    is_node: bool,
    state: Arc<SharedState>,
}

#[derive(Default)]
struct SharedState {
    state: Mutex<ProgramState>,
    changed: Condvar,
}

#[derive(Default)]
struct ProgramState {
    /// Lines of standard output and standard error, in the order in which they were read.
    lines: Vec<String>,
    open_streams: usize,
    exit: Option<ExitStatus>,
}

impl SharedState {
    fn lock(&self) -> MutexGuard<'_, ProgramState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut ProgramState)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    fn wait<T>(
        &self,
        limit: Duration,
        mut find: impl FnMut(&ProgramState) -> Option<T>,
    ) -> Option<T> {
        let end = Instant::now() + limit;
        let mut state = self.lock();
        loop {
            if let Some(found) = find(&state) {
                return Some(found);
            }
            let left = end.checked_duration_since(Instant::now())?;
            let result = self.changed.wait_timeout(state, left);
            state = result.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// Starts a program with pipes for its input and output.
#[track_caller]
fn spawn(name: &str, command: &mut Command) -> (Child, Pid) {
    require_program(command.get_program().as_ref());
    let child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{name} does not start ({command:?}): {error}"));
    let pid = i32::try_from(child.id()).expect("a pid is positive");
    (child, Pid::from_raw(pid))
}

impl RunningProgram {
    pub fn start(name: &str, command: &mut Command) -> Self {
        Self::start_with(name, command, false)
    }

    /// Starts a node, whose crash fails the test even if the test no longer needs the node.
    pub(crate) fn start_node(name: &str, command: &mut Command) -> Self {
        Self::start_with(name, command, true)
    }

    fn start_with(name: &str, command: &mut Command, is_node: bool) -> Self {
        let started = Instant::now();
        let (mut child, pid) = spawn(name, command);
        let printed = Arc::new(SharedState::default());
        printed.update(|state| state.open_streams = 2);
        collect_lines(child.stdout.take().expect("it is piped"), &printed);
        collect_lines(child.stderr.take().expect("it is piped"), &printed);
        let stdin = child.stdin.take();
        let signals = Signals::new(pid);
        if std::env::var_os(PAUSES).is_some() {
            signals.start_pauses();
        }
        let watcher = Arc::clone(&printed);
        let watched = signals.clone();
        thread::spawn(move || {
            let exit = child.wait().expect("a child can be waited for");
            watched.mark_ended();
            if is_node {
                report_crash(exit);
            }
            watcher.update(|state| state.exit = Some(exit));
        });
        Self {
            name: name.to_owned(),
            pid,
            signals,
            started,
            stdin,
            is_node,
            state: printed,
        }
    }

    pub fn pid(&self) -> i32 {
        self.pid.as_raw()
    }

    pub fn started_at(&self) -> Instant {
        self.started
    }

    pub fn exit(&self) -> Option<ExitStatus> {
        self.state.lock().exit
    }

    pub fn lines(&self) -> Vec<String> {
        self.state.lock().lines.clone()
    }

    /// The lines from number `from` on.
    pub fn lines_from(&self, from: usize) -> Vec<String> {
        self.state.lock().lines[from..].to_vec()
    }

    pub fn line_count(&self) -> usize {
        self.state.lock().lines.len()
    }

    /// Returns the first line from number `from` on for which `is_wanted` returns true.
    #[track_caller]
    pub fn wait_for_line(
        &self,
        from: usize,
        mut is_wanted: impl FnMut(&str) -> bool,
        limit: Duration,
    ) -> String {
        let mut next = from;
        let found = self.state.wait(limit, |state| {
            for line in state.lines.iter().skip(next) {
                next += 1;
                if is_wanted(line) {
                    return Some(Some(line.clone()));
                }
            }
            (state.exit.is_some() && state.open_streams == 0).then_some(None)
        });
        match found {
            Some(Some(line)) => line,
            Some(None) => panic!(
                "{} ended ({:?}) without writing the expected line; its output:\n{}",
                self.name,
                self.exit(),
                self.last_output()
            ),
            None => wait_ran_out(format!(
                "{} did not write the expected line within {limit:?}; its output:\n{}",
                self.name,
                self.last_output()
            )),
        }
    }

    #[track_caller]
    pub fn wait_for_exit(&self, limit: Duration) -> ExitStatus {
        let exit = self.state.wait(limit, |state| {
            state.exit.filter(|_| state.open_streams == 0)
        });
        exit.unwrap_or_else(|| {
            let name = &self.name;
            let output = self.last_output();
            wait_ran_out(format!(
                "{name} did not end within {limit:?}; its output:\n{output}"
            ))
        })
    }

    pub fn signal(&self, signal: Signal) {
        self.signals.send(signal);
    }

    /// Suspends the program until it gets SIGCONT.
    pub fn freeze(&self) {
        self.signal(Signal::SIGSTOP);
        // Threads continue until one of them has received the signal, and a SIGCONT that comes
        // before that cancels it.
        let threads = format!("/proc/{}/task", self.pid());
        wait_until("all threads are suspended", || {
            let states = paths_in(threads.as_ref()).into_iter();
            let mut states = states.filter_map(|it| fs::read_to_string(it.join("stat")).ok());
            states.all(|state| state.contains(") T "))
        });
    }

    pub fn close_input(&mut self) {
        self.stdin = None;
    }

    /// Writes a line to the standard input of the program.
    pub fn write_line(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("its standard input is open");
        // One write: a program may end at the text, and a later line end would then fail.
        stdin
            .write_all(format!("{line}\n").as_bytes())
            .and_then(|()| stdin.flush())
            .unwrap_or_else(|error| {
                panic!("{} does not read its standard input: {error}", self.name);
            });
    }

    /// All output that has been read so far. The latest lines of a running program may be missing.
    pub fn output(&self) -> String {
        self.state.lock().lines.join("\n")
    }

    /// The end of the output, for the message of a failure.
    pub fn last_output(&self) -> String {
        last_lines(&self.state.lock().lines)
    }

    /// Fails a test that has not noticed a panic or a crash. Under `cargo test`, no runner would
    /// find the report of it in the output.
    fn assert_no_bug(&self) {
        let name = &self.name;
        let state = self.state.lock();
        if let Some(line) = state.lines.iter().find(|line| is_bug(line)) {
            panic!("{name} has a bug: {line}");
        }
        if let Some(exit) = state.exit.filter(|exit| self.is_node && is_crash(*exit)) {
            panic!("{name} has crashed with {exit}");
        }
    }
}

pub(crate) fn last_lines(lines: &[String]) -> String {
    lines[lines.len().saturating_sub(60)..].join("\n")
}

impl Drop for RunningProgram {
    fn drop(&mut self) {
        self.signal(Signal::SIGKILL);
        let _ = self.state.wait(Duration::from_secs(10), |state| state.exit);
        // The last lines may have a panic. A child of the program may keep the streams open.
        let limit = Duration::from_secs(if thread::panicking() { 10 } else { 1 });
        let _ = self
            .state
            .wait(limit, |state| (state.open_streams == 0).then_some(()));
        if !thread::panicking() {
            self.assert_no_bug();
        }
    }
}

fn collect_lines(stream: impl Read + Send + 'static, output: &Arc<SharedState>) {
    let printed = Arc::clone(output);
    thread::spawn(move || {
        let mut stream = BufReader::new(stream);
        let mut line = Vec::new();
        while let Ok(1..) = stream.read_until(b'\n', &mut line) {
            let text = String::from_utf8_lossy(&line);
            let text = text.trim_end_matches(['\n', '\r']).to_owned();
            line.clear();
            report_panics(&text);
            printed.update(|state| state.lines.push(text));
        }
        printed.update(|state| state.open_streams -= 1);
    });
}

pub struct Output {
    pub name: String,
    pub status: ExitStatus,
    pub stdout: Vec<u8>,
    pub stderr: String,
}

impl Output {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// The standard output, followed by the standard error.
    pub fn all_text(&self) -> String {
        self.text() + &self.stderr
    }

    #[track_caller]
    pub fn expect_success(self) -> Self {
        assert!(
            self.status.success(),
            "{} ended with {}\nstandard error: {}\nstandard output: {}",
            self.name,
            self.status,
            self.stderr,
            self.text().chars().take(4000).collect::<String>()
        );
        self
    }
}

/// Runs a program to its end with this standard input. Kills it and fails after `limit`.
#[track_caller]
pub fn run(name: &str, command: &mut Command, input: &[u8], limit: Duration) -> Output {
    let (mut child, pid) = spawn(name, command);
    let mut stdin = child.stdin.take().expect("it is piped");
    let stdout = read_all(child.stdout.take().expect("it is piped"));
    let stderr = read_all(child.stderr.take().expect("it is piped"));
    let status = thread::scope(|scope| {
        scope.spawn(move || {
            // A program may end without reading all input; the caller checks its exit status.
            let _ = stdin.write_all(input);
        });
        wait_or_kill(&mut child, pid, limit)
    });
    let output = Output {
        name: name.to_owned(),
        status: status.0,
        stdout: stdout.join().expect("the reader does not panic"),
        stderr: String::from_utf8_lossy(&stderr.join().expect("the reader does not panic"))
            .into_owned(),
    };
    let text = output.all_text();
    report_panics(&text);
    if !thread::panicking() {
        assert!(!text.lines().any(is_bug), "{name} has a bug:\n{text}");
    }
    if status.1 {
        wait_ran_out(format!(
            "{name} did not end within {limit:?} ({command:?})\nstandard error: {}\nstandard output: {}",
            output.stderr,
            output.text().chars().take(4000).collect::<String>()
        ));
    }
    output
}

fn read_all(mut stream: impl Read + Send + 'static) -> thread::JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut all = Vec::new();
        let _ = stream.read_to_end(&mut all);
        all
    })
}

/// Returns the exit status, and whether the process was killed at the time limit.
fn wait_or_kill(child: &mut Child, pid: Pid, limit: Duration) -> (ExitStatus, bool) {
    let done = SharedState::default();
    thread::scope(|scope| {
        let guard = scope.spawn(|| {
            let in_time = done.wait(limit, |state| state.exit).is_some();
            if !in_time {
                let _ = kill(pid, Signal::SIGKILL);
            }
            !in_time
        });
        let exit = child.wait().expect("a child can be waited for");
        done.update(|state| state.exit = Some(exit));
        (exit, guard.join().expect("the guard does not panic"))
    })
}
