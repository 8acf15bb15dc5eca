//! `--describe --topology`: the processors of an application, in the form of `Topology.describe()`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::consumer_groups::failure::print_failure;
use crate::lists::join;
use barnabas_admin::streams_groups::{
    Processors, StreamsGroup, TopologyDescription, TopologyDescriptionNode as Node,
};

/// The types of nodes. All others are processors.
const SOURCE: i8 = 1;
const SINK: i8 = 3;

/// Returns the graph of a group, or prints why there is none.
pub(super) fn processors(streams: &StreamsGroup) -> Option<&TopologyDescription> {
    let id = &streams.group.id;
    print_failure(match &streams.processors {
        Processors::Known(graph) => return Some(graph),
        Processors::NotStored => {
            format!("No topology description is stored for streams group '{id}'.")
        }
        Processors::Failed => format!(
            "The broker failed to fetch the topology description for streams group '{id}'. See the \
             broker logs for details."
        ),
        Processors::NotRequested => format!(
            "No topology description is available for streams group '{id}' (status: NOT_REQUESTED)."
        ),
    });
    None
}

pub(super) fn to_text(graph: &TopologyDescription) -> String {
    let mut text = "Topologies:\n".to_owned();
    let mut add = |title: &str, nodes: &[&Node]| {
        let lines = nodes
            .iter()
            .map(|it| format!("    {}\n", node_text(it, nodes)));
        text += &format!("   Sub-topology: {title}\n{}\n", join(lines, ""));
    };
    for part in &graph.subtopologies {
        add(&part.subtopology_id, &Vec::from_iter(&part.nodes));
    }
    for (id, store) in (graph.subtopologies.len()..).zip(&graph.global_stores) {
        let title = format!("{id} for global store (will not generate tasks)");
        add(&title, &[&store.source, &store.processor]);
    }
    text
}

/// Formats a node with its predecessors and successors. `all` has the nodes of its sub-topology.
fn node_text(node: &Node, all: &[&Node]) -> String {
    let name = &node.name;
    let before = all.iter().filter(|it| it.successors.contains(name));
    let or_none = |names: String| {
        if names.is_empty() {
            "none".to_owned()
        } else {
            names
        }
    };
    let before = or_none(sorted(&Vec::from_iter(before.map(|it| it.name.clone()))));
    let after = or_none(sorted(&node.successors));
    match node.node_type {
        SOURCE => {
            let topics = sorted(&node.source_topics);
            format!("Source: {name} (topics: [{topics}])\n      --> {after}")
        }
        SINK => {
            let topic = node.sink_topic.as_deref().unwrap_or("null");
            format!("Sink: {name} (topic: {topic})\n      <-- {before}")
        }
        _ => {
            let stores = sorted(&node.stores);
            format!("Processor: {name} (stores: [{stores}])\n      --> {after}\n      <-- {before}")
        }
    }
}

fn sorted(names: &[String]) -> String {
    let names: BTreeSet<&String> = names.iter().collect();
    join(names, ", ")
}

pub(super) fn to_json(graph: &TopologyDescription) -> Value {
    let parts = graph.subtopologies.iter().map(|it| {
        json!({ "id": it.subtopology_id, "nodes": Value::from_iter(it.nodes.iter().map(node_json)) })
    });
    let stores = graph.global_stores.iter();
    let stores = stores.map(
        |it| json!({ "source": node_json(&it.source), "processor": node_json(&it.processor) }),
    );
    json!({ "subtopologies": Value::from_iter(parts), "global_stores": Value::from_iter(stores) })
}

fn node_json(node: &Node) -> Value {
    let kind = match node.node_type {
        SOURCE => "source",
        SINK => "sink",
        _ => "processor",
    };
    json!({
        "name": node.name,
        "type": kind,
        "source_topics": node.source_topics,
        "sink_topic": node.sink_topic,
        "stores": node.stores,
        "successors": node.successors,
    })
}
