//! Measures other load on the machine, and sets the priorities of processes.

use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, io};

use nix::unistd::gettid;
use protocol_tests::load::invalid;
use protocol_tests::measure::cpu_time;

/// The time of all processors since boot, in clock ticks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessorTicks {
    total: u64,
    busy: u64,
    steal: u64,
}

impl ProcessorTicks {
    pub fn now() -> io::Result<Self> {
        Ok(Self::read(&fs::read_to_string("/proc/stat")?))
    }

    fn read(stat: &str) -> Self {
        let line = stat.lines().next().unwrap_or_default();
        let ticks: Vec<u64> = line
            .split_whitespace()
            .skip(1)
            .map_while(|word| word.parse().ok())
            .collect();
        let at = |place: usize| ticks.get(place).copied().unwrap_or(0);
        // user nice system idle iowait irq softirq steal; user includes the time of guests.
        let busy = at(0) + at(1) + at(2) + at(5) + at(6);
        Self {
            total: busy + at(3) + at(4) + at(7),
            busy,
            steal: at(7),
        }
    }
}

/// The share of the machine that other work used during a sample.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MachineNoise {
    /// The fraction of time that the hypervisor took (steal).
    pub steal: f64,
    /// The fraction of time spent in other processes and in kernel threads.
    pub others: f64,
    pub load: f64,
}

/// Measures the noise on the machine while a sample is taken.
pub struct NoiseMeter {
    began: Instant,
    ticks: ProcessorTicks,
    own: Duration,
}

impl NoiseMeter {
    pub fn start() -> io::Result<Self> {
        Ok(Self {
            began: Instant::now(),
            ticks: ProcessorTicks::now()?,
            own: cpu_time(0)?,
        })
    }

    pub fn finish(self, contestant_cpu: Duration) -> io::Result<MachineNoise> {
        let ticks = ProcessorTicks::now()?;
        let own = cpu_time(0)?.saturating_sub(self.own) + contestant_cpu;
        let cores = std::thread::available_parallelism()?.get();
        let span = self.began.elapsed().as_secs_f64() * cores as f64;
        let total = (ticks.total - self.ticks.total).max(1) as f64;
        let busy = (ticks.busy - self.ticks.busy) as f64 / total;
        Ok(MachineNoise {
            steal: (ticks.steal - self.ticks.steal) as f64 / total,
            others: (busy - own.as_secs_f64() / span).max(0.0),
            load: load_average()?,
        })
    }
}

fn load_average() -> io::Result<f64> {
    let text = fs::read_to_string("/proc/loadavg")?;
    let first = text.split_whitespace().next().unwrap_or_default();
    first.parse().map_err(invalid)
}

pub fn congestion_control() -> String {
    let text = fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control");
    text.unwrap_or_default().trim().to_owned()
}

/// A real-time priority for a process and the current thread until this value is dropped.
pub struct RealTimePriority {
    pid: i32,
    /// Whether the operating system granted the priority.
    pub granted: bool,
}

impl RealTimePriority {
    pub fn for_process(pid: i32) -> Self {
        let granted = schedule_process(pid, "--rr", "5") && schedule_this_thread("--rr", "5");
        Self { pid, granted }
    }
}

impl Drop for RealTimePriority {
    fn drop(&mut self) {
        use_normal_priority();
        schedule_process(self.pid, "--other", "0");
    }
}

/// Takes a real-time priority from the current thread.
pub fn use_normal_priority() {
    schedule_this_thread("--other", "0");
}

fn schedule_process(pid: i32, policy: &str, priority: &str) -> bool {
    chrt(&[policy, "--all-tasks", "--pid", priority, &pid.to_string()])
}

/// Sets the scheduling policy of this thread, which new threads inherit.
fn schedule_this_thread(policy: &str, priority: &str) -> bool {
    chrt(&[policy, "--pid", priority, &gettid().to_string()])
}

fn chrt(arguments: &[&str]) -> bool {
    let output = Command::new("chrt").args(arguments).output();
    output.is_ok_and(|output| output.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_ticks_are_parsed() {
        let ticks = ProcessorTicks::read("cpu  10 1 5 100 7 2 3 4 0 0\ncpu0 1 1 1\n");
        let expected = ProcessorTicks {
            total: 132,
            busy: 21,
            steal: 4,
        };
        assert_eq!(ticks, expected);
    }
}
