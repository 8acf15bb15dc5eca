//! Containers that belong together, as those of a compose file do.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use protocol_tests::broker::free_port;
use protocol_tests::certificates;
use protocol_tests::containers::{Container, docker, image_under_test};
use protocol_tests::process::{Output, run};
use protocol_tests::wait::poll;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(90);

/// The password of the stores of [`Project::create_secrets`].
pub(super) const PASSWORD: &str = "test1234";

/// What a compose file creates: containers in a network of their own, with two mounted directories.
pub(super) struct Project {
    image: &'static str,
    network: String,
    directory: TempDir,
    volumes: BTreeSet<String>,
    pub(super) containers: Vec<Container>,
    /// The options of kcat for TLS and SASL.
    pub(super) client_options: Vec<String>,
}

impl Project {
    pub(super) fn new() -> Option<Self> {
        let project = Self {
            image: image_under_test()?,
            network: format!("barnabas-test-{}", free_port()),
            directory: tempfile::tempdir().unwrap(),
            volumes: BTreeSet::new(),
            containers: Vec::new(),
            client_options: Vec::new(),
        };
        docker(&["network", "create", &project.network]).expect_success();
        for name in ["secrets", "config"] {
            fs::create_dir(project.path(name)).unwrap();
        }
        Some(project)
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// The name of a volume that ends with the project. Docker creates it at its first mount.
    pub(super) fn volume(&mut self, name: &str) -> String {
        let volume = format!("{}-{name}", self.network);
        self.volumes.insert(volume.clone());
        volume
    }

    /// Creates the stores of the brokers, whose certificate is not valid for the names of containers.
    pub(super) fn create_secrets(&mut self) {
        let secrets = self.path("secrets");
        certificates::create(secrets.as_ref());
        fs::write(self.path("secrets/password"), format!("{PASSWORD}\n")).unwrap();
        for line in [
            "openssl pkcs12 -export -in server.pem -out keystore.jks -passout file:password",
            "keytool -importcert -noprompt -file ca.crt -keystore truststore.jks -storepass:file password",
        ] {
            let (program, arguments) = line.split_once(' ').unwrap();
            let mut command = Command::new(program);
            command.args(arguments.split(' ')).current_dir(&secrets);
            run(program, &mut command, b"", LIMIT).expect_success();
        }
        // The user of the image is not the owner.
        fs::set_permissions(
            self.path("secrets/keystore.jks"),
            Permissions::from_mode(0o644),
        )
        .unwrap();
        self.client_options = vec![
            "-Xsecurity.protocol=ssl".to_owned(),
            format!("-Xssl.ca.location={secrets}/ca.pem"),
            format!("-Xssl.certificate.location={secrets}/client.pem"),
            format!("-Xssl.key.location={secrets}/client.pem"),
        ];
    }

    /// Starts a container. `published` has a port of this machine and one of the container.
    pub(super) fn start(&mut self, name: &str, published: Option<(u16, u16)>, variables: &str) {
        let variables = variables.split_whitespace().map(|it| format!("--env={it}"));
        self.start_with(name, published, variables.collect(), &[]);
    }

    /// Starts a container with further options of `docker run`, and a command unless it is empty.
    pub(super) fn start_with(
        &mut self,
        name: &str,
        published: Option<(u16, u16)>,
        options: Vec<String>,
        command: &[&str],
    ) {
        let mut arguments = vec![
            format!("--network={}", self.network),
            format!("--network-alias={name}"),
            format!("--hostname={name}"),
            // The name of a container that has not started yet must not be looked up elsewhere.
            "--dns=127.0.0.1".to_owned(),
            format!("--volume={}:/etc/kafka/secrets", self.path("secrets")),
            format!("--volume={}:/mnt/shared/config", self.path("config")),
            "--env=CLUSTER_ID=4L6g3nShT-eMCtK--X86sw".to_owned(),
        ];
        arguments
            .extend(published.map(|(outer, inner)| format!("--publish=127.0.0.1:{outer}:{inner}")));
        arguments.extend(options);
        arguments.push(self.image.to_owned());
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        self.containers
            .push(Container::start(&[&arguments, command].concat()));
    }

    /// Checks that all containers become healthy, and that a group reads a record.
    #[track_caller]
    pub(super) fn check(&self, port: u16) {
        for container in &self.containers {
            container.wait_until_started();
            let health = || container.exec(&["/etc/kafka/docker/health"]);
            let passed = poll(LIMIT, || Some(health()).filter(|it| it.status.success()));
            passed.unwrap_or_else(health).expect_success();
        }
        self.kcat(port, &["-P", "-t", "greetings"]).expect_success();
        let read = self.kcat(
            port,
            &["-G", "readers", "-o", "beginning", "-c", "1", "greetings"],
        );
        assert_eq!(read.expect_success().text(), "hello\n");
    }

    /// Runs kcat with the input `hello`.
    #[track_caller]
    pub(super) fn kcat(&self, port: u16, arguments: &[&str]) -> Output {
        let mut command = Command::new("kcat");
        command.args(["-b", &format!("localhost:{port}")]);
        command.args(&self.client_options).args(arguments);
        run("kcat", &mut command, b"hello\n", LIMIT)
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        self.containers.clear();
        for volume in &self.volumes {
            docker(&["volume", "rm", volume]);
        }
        docker(&["network", "rm", &self.network]);
    }
}
