//! The files of `scripts/package`, and the life of the Debian package in a minimal Debian.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::broker::binary;
use protocol_tests::installation::tools_dir;
use protocol_tests::log_dirs::utf8;
use protocol_tests::page::Page;
use protocol_tests::process::{Output, RunningProgram, run};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::{skip, skip_unless_barnabas};
use tempfile::TempDir;

use super::packaging_directory::ADD_BUILD_ID;
use crate::installation::source;

/// Returns the paths of the Debian package and of the tarball.
fn build_packages(directory: &Path, revision: &str) -> [PathBuf; 2] {
    let mut script = Command::new(source("scripts/package"));
    script
        .arg("--binary")
        .arg(binary())
        .args(["--only", "deb,tarball"]);
    script.args(["--output", utf8(directory), "--revision", revision]);
    let printed = run("scripts/package", &mut script, b"", LIMIT).expect_success();
    let paths: Vec<_> = printed.text().lines().map(PathBuf::from).collect();
    paths.try_into().unwrap()
}

/// A copy of the Debian root of the test tools, with mounts and a loopback network of its own.
struct Debian {
    /// The process that keeps the namespaces.
    namespaces: RunningProgram,
    root: TempDir,
}

/// Takes the place of systemd, and records what it is asked to do.
const SYSTEMCTL: &str = r#"#!/bin/sh
echo "$*" >>/run/systemctl.log
case $* in *is-enabled*) echo enabled ;; esac
"#;

impl Debian {
    fn new() -> Option<Self> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--net", "true"]);
        if !run("unshare", &mut unshare, b"", LIMIT).status.success() {
            skip("a Debian root needs the user root, and namespaces");
            return None;
        }
        if !tools_dir().join("debian.done").exists() {
            skip("scripts/install-test-tools could not create a Debian root");
            return None;
        }
        let root = tempfile::tempdir().unwrap();
        let script = r#"cp -a "$1/." . && ip link set lo up && mount -t proc proc proc
            for device in dev/null dev/random dev/urandom; do touch $device && mount --bind /$device $device; done
            mkdir -p run/systemd/system
            printf %s "$2" >usr/bin/systemctl && chmod +x usr/bin/systemctl
            echo '127.0.0.1 localhost' >etc/hosts
            echo prepared && read -r end"#;
        let mut unshare = Command::new("unshare");
        unshare.args(["--mount", "--net", "sh", "-ec", script, "sh"]);
        unshare.arg(tools_dir().join("debian")).arg(SYSTEMCTL);
        let namespaces = RunningProgram::start("unshare", unshare.current_dir(root.path()));
        namespaces.wait_for_line(0, |line| line == "prepared", LIMIT);
        Some(Self { namespaces, root })
    }

    /// A command with the files of this machine and the network of the root.
    fn in_network(&self, words: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        let target = format!("--target={}", self.namespaces.pid());
        command.args([&target, "--mount", "--net"]).args(words);
        command
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command
    }

    #[track_caller]
    fn shell(&self, commands: &str) -> String {
        let words = ["chroot", utf8(self.root.path()), "sh", "-ec", commands];
        let output = run(commands, &mut self.in_network(&words), b"", LIMIT);
        output.expect_success().text()
    }

    /// Runs dpkg or apt, and returns the commands that systemd got, other than questions.
    #[track_caller]
    fn change_packages(&self, commands: &str) -> Vec<String> {
        self.shell(&format!(": >/run/systemctl.log; {commands}"));
        let log = self.shell("grep -v -e is-enabled -e is-active /run/systemctl.log || true");
        let verbs = log.lines().map(|line| {
            let words = line.split(' ').filter(|word| !word.starts_with("--"));
            words.collect::<Vec<_>>().join(" ")
        });
        verbs.collect()
    }

    #[track_caller]
    fn install(&self, package: &Path) -> Vec<String> {
        fs::copy(package, self.root.path().join("tmp/new.deb")).unwrap();
        self.change_packages("dpkg --install /tmp/new.deb")
    }

    fn start(&self, name: &str, commands: &str) -> RunningProgram {
        let words = ["chroot", utf8(self.root.path()), "sh", "-efc", commands];
        RunningProgram::start(name, &mut self.in_network(&words))
    }

    /// Starts the command of an installed unit as its user.
    #[track_caller]
    fn start_unit(&self, name: &str) -> RunningProgram {
        let unit = self.shell(&format!("cat /lib/systemd/system/{name}.service"));
        let value = |key| unit.lines().find_map(|it| it.strip_prefix(key));
        // A file after a dash is optional, and the package does not have it.
        let variables = value("EnvironmentFile=").filter(|it| !it.starts_with('-'));
        let commands = format!(
            ". {}; umask {}; cd {}; \
             exec setpriv --reuid {} --regid {} --init-groups --no-new-privs {}",
            variables.unwrap_or("/dev/null"),
            value("UMask=").unwrap_or("0022"),
            value("WorkingDirectory=").unwrap_or("/"),
            value("User=").unwrap(),
            value("Group=").unwrap(),
            value("ExecStart=").unwrap(),
        );
        self.start(name, &commands)
    }

    /// Starts the unit of the node, and waits until the node is ready.
    #[track_caller]
    fn start_service(&self) -> RunningProgram {
        let node = self.start_unit("barnabas");
        node.wait_for_line(0, |line| line.contains("Kafka Server started"), LIMIT);
        self.shell("barnabas health --config /etc/barnabas/server.properties --wait 60");
        node
    }

    #[track_caller]
    fn kcat(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut kcat = self.in_network(&["kcat", "-b", "127.0.0.1:9092", "-t", "greetings"]);
        run("kcat", kcat.args(arguments), input, LIMIT).expect_success()
    }
}

#[track_caller]
fn stop(node: &RunningProgram) {
    node.signal(Signal::SIGTERM);
    assert!(node.wait_for_exit(LIMIT).success(), "{}", node.output());
}

/// Copies the topic of the running node to a second one, with the file that the manual shows.
fn mirror_greetings(debian: &Debian) {
    let target = debian.start(
        "the target",
        "printf '%s\\n' listeners=PLAINTEXT://127.0.0.1:9192 log.dirs=/tmp/new >/tmp/new.properties
         exec barnabas start --config /tmp/new.properties",
    );
    target.wait_for_line(0, |line| line.contains("Kafka Server started"), LIMIT);
    let blocks = Page::read("start/install.md").blocks_in("ini");
    let variables = blocks.iter().find(|it| it.contains("TOPICS=")).unwrap();
    let variables = variables
        .replace("old:9092", "127.0.0.1:9092")
        .replace("new:9092", "127.0.0.1:9192")
        .replace("orders", "greetings");
    debian.shell(&format!(
        "cd /etc/barnabas; touch old.properties new.properties; cat >>mirror.env <<'E'\n{variables}E"
    ));
    let mirror = debian.start_unit("barnabas-mirror");
    wait_until("the copy has the record", || {
        assert_eq!(mirror.exit(), None, "{}", mirror.output());
        let mut kcat = debian.in_network(&["kcat", "-b", "127.0.0.1:9192", "-Cet", "greetings"]);
        run("kcat", &mut kcat, b"", LIMIT).text() == "hello\n"
    });
    stop(&mirror);
    debian.shell("rm /etc/barnabas/old.properties /etc/barnabas/new.properties");
}

#[test]
fn data_and_options_outlast_an_upgrade_and_a_removal() {
    skip_unless_barnabas!();
    let Some(debian) = Debian::new() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let [older, newer] = ["1", "2"].map(|it| build_packages(directory.path(), it)[0].clone());
    let read = || debian.kcat(&["-C", "-e", "-p", "0"], b"").text();

    assert_eq!(debian.install(&older), ["daemon-reload"]);
    let formatted_or_enabled =
        "find /var/lib/barnabas/ /etc/systemd -path '*barnabas?*' -mindepth 1";
    assert_eq!(debian.shell(formatted_or_enabled), "");
    let modes = debian.shell("stat -c '%a %U:%G' /etc/barnabas /var/lib/barnabas");
    assert_eq!(modes, "750 root:barnabas\n750 barnabas:barnabas\n");

    let node = debian.start_service();
    let sockets = run("ss", &mut debian.in_network(&["ss", "-Hltn"]), b"", LIMIT).text();
    let addresses = sockets
        .lines()
        .map(|it| it.split_whitespace().nth(3).unwrap());
    let mut addresses: Vec<_> = addresses.filter(|it| !it.starts_with("[::1]")).collect();
    addresses.sort_unstable();
    assert_eq!(addresses, ["127.0.0.1:9092", "127.0.0.1:9404"]);
    debian.kcat(&["-P"], b"hello\n");
    mirror_greetings(&debian);
    debian.shell(
        "bash -c '. /usr/share/bash-completion/completions/barnabas && complete -p barnabas'",
    );
    let edit = "echo num.partitions=7 >>/etc/barnabas/server.properties";
    let show = "cat /etc/barnabas/server.properties /etc/barnabas/mirror.env";
    let options = debian.shell(&format!("{edit}; {show}"));
    let enabled = "/etc/systemd/system/multi-user.target.wants";
    debian.shell(&format!(
        "mkdir -p {enabled}; ln -s /lib/systemd/system/barnabas*.service {enabled}"
    ));

    assert_eq!(debian.install(&newer), ["daemon-reload"]);
    assert!(debian.shell("dpkg-query -W barnabas").ends_with("-2\n"));
    debian.kcat(&["-P"], b"again\n");
    stop(&node);
    let node = debian.start_service();
    assert_eq!(read(), "hello\nagain\n");
    stop(&node);

    let removal = debian.change_packages("dpkg --remove barnabas");
    assert_eq!(
        removal,
        [
            "stop barnabas-mirror.service barnabas.service",
            "daemon-reload"
        ]
    );
    debian.shell("test ! -e /usr/bin/barnabas");
    assert_eq!(debian.shell(show), options);
    debian.change_packages("dpkg --purge barnabas");
    assert_eq!(debian.shell("find /etc -name 'barnabas*'"), "");

    debian.install(&newer);
    let _node = debian.start_service();
    assert_eq!(read(), "hello\nagain\n");
}

mod release {
    use super::*;

    #[test]
    fn the_tarball_has_the_binary_and_the_files_of_the_service() {
        skip_unless_barnabas!();
        let directory = tempfile::tempdir().unwrap();
        let [_, tarball] = build_packages(directory.path(), "1");
        let mut tar = Command::new("tar");
        tar.args(["-C", utf8(directory.path()), "-xf", utf8(&tarball)]);
        run("tar", &mut tar, b"", LIMIT).expect_success();
        let unpacked = Path::new(utf8(&tarball).strip_suffix(".tar.gz").unwrap());
        let version = |it| run("barnabas", Command::new(it).arg("-V"), b"", LIMIT).text();
        assert_eq!(version(unpacked.join("barnabas")), version(binary()));
        for file in [
            "barnabas.service",
            "barnabas-mirror.service",
            "mirror.env",
            "server.properties",
            "docs/start/install.md",
            "completions/barnabas.fish",
        ] {
            assert!(unpacked.join(file).is_file(), "{file}");
        }
    }
}

/// The shipped binary has its symbols beside it. Any other is first split in the same way.
#[test]
fn the_packaged_symbols_name_the_functions_of_the_stripped_binary() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let commands = r#"
        [ -f "$BINARY.debug" ] || BINARY=$("$SCRIPTS/split-symbols" "$BINARY" split)
        "$SCRIPTS/package" --binary "$BINARY" --output . --only symbols >&2
        gunzip -c barnabas-*.debug.gz >barnabas.debug
        readelf --section-headers --wide "$BINARY"
        entry=$(readelf --file-header "$BINARY" | sed -n 's/^ *Entry point address: *//p')
        addr2line --functions --exe barnabas.debug "$entry""#;
    let commands = format!("{ADD_BUILD_ID}{commands}");
    let mut shell = Command::new("sh");
    shell.args(["-ec", &commands]).current_dir(&directory);
    shell.env("BINARY", binary().canonicalize().unwrap());
    shell.env("SCRIPTS", source("scripts")).env("LC_ALL", "C");
    let text = run("symbols", &mut shell, b"", LIMIT)
        .expect_success()
        .text();
    assert!(!text.contains(".symtab"), "{text}");
    assert!(text.contains(".gnu_debuglink"), "{text}");
    assert!(text.lines().any(|line| line == "_start"), "{text}");
}
