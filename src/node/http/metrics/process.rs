//! The metrics of the program and its process.

use super::exposition::{Exposition, Sample};
use super::table::Metric;
use crate::view::NodeView;
use barnabas_base::version::{RELEASE, commit};
use barnabas_os::{limits, process};

pub(super) fn collect(out: &mut Exposition, node: &NodeView, started_ms: i64) {
    let roles = match (node.roles.broker, node.roles.controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    };
    let version = RELEASE.into();
    let commit = commit().into();
    out.add(
        Metric::BuildInfo,
        &[&version, &commit, &node.id.0.into(), &roles.into()],
        1,
    );
    out.set(Metric::StartTime, started_ms.value() / 1000.0);
    out.set(Metric::OpenFilesMax, limits::open_file_limit());
    let usage = process::usage();
    if let Some(time) = usage.cpu_time {
        out.set(Metric::CpuTime, time);
    }
    for (metric, value) in [
        (Metric::ResidentBytes, usage.resident_bytes),
        (Metric::VirtualBytes, usage.virtual_bytes),
        (Metric::Threads, usage.threads),
        (Metric::OpenFiles, usage.open_files),
        (Metric::DiskReadBytes, usage.disk_read_bytes),
        (Metric::DiskWriteBytes, usage.disk_write_bytes),
    ] {
        if let Some(value) = value {
            out.set(metric, value);
        }
    }
}
