//! Completes the options that all pods share with those of one pod.
//!
//! All brokers are in one StatefulSet, because two would roll at the same time. So the roles, the zone
//! and the outside address of a pod cannot be in its template.

use std::path::{Path, PathBuf};

use clap::Args;

use super::api::{ApiServer, address, read_line};
use barnabas_config::{OptionValues, jaas, properties};
use barnabas_os::disk::Disk;
use barnabas_settings::parse_override;
use barnabas_tool_support::session::PASSWORD_FILE;

/// The port of the listener EXTERNAL, and of its load balancers.
const EXTERNAL_PORT: u32 = 9094;
pub(super) const SERVER_FILE: &str = "server.properties";
pub(super) const CLIENT_FILE: &str = "client.properties";
const LOGIN_MODULES: &str = "org.apache.kafka.common.security";

#[derive(Clone, Debug, Args)]
pub struct PrepareArgs {
    /// Where to write the files.
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) output: PathBuf,
    /// The number of the pod. Without it, only client.properties is written.
    #[arg(long, value_name = "ID")]
    node_id: Option<u16>,
    /// An option for server.properties; can be repeated. Only voters keep the listener CONTROLLER.
    #[arg(long = "option", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub(super) options: Vec<(String, String)>,
    /// An option for client.properties; can be repeated.
    #[arg(long = "client-option", value_name = "KEY=VALUE", value_parser = parse_override)]
    client_options: Vec<(String, String)>,
    /// A mounted Secret with the passwords of the users node and admin.
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) passwords: Option<PathBuf>,
    /// The Kubernetes node that runs the pod.
    #[arg(long, value_name = "NAME")]
    machine: Option<String>,
    /// The label of that node that becomes broker.rack.
    #[arg(long, value_name = "LABEL", requires = "machine")]
    rack_label: Option<String>,
    /// Add the listener EXTERNAL, and advertise this host.
    #[arg(long, value_name = "HOST")]
    external_host: Option<String>,
    /// Add the listener EXTERNAL, and advertise the load balancer of this service.
    #[arg(long, value_name = "SERVICE", conflicts_with = "external_host")]
    load_balancer: Option<String>,
    /// Advertise this port plus the number of the pod for that listener.
    #[arg(long, value_name = "PORT")]
    first_node_port: Option<u16>,
    /// Also let the client log in to the schema registry, and trust it.
    #[arg(long)]
    with_registry: bool,
    /// The credentials for the Kubernetes API.
    #[arg(
        long,
        value_name = "DIRECTORY",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

pub(super) async fn run(args: &PrepareArgs) -> Result<(), String> {
    let mut client = OptionValues::from_iter(args.client_options.clone());
    if let Some(password) = args.quoted_password("admin")? {
        let entry = format!(
            "{LOGIN_MODULES}.scram.ScramLoginModule required username=\"admin\" password={password};"
        );
        client.insert("sasl.jaas.config".into(), entry);
    }
    if let Some(passwords) = &args.passwords {
        // The password of admin may change while the pod runs.
        let file = passwords.join("admin").display().to_string();
        client.insert(PASSWORD_FILE.into(), file);
    }
    if args.with_registry {
        let tls = client.iter().filter(|it| it.0.starts_with("ssl."));
        let tls = tls.map(|(name, value)| (format!("schema.registry.{name}"), value.clone()));
        client.extend(Vec::from_iter(tls));
        if let Some(password) = args.password("admin")? {
            client.insert("basic.auth.user.info".into(), format!("admin:{password}"));
        }
    }
    write(&args.output.join(CLIENT_FILE), &client)?;
    if let Some(id) = args.node_id {
        write(&args.output.join(SERVER_FILE), &args.options_of(id).await?)?;
    }
    Ok(())
}

impl PrepareArgs {
    /// The options for the `server.properties` of the pod with this number.
    async fn options_of(&self, id: u16) -> Result<OptionValues, String> {
        let api = ApiServer {
            account: self.service_account.clone(),
        };
        let mut options = OptionValues::from_iter(self.options.clone());
        assign_roles(&mut options, id);
        if let Some(password) = self.quoted_password("node")? {
            let entry = format!(
                "{LOGIN_MODULES}.plain.PlainLoginModule required username=\"node\" password={password} user_node={password};"
            );
            for listener in ["internal", "controller"] {
                options.insert(
                    format!("listener.name.{listener}.plain.sasl.jaas.config"),
                    entry.clone(),
                );
            }
        }
        if let (Some(machine), Some(label)) = (&self.machine, &self.rack_label) {
            options.insert("broker.rack".into(), api.label_of(machine, label).await?);
        }
        let host = match &self.load_balancer {
            Some(service) => Some(api.load_balancer_of(service).await?),
            None => self.external_host.clone(),
        };
        if let Some(host) = host {
            let port = self
                .first_node_port
                .map_or(EXTERNAL_PORT, |it| u32::from(it) + u32::from(id));
            for (name, address) in [
                ("listeners", address("", EXTERNAL_PORT)),
                ("advertised.listeners", address(&host, port)),
            ] {
                *options.entry(name.into()).or_default() += &format!(",EXTERNAL://{address}");
            }
        }
        Ok(options)
    }

    /// Reads the password of a user from the mounted Secret, quoted for a JAAS entry. Returns
    /// `None` without `--passwords`.
    fn quoted_password(&self, user: &str) -> Result<Option<String>, String> {
        Ok(self.password(user)?.as_deref().map(jaas::quote))
    }

    fn password(&self, user: &str) -> Result<Option<String>, String> {
        let read = |dir: &PathBuf| {
            let password = read_line(&dir.join(user));
            password.map_err(|why| {
                format!("the Secret in auth.secret needs a password under the key {user}: {why}")
            })
        };
        self.passwords.as_ref().map(read).transpose()
    }
}

/// Sets `node.id` and `process.roles`. A pod that is a voter is also a controller; the others lose
/// the listener `CONTROLLER`.
fn assign_roles(options: &mut OptionValues, id: u16) {
    let voters = options
        .get("controller.quorum.voters")
        .map_or("", String::as_str);
    let is_voter = voters
        .split(',')
        .any(|it| it.starts_with(&format!("{id}@")));
    let roles = if is_voter {
        "broker,controller"
    } else {
        "broker"
    };
    options.extend([
        ("node.id".into(), id.to_string()),
        ("process.roles".into(), roles.into()),
    ]);
    for name in ["listeners", "advertised.listeners"] {
        if let Some(list) = options.get_mut(name) {
            let kept = list
                .split(',')
                .filter(|it| is_voter || !it.starts_with("CONTROLLER:"));
            *list = Vec::from_iter(kept).join(",");
        }
    }
}

fn write(path: &Path, options: &OptionValues) -> Result<(), String> {
    Disk.write_atomically(path, properties::to_text(options).as_bytes())
        .map_err(|why| format!("{}: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_voters_are_controllers() {
        let of = |id| {
            let shared =
                "controller.quorum.voters=0@a:1,11@b:1\nlisteners=CONTROLLER://:1,CLIENT://:2";
            let mut options = OptionValues::from_iter(properties::parse_pairs(shared));
            assign_roles(&mut options, id);
            format!("{} {}", options["process.roles"], options["listeners"])
        };
        assert_eq!(of(11), "broker,controller CONTROLLER://:1,CLIENT://:2");
        assert_eq!(of(1), "broker CLIENT://:2");
    }
}
