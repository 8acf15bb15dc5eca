//! Warms a Java virtual machine up until its compiler has settled, and measures how far it has.

use std::io;
use std::time::{Duration, Instant};

use protocol_tests::measure::{compiler_cpu_time, cpu_time};

/// The compiler has settled when its threads take less than this percentage of the CPU time.
pub const SETTLED_PERCENT: f64 = 5.0;

/// The key under which a sample stores the percentage that the compiler took.
pub const COMPILER_PERCENT: &str = "compiler_percent";

/// Runs `work`, and returns which percentage of the CPU time of the processes their compilers took.
pub fn measure_compiler_share<T>(
    pids: &[i32],
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(f64, T)> {
    let sum = |time: fn(i32) -> io::Result<Duration>| {
        let times = pids.iter().map(|pid| time(*pid));
        times.sum::<io::Result<Duration>>()
    };
    let before = (sum(compiler_cpu_time)?, sum(cpu_time)?);
    let result = work()?;
    let compiler = sum(compiler_cpu_time)?.saturating_sub(before.0);
    let all = (sum(cpu_time)? - before.1).max(Duration::from_nanos(1));
    Ok((100.0 * compiler.div_duration_f64(all), result))
}

/// Repeats `work` until the compilers have settled or `limit` has passed. A process without a
/// compiler runs it once.
pub fn repeat_until_settled(
    pids: &[i32],
    limit: Duration,
    mut work: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let began = Instant::now();
    loop {
        let (percent, ()) = measure_compiler_share(pids, &mut work)?;
        let elapsed = began.elapsed();
        if percent < SETTLED_PERCENT || elapsed > limit {
            eprintln!("warmed up for {elapsed:.1?}; the compiler took {percent:.1} % at the end");
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use nix::sys::signal::Signal;

    use super::*;
    use protocol_tests::process::RunningProgram;
    use protocol_tests::wait::{LIMIT, wait_until};

    /// A shell that names its only thread, and then uses the CPU.
    fn busy_process(thread_name: &str) -> RunningProgram {
        let script =
            format!("printf '{thread_name}' >/proc/$$/comm; echo named; while :; do :; done");
        let program = RunningProgram::start("sh", Command::new("sh").args(["-c", &script]));
        program.wait_for_line(0, |line| line == "named", LIMIT);
        program
    }

    fn wait_for_cpu_time(pid: i32) -> io::Result<()> {
        let end = cpu_time(pid)? + Duration::from_millis(50);
        wait_until("the process runs", || cpu_time(pid).unwrap() > end);
        Ok(())
    }

    #[test]
    fn the_warm_up_goes_on_while_a_compiler_is_busy() {
        let programs = ["C2 CompilerThread0", "network"].map(busy_process);
        let pids = [programs[0].pid(), programs[1].pid()];
        let mut passes = 0;
        let work = || {
            passes += 1;
            if passes == 2 {
                programs[0].signal(Signal::SIGSTOP);
            }
            wait_for_cpu_time(pids[usize::from(passes >= 2)])
        };
        repeat_until_settled(&pids, LIMIT, work).unwrap();
        assert!(passes >= 2, "{passes}");
    }

    #[test]
    fn the_warm_up_ends_at_its_limit() {
        let compiler = busy_process("C1 CompilerThread0");
        let mut passes = 0;
        let work = || {
            passes += 1;
            wait_for_cpu_time(compiler.pid())
        };
        repeat_until_settled(&[compiler.pid()], Duration::ZERO, work).unwrap();
        assert_eq!(passes, 1);
    }
}
