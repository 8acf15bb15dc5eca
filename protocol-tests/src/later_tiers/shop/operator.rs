//! Runs the commands of a page that names two clusters.

use std::fs;
use std::process::ExitStatus;

use serde_json::Value;

use super::applications::FIRST_NODES;
use crate::log_dirs::utf8;
use crate::machines::Machines;
use crate::page::{Block, Page};
use crate::process::RunningProgram;
use crate::wait::{LIMIT, poll};

pub(super) struct Operator {
    page: Page,
    /// The words of the page that stand for addresses and files, and their replacements.
    names: Vec<(String, String)>,
}

impl Operator {
    pub(super) fn of_page(name: &str) -> Self {
        Self {
            page: Page::read(name),
            names: Vec::new(),
        }
    }

    pub(super) fn with(mut self, word: &str, replacement: &str) -> Self {
        self.names.push((word.to_owned(), replacement.to_owned()));
        self
    }

    /// Names the brokers and the registry of a site, and its file with the administrator's login.
    pub(super) fn with_site(self, name: &str, site: &Machines) -> Self {
        let ports = if site.is_secured() {
            [9192, 8181]
        } else {
            [9092, 8081]
        };
        let brokers = FIRST_NODES.map(|id| site.client_address(id)).join(",");
        let operator = self
            .with(&format!("{name}:{}", ports[0]), &brokers)
            .with(&format!("{name}:{}", ports[1]), &site.address(1, ports[1]));
        if !site.is_secured() {
            return operator;
        }
        let secrets = site.home().join("secrets");
        let login = format!(
            "{}\nbasic.auth.user.info={}\nschema.registry.ssl.truststore.type=PEM\n\
             schema.registry.ssl.truststore.location={}\n",
            fs::read_to_string(secrets.join("admin.properties")).unwrap(),
            site.administrator(),
            utf8(&secrets.join("ca.pem"))
        );
        // A command that has just started may be reading the file.
        let file = secrets.join("mirror.properties");
        if !file.exists() {
            fs::write(&file, login).unwrap();
        }
        operator.with(&format!("{name}.properties"), utf8(&file))
    }

    fn commands(&self, block: Block) -> impl Iterator<Item = String> {
        let replace = |line: String, (word, actual): &(String, String)| line.replace(word, actual);
        let lines = self.page.commands(block);
        lines.map(move |line| self.names.iter().fold(line.to_owned(), replace))
    }

    /// Starts the only command of a block on the first machine of a site.
    pub(super) fn start(&self, at: &Machines, block: Block) -> RunningProgram {
        let line = self.commands(block).next().unwrap();
        at.start(1, &format!("exec {line}"))
    }

    /// Runs the only command of a block, which may fail.
    pub(super) fn try_run(&self, at: &Machines, block: Block) -> (ExitStatus, String) {
        let command = self.start(at, block);
        let status = command.wait_for_exit(2 * LIMIT);
        println!("{block:?}, {status}:\n{}", command.output());
        (status, command.output())
    }

    /// Runs a block, and returns all its output.
    #[track_caller]
    pub(super) fn run(&self, at: &Machines, block: Block) -> String {
        let output = String::from_iter(self.commands(block).map(|line| at.ask(&line) + "\n"));
        println!("{block:?}:\n{output}");
        output
    }
}

/// Waits until the mirror has reported a short delay for the topics of the applications, and for
/// both groups that read the orders.
#[track_caller]
pub(super) fn wait_until_close_behind(target: &Machines, mirror: &RunningProgram) {
    let mut status = String::new();
    let is_close = poll(LIMIT, || {
        status = target.ask("barnabas mirror status --json");
        let status: Value = serde_json::from_str(&status).expect(&status);
        let topic = |name: &str| close_row(&status["topics"], "topic", name);
        let groups = &topic("orders")?["groups"];
        close_row(groups, "group", "shipping")?;
        close_row(groups, "group", "billing")?;
        ["ledger", "stock", "jobs"]
            .into_iter()
            .try_for_each(|it| topic(it).map(drop))
    });
    assert!(is_close.is_some(), "{status}\n{}", mirror.output());
}

/// The row of the status with this name, if its delay is short.
fn close_row<'a>(rows: &'a Value, field: &str, name: &str) -> Option<&'a Value> {
    let row = rows.as_array()?.iter().find(|it| it[field] == name)?;
    (row["delay_seconds"].as_f64()? < 5.0).then_some(row)
}
