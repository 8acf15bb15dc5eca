//! The version in the binary, and `build.rs` in a crate that does nothing but print its version.

use std::fs;
use std::process::Command;

use protocol_tests::broker::binary;
use protocol_tests::health::HttpServer;
use protocol_tests::process::{Output, run};
use protocol_tests::wait::LIMIT;
use protocol_tests::{Broker, skip_unless_barnabas};
use tempfile::TempDir;

use crate::installation::source;

#[test]
fn the_command_the_log_and_the_metric_have_the_same_version() {
    skip_unless_barnabas!();
    let printed = run("barnabas", Command::new(binary()).arg("-V"), b"", LIMIT).text();
    let words = printed.strip_prefix("barnabas ").unwrap();
    let words = words.strip_suffix(")\n").unwrap();
    let (release, commit) = words.split_once(" (commit ").unwrap();
    let manifest = fs::read_to_string(source("Cargo.toml")).unwrap();
    assert!(manifest.contains(&format!("\nversion = \"{release}\"\n")));

    let mut broker = Broker::prepare(&[]);
    let http = HttpServer::enable(&mut broker);
    broker.restart();
    let line = broker.wait_for_log("starting Barnabas");
    let fields = format!("version=\"{release}\" commit=\"{commit}\"");
    assert!(line.contains(&fields), "{line}");
    let series = format!("barnabas_build_info{{{},", fields.replace(' ', ","));
    assert!(http.get("/metrics").contains(&series), "{series}");
}

/// A directory with the repository `checkout`.
struct Scratch(TempDir);

impl Scratch {
    fn new() -> Self {
        let scratch = Self(tempfile::tempdir().unwrap());
        let checkout = scratch.0.path().join("checkout");
        fs::create_dir_all(checkout.join("src")).unwrap();
        for file in ["build.rs", ".gitattributes", ".gitignore"] {
            fs::copy(source(file), checkout.join(file)).unwrap();
        }
        let manifest = "[package]\nname = 'tiny'\nversion = '1.2.3'\nedition = '2024'\n";
        fs::write(checkout.join("Cargo.toml"), manifest).unwrap();
        let program = r#"fn main() { print!(env!("BARNABAS_COMMIT")); }"#;
        fs::write(checkout.join("src/main.rs"), program).unwrap();
        scratch.shell("cargo generate-lockfile && git init -q && git add .");
        scratch
    }

    /// Runs commands in the checkout, without the settings of the user.
    #[track_caller]
    fn shell(&self, commands: &str) -> Output {
        let commands = format!("cargo() {{ '{}' \"$@\"; }}; {commands}", env!("CARGO"));
        let mut shell = Command::new("sh");
        shell.args(["-ec", &commands]).env_clear();
        let kept = ["PATH", "HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
        shell.envs(std::env::vars().filter(|(name, _)| kept.contains(&name.as_str())));
        shell.env("CARGO_HOME", self.0.path().join("cargo"));
        shell.env("GIT_CONFIG_GLOBAL", "/dev/null");
        shell.current_dir(self.0.path().join("checkout"));
        run(&commands, &mut shell, b"", LIMIT).expect_success()
    }

    /// Commits all changes, and returns the first digits of the commit.
    #[track_caller]
    fn commit(&self) -> String {
        let author = "-c user.name=Ann -c user.email=ann@example.org";
        self.shell(&format!("git {author} commit -qam change --allow-empty"));
        self.shell("git rev-parse HEAD").text()[..12].to_owned()
    }

    /// Returns the commit that the program prints, and whether cargo has compiled it.
    #[track_caller]
    fn run(&self, options: &str) -> (String, bool) {
        let output = self.shell(&format!("cargo run {options}"));
        (output.text(), output.stderr.contains("Compiling"))
    }
}

#[test]
fn the_context_of_the_image_has_the_sources_of_the_binary() {
    let ignored = fs::read_to_string(source("docker/Dockerfile.dockerignore")).unwrap();
    let script = fs::read_to_string(source("build.rs")).unwrap();
    let sources = script.lines().find(|it| it.starts_with("const SOURCES"));
    for path in sources.unwrap().split('"').skip(1).step_by(2) {
        assert!(ignored.contains(&format!("\n!{path}\n")), "{path}");
    }
}

mod release {
    use super::*;

    #[test]
    fn a_release_build_follows_the_checkout_and_a_dev_build_ignores_it() {
        skip_unless_barnabas!();
        let scratch = Scratch::new();
        let first = scratch.commit();
        scratch.shell("git pack-refs --all");
        assert_eq!(scratch.run(""), ("unknown".to_owned(), true));
        assert_eq!(scratch.run("--release"), (first.clone(), true));
        scratch.shell("echo text >README.md && git status");
        assert_eq!(scratch.run("--release"), (first, false));

        let second = scratch.commit();
        assert_eq!(scratch.run(""), ("unknown".to_owned(), false));
        assert_eq!(scratch.run("--release").0, second);
        scratch.shell("echo >>src/main.rs");
        assert_eq!(scratch.run("--release").0, format!("{second}-modified"));
        let third = scratch.commit();
        assert_eq!(scratch.run("--release").0, third);
        scratch.shell(&format!("git checkout -q {second}"));
        assert_eq!(scratch.run("--release").0, second);
    }

    #[test]
    fn builds_outside_the_checkout_name_their_commit_if_it_is_known() {
        skip_unless_barnabas!();
        let scratch = Scratch::new();
        let commit = scratch.commit();
        let printed = |commands: &str| scratch.shell(commands).text();
        let installed =
            "cd .. && cargo install --git \"file://$PWD/checkout\" tiny && cargo/bin/tiny";
        assert_eq!(printed(installed), commit);
        let archived = "git archive --prefix=archive/ HEAD | tar -C .. -x && cd ../archive";
        assert_eq!(
            printed(&format!("{archived} && cargo run --release")),
            commit
        );

        // The copy lies in a repository that does not contain it.
        scratch.shell("mkdir target target/copy && cp -r Cargo.* build.rs src target/copy");
        assert_eq!(printed("cd target/copy && cargo run --release"), "unknown");
        let given = "cd target/copy && export BARNABAS_COMMIT=abc && cargo run --release";
        assert_eq!(printed(given), "abc");
    }
}
