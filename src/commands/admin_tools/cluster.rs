//! `barnabas cluster`: prints the id and the nodes of a cluster, and unregisters a node, as
//! `kafka-cluster.sh`.

use serde_json::json;

use super::admin::{self, request_error};
use super::broker_api_versions;
use super::json_output::{self, ARGUMENT as JSON};
use barnabas_admin::Node;
use barnabas_client::EndpointType;
use barnabas_config::release::Release;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::output::{Width, print_line, print_table};
use barnabas_tool_support::session::ClientProperties;
use barnabas_tool_support::subcommands::{Argument, Call, Command, Parser};
use barnabas_tool_support::tool::Tool;

const SERVER: Argument = admin::bootstrap_server("-b");
const CONTROLLER: Argument = admin::bootstrap_controller("-C");
const CONFIG: Argument = Argument::with_value(
    "--config",
    "-c",
    "FILE",
    "A file with options of the client, such as request.timeout.ms.",
);
const COMMAND_CONFIG: Argument = Argument::with_value(
    "--command-config",
    "",
    "FILE",
    "The newer name of --config.",
);
const ID: Argument = Argument::with_value("--id", "-i", "ID", "The id of the node.")
    .number::<i32>()
    .required();
const FENCED: Argument = Argument::flag(
    "--include-fenced-brokers",
    "",
    "Also list brokers that are registered, but stopped or fenced.",
);

pub const TOOL: Tool = Tool::with_subcommands(
    "cluster",
    Parser {
        program: "kafka-cluster",
        text: "Describes a cluster, and removes nodes from it.",
        arguments: &[],
        commands: &[
            Command {
                name: "cluster-id",
                text: "Print the id of the cluster.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG, JSON],
            },
            Command {
                name: "unregister",
                text: "Remove the registration of a broker that has stopped for good.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG, ID],
            },
            Command {
                name: "unregister-controller",
                text: "Remove the registration of a controller that has stopped for good.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG, ID],
            },
            Command {
                name: "list-endpoints",
                text: "List the addresses of the brokers, or of the controllers.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG, FENCED, JSON],
            },
            Command {
                name: "api-versions",
                text: "List the versions of the APIs of each broker, or of each controller.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG, JSON],
            },
        ],
    },
    |call| {
        Box::pin(json_output::with_call(call, async |call| {
            admin::finish(execute(&call).await)
        }))
    },
);

async fn execute(call: &Call) -> Result<(), Exception> {
    let older = call.value(CONFIG.long);
    let newer = call.value(COMMAND_CONFIG.long);
    if older.is_some() && newer.is_some() {
        return Err(Exception::terse(
            "--config and --command-config cannot be specified together.",
        ));
    }
    let properties = ClientProperties::read(older.or(newer))?;
    if call.has(FENCED.long) && call.has(CONTROLLER.long) {
        return Err(Exception::illegal_argument(
            "The option --include-fenced-brokers is only supported with --bootstrap-server option",
        ));
    }
    let mut admin = admin::connect(call, &properties).await?;
    // Only the two sub-commands that unregister a node have `--id`.
    if let Some(id) = call.number(ID.long) {
        let (role, unregistered) = match call.command.name {
            "unregister-controller" => ("Controller", admin.unregister_controller(id).await),
            _ => ("Broker", admin.unregister_broker(id).await),
        };
        unregistered.map_err(request_error)?;
        print_line(format_args!("{role} {id} is no longer registered."));
        return Ok(());
    }
    let described = admin.describe_cluster(call.has(FENCED.long)).await;
    let described = described.map_err(request_error)?;
    if call.command.name == "cluster-id" {
        if json_output::is_wanted() {
            json_output::print(&json!({ "cluster_id": described.id }))
        } else {
            _ = print_line(format_args!("Cluster ID: {}", described.id));
        }
    } else if call.command.name == "api-versions" {
        admin.refresh().await.map_err(request_error)?;
        broker_api_versions::print_nodes(admin, Release::V4_4).await;
    } else {
        print_endpoints(&described.nodes, admin.endpoint_type());
    }
    Ok(())
}

fn print_endpoints(nodes: &[Node], kind: EndpointType) {
    const STATE_COLUMN: usize = 4;
    let hosts = nodes.iter().map(|node| node.host.chars().count());
    let racks = nodes.iter().filter_map(|node| node.rack.as_ref());
    let racks = racks.map(|rack| rack.chars().count());
    // The host and rack columns fit their longest value, or have a fixed width if there is none.
    let host = hosts.max().unwrap_or(100);
    let rack = racks.max().unwrap_or(10);
    let mut widths = [10, host, 10, rack, 10, 15].map(Width::Fixed).to_vec();
    let header = ["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    let role = match kind {
        EndpointType::Broker => "broker",
        EndpointType::Controller => "controller",
    };
    if json_output::is_wanted() {
        let nodes = nodes.iter().map(|node| {
            let is_fenced = (kind == EndpointType::Broker).then_some(node.is_fenced);
            json_output::merged(
                json_output::node(node),
                json!({ "type": role, "fenced": is_fenced }),
            )
        });
        return json_output::print_list("nodes", nodes);
    }
    rows.extend(nodes.iter().map(|node| {
        vec![
            node.id.to_string(),
            node.host.clone(),
            node.port.to_string(),
            node.rack.as_deref().unwrap_or("null").to_owned(),
            if node.is_fenced { "fenced" } else { "unfenced" }.to_owned(),
            role.to_owned(),
        ]
    }));
    if kind == EndpointType::Controller {
        widths.remove(STATE_COLUMN);
        for row in &mut rows {
            row.remove(STATE_COLUMN);
        }
    }
    print_table(&widths, rows);
}
