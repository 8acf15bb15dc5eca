//! Runs the programs in `python/shop` and `java/ShopBilling.java`, and collects their output.

use nix::sys::signal::Signal;

use super::checker;
use super::journal::{APPLICATIONS, Journal};
use super::{OPEN_REGISTRY_PORT, REGISTRY};
use crate::log_dirs::utf8;
use crate::machines::Machines;
use crate::process::{RunningProgram, TOOL_LIMIT};
use crate::tools::{start_java_source_at, start_python_script_at};
use crate::wait::{LIMIT, poll};

/// Each start of the applications numbers its records from the next multiple of this.
const NUMBERS_OF_A_START: u64 = 1_000_000;

/// The nodes that the applications have in their configuration.
pub(super) const FIRST_NODES: [i32; 3] = [1, 2, 3];

/// How the applications reach a cluster. The lists are separated by commas.
pub struct Addresses {
    pub brokers: String,
    pub registries: String,
    /// The file of the trusted certificates; empty for an unsecured cluster.
    pub authority: String,
}

pub(super) struct Applications {
    /// Each program with the number of its lines that the journal has.
    programs: [(RunningProgram, usize); 2],
    starts: u64,
    journal: Journal,
}

impl Applications {
    pub(super) fn start(machines: &Machines) -> Self {
        Self::start_at(&addresses(machines, &FIRST_NODES))
    }

    pub(super) fn start_at(addresses: &Addresses) -> Self {
        Self {
            programs: start_programs(addresses, 0),
            starts: 1,
            journal: Journal::default(),
        }
    }

    pub(super) fn restart(&mut self, machines: &Machines) {
        self.stop();
        self.resume(machines);
    }

    /// Lets the applications finish their work, and returns the journal.
    pub(super) fn stop(&mut self) -> Journal {
        self.end_with("stop")
    }

    /// Like [`Self::stop`], after `dispatcher` has ended and `worker` has got all its jobs.
    pub(super) fn drain_and_stop(&mut self) -> Journal {
        self.end_with("drain")
    }

    fn end_with(&mut self, line: &str) -> Journal {
        for (program, _) in &mut self.programs {
            program.write_line(line);
        }
        for (program, _) in &self.programs {
            let status = program.wait_for_exit(LIMIT);
            assert!(status.success(), "{status}: {}", program.last_output());
        }
        self.read();
        self.journal.clone()
    }

    /// Kills the applications, and returns their output since their last start.
    pub(super) fn kill(&self) -> Vec<String> {
        let lines = self.programs.iter().flat_map(|(program, _)| {
            program.signal(Signal::SIGKILL);
            program.wait_for_exit(LIMIT);
            program.lines()
        });
        lines.collect()
    }

    pub(super) fn replace_journal(&mut self, journal: Journal) {
        self.journal = journal;
    }

    /// Undoes what the stopped applications have done since this journal, as a restore does.
    pub(super) fn return_to(&mut self, journal: Journal) {
        self.journal.return_to(journal);
    }

    /// Starts the stopped applications with the present settings.
    pub(super) fn resume(&mut self, machines: &Machines) {
        self.programs = start_programs(&addresses(machines, &FIRST_NODES), self.starts);
        self.starts += 1;
        self.wait_for_progress();
    }

    fn read(&mut self) {
        for (program, read_lines) in &mut self.programs {
            for line in program.lines_from(*read_lines) {
                self.journal.add(&line);
                *read_lines += 1;
            }
        }
    }

    /// Waits until each application has written or got another record. The next check reports
    /// those that have not.
    pub(super) fn wait_for_progress(&mut self) {
        self.read();
        let before = self.journal.last_progress.clone();
        let stands_still =
            |journal: &Journal, name: &str| journal.last_progress.get(name) == before.get(name);
        self.wait(|journal| !APPLICATIONS.iter().any(|it| stands_still(journal, it)));
        for name in APPLICATIONS {
            if stands_still(&self.journal, name) {
                self.journal.stopped.insert(name);
            }
        }
    }

    /// Makes `checkout` register no further schema until its next start. Returns the last id.
    pub(super) fn keep_schema(&mut self) -> u64 {
        let [_, (python, _)] = &mut self.programs;
        python.write_line("keep schema");
        self.wait_for_progress();
        self.journal.schemas.last().expect("a schema").0
    }

    /// Gives the readers the time to get what is written now. Returns the journal before and
    /// after that, and begins a new period.
    pub(super) fn catch_up(&mut self) -> (Journal, Journal) {
        self.wait_for_progress();
        let acknowledged = self.journal.clone();
        self.wait(|journal| checker::undelivered(&acknowledged, journal).is_empty());
        (acknowledged, self.end_period())
    }

    /// Returns the journal, and begins a new period.
    pub(super) fn end_period(&mut self) -> Journal {
        let journal = self.journal.clone();
        self.journal.begin_period();
        journal
    }

    /// The checker reports what has not happened within the limit.
    fn wait(&mut self, is_done: impl Fn(&Journal) -> bool) {
        let done = poll(LIMIT, || {
            self.read();
            is_done(&self.journal).then_some(())
        });
        for (program, _) in self.programs.iter().filter(|_| done.is_none()) {
            println!(
                "the last output of applications:\n{}",
                program.last_output()
            );
        }
    }
}

fn start_programs(at: &Addresses, earlier_starts: u64) -> [(RunningProgram, usize); 2] {
    let first = (earlier_starts * NUMBERS_OF_A_START).to_string();
    let arguments = [&at.registries, &at.authority, &first].map(String::as_str);
    let programs = [
        start_java_source_at("ShopBilling.java", &at.brokers, &arguments),
        start_python_script_at("shop/applications.py", &at.brokers, &arguments),
    ];
    programs.map(|program| (program, 0))
}

/// Starts a Python program with the login of the administrator.
pub(super) fn start_as_administrator(script: &str, machines: &Machines) -> RunningProgram {
    let at = addresses(machines, &FIRST_NODES);
    start_python_script_at(
        script,
        &at.brokers,
        &[&at.registries, &at.authority, &machines.administrator()],
    )
}

/// Reads all records, and the registered schemas at every broker.
pub(super) fn audit(machines: &Machines, journal: &Journal) -> String {
    audit_at(
        &addresses(machines, &machines.cluster.running_brokers()),
        journal,
    )
}

pub(super) fn audit_at(at: &Addresses, journal: &Journal) -> String {
    let ids: Vec<_> = journal.schemas.iter().map(|it| it.0.to_string()).collect();
    let arguments = [&at.registries, &at.authority].into_iter().chain(&ids);
    let arguments: Vec<_> = arguments.map(String::as_str).collect();
    let audit = start_python_script_at("shop/audit.py", &at.brokers, &arguments);
    let status = audit.wait_for_exit(TOOL_LIMIT);
    assert!(status.success(), "{status}: {}", audit.last_output());
    audit.output()
}

fn addresses(machines: &Machines, nodes: &[i32]) -> Addresses {
    let authority = machines.home().join("secrets/ca.pem");
    let (scheme, port, authority) = if machines.is_secured() {
        ("https", machines.port_in(REGISTRY), utf8(&authority))
    } else {
        ("http", OPEN_REGISTRY_PORT, "")
    };
    let url = |id: &i32| format!("{scheme}://{}", machines.address(*id, port));
    Addresses {
        brokers: Vec::from_iter(nodes.iter().map(|id| machines.client_address(*id))).join(","),
        registries: Vec::from_iter(nodes.iter().map(url)).join(","),
        authority: authority.to_owned(),
    }
}
