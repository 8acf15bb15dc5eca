//! `barnabas cluster`: prints the id and the nodes of a cluster, and unregisters a node, as
//! `kafka-cluster.sh`.

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};

use super::admin::{self, request_error};
use super::broker_api_versions;
use barnabas_client::{Cluster, EndpointType};
use barnabas_command::exception::Exception;
use barnabas_command::output::{Width, print_line, print_table};
use barnabas_command::session::ClientProperties;
use barnabas_command::subcommands::{Argument, Call, Command, Parser};
use barnabas_command::tool::Tool;
use barnabas_config::release::Release;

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

pub(crate) const TOOL: Tool = Tool::with_subcommands(
    "cluster",
    Parser {
        program: "kafka-cluster",
        text: "Describes a cluster, and removes nodes from it.",
        arguments: &[],
        commands: &[
            Command {
                name: "cluster-id",
                text: "Print the id of the cluster.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG],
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
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG, FENCED],
            },
            Command {
                name: "api-versions",
                text: "List the versions of the APIs of each broker, or of each controller.",
                arguments: &[SERVER, CONTROLLER, CONFIG, COMMAND_CONFIG],
            },
        ],
    },
    |call| Box::pin(async move { admin::finish(execute(&call).await) }),
);

async fn execute(call: &Call) -> Result<(), Exception> {
    let (older, newer) = (call.value(CONFIG.long), call.value(COMMAND_CONFIG.long));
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
    let mut cluster = admin::connect(call, &properties).await?;
    if let Some(id) = call.number(ID.long) {
        if call.command.name == "unregister-controller" {
            let unregistered = admin::unregister_controller(&mut cluster, id).await;
            unregistered.map_err(request_error)?;
            print_line(format_args!("Controller {id} is no longer registered."));
            return Ok(());
        }
        return unregister(&mut cluster, id).await;
    }
    let described = admin::describe_cluster(&mut cluster, call.has(FENCED.long)).await?;
    if call.command.name == "cluster-id" {
        print_line(format_args!("Cluster ID: {}", described.cluster_id));
    } else if call.command.name == "api-versions" {
        cluster.refresh().await.map_err(request_error)?;
        broker_api_versions::print_nodes(&cluster, Release::V4_4).await;
    } else {
        print_endpoints(&described.brokers, cluster.endpoint_type());
    }
    Ok(())
}

async fn unregister(cluster: &mut Cluster, id: i32) -> Result<(), Exception> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
    let response = admin::call_controller(cluster, &request, |it| it.error_code).await;
    let response = response.map_err(request_error)?;
    admin::check(response.error_code, response.error_message.as_ref())?;
    print_line(format_args!("Broker {id} is no longer registered."));
    Ok(())
}

fn print_endpoints(nodes: &[DescribeClusterBroker], kind: EndpointType) {
    const STATE_COLUMN: usize = 4;
    let hosts = nodes.iter().map(|node| node.host.chars().count());
    let racks = nodes.iter().filter_map(|node| node.rack.as_ref());
    let racks = racks.map(|rack| rack.chars().count());
    let (host, rack) = (hosts.max().unwrap_or(100), racks.max().unwrap_or(10));
    let mut widths = [10, host, 10, rack, 10, 15].map(Width::Fixed).to_vec();
    let header = ["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    let role = match kind {
        EndpointType::Broker => "broker",
        EndpointType::Controller => "controller",
    };
    rows.extend(nodes.iter().map(|node| {
        vec![
            node.broker_id.0.to_string(),
            node.host.to_string(),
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
