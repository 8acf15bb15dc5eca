//! The procedures that secure a cluster and replace its certificates.

use std::fs;
use std::time::Duration;

use super::{Machines, PAGE};
use crate::log_dirs::utf8;
use crate::wait::{pause, wait_until};

const SECRETS: &str = "1. Make certificates and passwords";
const SECURE_LISTENERS: &str = "2. First restart: add secure listeners";
const USERS: &str = "3. Create users, and move the applications";
const NODES_LOG_IN: &str = "4. Second restart: let the nodes authenticate";
const NO_OPEN_LISTENERS: &str = "5. Third restart: close the open listeners";
const RENEWAL: &str = "Renewing certificates";
const AUTHORITY: &str = "Replacing the CA";

const SECURE_PORT: u16 = 9192;

/// The time within which a node reads a replaced store.
const RELOAD: Duration = Duration::from_secs(10);

impl Machines {
    /// Whether tools and applications log in.
    pub fn is_secured(&self) -> bool {
        self.client_port == SECURE_PORT
    }

    /// The address at which tools and applications reach a broker.
    pub fn client_address(&self, id: i32) -> String {
        self.address(id, self.client_port)
    }

    /// Gives nodes that have not started the files and options of a secured cluster.
    pub fn secure_before_start(&mut self) {
        self.make_secrets();
        for step in [SECURE_LISTENERS, NODES_LOG_IN, NO_OPEN_LISTENERS] {
            self.add_options_of(step);
        }
        self.log_in_as_administrator();
    }

    /// The steps up to the point at which applications can move to the secure listener.
    pub fn add_secure_listeners(&mut self) {
        self.make_secrets();
        self.add_options_of(SECURE_LISTENERS);
        self.restart_in_turn();
        self.run(1, (USERS, 0));
        self.log_in_as_administrator();
    }

    /// The steps after the move of the applications.
    pub fn close_open_listeners(&mut self) {
        for step in [NODES_LOG_IN, NO_OPEN_LISTENERS] {
            self.add_options_of(step);
            self.restart_in_turn();
        }
    }

    fn make_secrets(&mut self) {
        self.run(1, (SECRETS, 0));
        let variable = PAGE.commands((SECRETS, 1)).next().unwrap();
        for id in self.cluster.ids() {
            let files = "secrets/{ca.pem,node.pem,jaas.conf}";
            let directory = "/etc/barnabas/secrets";
            self.ask_on(id, &format!("mkdir {directory} && cp {files} {directory}"));
            let variable = self.localize(id, variable);
            let (name, value) = variable.split_once('=').unwrap();
            self.cluster.node_mut(id).set_env(name, value);
        }
    }

    fn add_options_of(&mut self, step: &str) {
        self.add_options(&PAGE.section(step).blocks_in("properties").concat());
    }

    fn log_in_as_administrator(&mut self) {
        let file = self.home().join("secrets/admin.properties");
        self.variables
            .insert("BARNABAS_COMMAND_CONFIG", utf8(&file).to_owned());
        self.client_port = SECURE_PORT;
    }

    /// Renews the certificate, and waits until these ports of all running brokers present it.
    pub fn renew_certificates(&mut self, ports: &[u16]) {
        self.run(1, (RENEWAL, 0));
        self.install_certificate(ports);
    }

    /// Like [`Self::renew_certificates`], with a new authority.
    pub fn replace_authority(&mut self, ports: &[u16], mut restart_clients: impl FnMut(&Self)) {
        let mut install_authorities = |machines: &mut Self| {
            restart_clients(machines);
            for id in machines.cluster.ids() {
                machines.run(id, (AUTHORITY, 1));
            }
            pause(RELOAD);
        };
        self.run(1, (AUTHORITY, 0));
        install_authorities(self);
        self.run(1, (AUTHORITY, 2));
        self.install_certificate(ports);
        self.run(1, (AUTHORITY, 3));
        install_authorities(self);
    }

    fn install_certificate(&mut self, ports: &[u16]) {
        for id in self.cluster.ids() {
            self.run(id, (RENEWAL, 1));
        }
        let serial = self.ask("openssl x509 -noout -serial -in secrets/node.pem");
        let command = PAGE.inline_code("openssl s_client");
        for id in self.cluster.running_brokers() {
            for port in ports {
                let command = command.replace("host1:9192", &format!("host{id}:{port}"));
                wait_until(&format!("host{id}:{port} presents {serial}"), || {
                    let is_new = self.ask(&command).contains(&serial);
                    // Each attempt costs a handshake and two programs.
                    pause(if is_new { Duration::ZERO } else { RELOAD / 20 });
                    is_new
                });
            }
        }
    }

    /// The name and the password of the administrator, separated by a colon.
    pub fn administrator(&self) -> String {
        let properties = fs::read_to_string(self.home().join("secrets/admin.properties")).unwrap();
        let values: Vec<_> = properties.split('"').collect();
        format!("{}:{}", values[1], values[3])
    }
}
