//! Measures what the load of an ordinary application costs at two fixed rates.

use std::any::Any;
use std::io;
use std::time::Duration;

use protocol_tests::broker::free_port;
use protocol_tests::cluster::Cluster;
use protocol_tests::load::orders::{Library, Orders, TOPIC};
use protocol_tests::measure::{prefault, proc_number, resident_bytes, working_cpu_time};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::RunningProgram;
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{acls, certificates, quotas, users};

use super::cluster::pids;
use super::{Cell, Figure, Goal, KAFKA, Measurement, NOT_BARNABAS, ProcessLifetime};
use crate::bench::contestant::{Contestant, ContestantKind};
use crate::bench::warm_up::{COMPILER_PERCENT, measure_compiler_share, repeat_until_settled};

pub(super) const JAVA: Cell = Cell {
    name: "orders",
    title: "Java clients, 12 partitions with three replicas, three groups",
    figures: &[
        Figure::new("cores", "CPU at 2,000 records a second", "cores").goal(Goal::TimesKafka(0.3)),
        Figure::new("p50", "p50 from send to poll", "ms"),
        Figure::new("p99", "p99", "ms"),
        Figure::new("busy_cores", "CPU at 20,000", "cores").goal(Goal::TimesKafka(0.3)),
        Figure::new("busy_p50", "p50", "ms"),
        Figure::new("busy_p99", "p99", "ms"),
        Figure::new("resident_mib", "resident memory of a node", "MiB"),
        Figure::new("anonymous_mib", "anonymous memory of a node", "MiB"),
    ],
    life: ProcessLifetime::PerSample,
    uses_other_processes: true,
    excluded: &[ContestantKind::Kafka],
    once: &[ContestantKind::KafkaTuned],
    run: |it| measure(it, USUAL),
    ..Cell::COMMON
};

pub(super) const LIBRDKAFKA: Cell = Cell {
    name: "orders-librdkafka",
    title: "the same with librdkafka",
    run: |it| {
        measure(
            it,
            Shape {
                library: Library::Librdkafka,
                ..USUAL
            },
        )
    },
    ..JAVA
};

pub(super) const SINGLE: Cell = Cell {
    name: "orders-single",
    title: "`orders` on one node",
    run: |it| measure(it, Shape { nodes: 1, ..USUAL }),
    ..JAVA
};

pub(super) const SINGLE_LIBRDKAFKA: Cell = Cell {
    name: "orders-single-librdkafka",
    title: "the same with librdkafka",
    run: |it| {
        measure(
            it,
            Shape {
                nodes: 1,
                library: Library::Librdkafka,
                ..USUAL
            },
        )
    },
    ..JAVA
};

pub(super) const GUARDED: Cell = Cell {
    name: "orders-acls",
    title: "`orders` with ACLs, a quota and metrics",
    figures: &[
        Figure::new("cores", "CPU at 2,000 records a second", "cores"),
        Figure::new("p99", "p99 from send to poll", "ms"),
        Figure::new("busy_cores", "CPU at 20,000", "cores"),
        Figure::new("busy_p99", "p99", "ms"),
    ],
    excluded: NOT_BARNABAS,
    run: |it| {
        measure(
            it,
            Shape {
                protection: Protection::Acls,
                ..USUAL
            },
        )
    },
    ..JAVA
};

pub(super) const SECURED: Cell = Cell {
    name: "orders-tls",
    title: "the same with TLS and SCRAM for clients",
    // The clients lack Java's optimizing compiler, and cannot encrypt at the higher rate.
    figures: GUARDED.figures.split_at(2).0,
    once: &ContestantKind::ALL,
    run: |it| {
        measure(
            it,
            Shape {
                protection: Protection::Logins,
                rates: &RATES[..1],
                ..USUAL
            },
        )
    },
    ..GUARDED
};

pub(super) const FLUSHED: Cell = Cell {
    name: "orders-flush",
    title: "`orders-single` with `flush.messages=1`",
    run: |it| {
        measure(
            it,
            Shape {
                nodes: 1,
                topic_options: &[("flush.messages", "1")],
                ..USUAL
            },
        )
    },
    once: &ContestantKind::ALL,
    ..GUARDED
};

pub(super) const SYNCED: Cell = Cell {
    name: "orders-synced",
    title: "`orders` with `log.flush.interval.messages=1`",
    figures: &[
        Figure::new("cores", "CPU at 2,000 records a second", "cores"),
        Figure::new("p50", "p50 from send to poll", "ms"),
        Figure::new("p99", "p99", "ms"),
    ],
    run: |it| {
        let shape = Shape {
            node_options: &[("log.flush.interval.messages", "1")],
            rates: &RATES[..1],
            ..USUAL
        };
        measure(it, shape)
    },
    ..JAVA
};

pub(super) const WIDE: Cell = Cell {
    name: "orders-120",
    title: "`orders` with 120 partitions",
    run: |it| {
        measure(
            it,
            Shape {
                partitions: 120,
                ..USUAL
            },
        )
    },
    excluded: KAFKA,
    once: &ContestantKind::ALL,
    ..GUARDED
};

pub(super) const MANY_GROUPS: Cell = Cell {
    name: "orders-30-groups",
    title: "`orders` with 30 groups",
    // Two cores cannot run so many consumers at the higher rate.
    figures: SECURED.figures,
    run: |it| {
        let rates = &RATES[..1];
        measure(
            it,
            Shape {
                groups: 30,
                rates,
                ..USUAL
            },
        )
    },
    ..WIDE
};

#[derive(Clone, Copy)]
struct Shape {
    library: Library,
    nodes: u8,
    partitions: i32,
    groups: u32,
    rates: &'static [Rate],
    protection: Protection,
    node_options: &'static [(&'static str, &'static str)],
    topic_options: &'static [(&'static str, &'static str)],
}

/// Each level includes those before it.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Protection {
    None,
    Acls,
    Logins,
}

const USUAL: Shape = Shape {
    library: Library::Java,
    nodes: 3,
    partitions: 12,
    groups: 3,
    rates: &RATES,
    protection: Protection::None,
    node_options: &[],
    topic_options: &[],
};

/// Records a second, and the keys of the CPU time and the delays.
type Rate = (u32, [&'static str; 3]);
const RATES: [Rate; 2] = [
    (2000, ["cores", "p50", "p99"]),
    (20_000, ["busy_cores", "busy_p50", "busy_p99"]),
];
const PHASE: Duration = Duration::from_secs(6);
/// This rate leaves two cores room for the compilers of three virtual machines.
const WARM_UP_RATE: u32 = 500;
const WARM_UP_LIMIT: Duration = Duration::from_secs(600);
const MIB: f64 = (1 << 20) as f64;

fn measure(contestant: &Contestant, shape: Shape) -> io::Result<Measurement> {
    let (_nodes, pids, mut orders): (Box<dyn Any>, _, _) = match contestant.kind {
        ContestantKind::Control => {
            let (nodes, address) =
                contestant.start_control_cluster(shape.nodes.into(), shape.partitions);
            let pids = nodes.iter().map(RunningProgram::pid).collect();
            (
                Box::new(nodes),
                pids,
                Orders::start(shape.library, &address, shape.groups, &[]),
            )
        }
        _ => {
            let (cluster, orders) = start(contestant, shape);
            let pids = pids(&cluster);
            (Box::new(cluster), pids, orders)
        }
    };
    repeat_until_settled(&pids, WARM_UP_LIMIT, || {
        orders.run(WARM_UP_RATE, PHASE);
        Ok(())
    })?;
    let mut figures = Vec::new();
    let (compiler_percent, ()) = measure_compiler_share(&pids, || {
        for &(rate, keys) in shape.rates {
            orders.run(rate, PHASE / 3);
            prefault(1000 * u64::from(rate) * PHASE.as_secs() * u64::from(shape.nodes))?;
            let before = working_cpu_time(&pids)?;
            let delays = orders.run(rate, PHASE);
            let cores = working_cpu_time(&pids)?
                .saturating_sub(before)
                .div_duration_f64(PHASE);
            figures.extend(keys.into_iter().zip([cores, delays.p50_ms, delays.p99_ms]));
        }
        Ok(())
    })?;
    if contestant.kind.is_java() {
        figures.push((COMPILER_PERCENT, compiler_percent));
    }
    figures.extend(memory_figures(pids[0])?);
    Ok(Measurement {
        cpu: working_cpu_time(&pids)?,
        figures,
    })
}

fn start(contestant: &Contestant, shape: Shape) -> (Cluster, Orders) {
    let mut cluster = contestant.prepare_cluster(shape.nodes.into());
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        node.set_option("group.initial.rebalance.delay.ms", "0");
        for (name, value) in shape.node_options {
            node.set_option(name, value);
        }
        if shape.protection >= Protection::Acls {
            for (name, value) in [acls::AUTHORIZER, acls::ALLOW_EVERYONE] {
                node.set_option(name, value);
            }
            MetricsEndpoint::enable(node);
        }
    }
    let secure =
        (shape.protection == Protection::Logins).then(|| add_secure_listeners(&mut cluster));
    cluster.start_all();
    cluster.create_topic(
        TOPIC,
        shape.partitions,
        shape.nodes.into(),
        shape.topic_options,
    );
    if shape.protection >= Protection::Acls {
        let mut client = Connection::open(cluster.node(1));
        users::create_user(&mut client, "shop", "secret");
        let granted = [
            "Allow Write Topic orders",
            "Allow Read Topic orders",
            "Allow Read Group group-...",
        ];
        acls::create(
            &mut client,
            granted.map(|it| acls::acl(it).with_principal(str_bytes("User:*"))),
        );
        for key in ["producer_byte_rate", "consumer_byte_rate"] {
            quotas::set_quota(cluster.node(1), &[("user", None)], key, Some(1e9));
        }
    }
    let (bootstrap, options) = secure.unwrap_or_else(|| (cluster.bootstrap(), Vec::new()));
    (
        cluster,
        Orders::start(shape.library, &bootstrap, shape.groups, &options),
    )
}

/// Returns the addresses of the new listeners, and the options of Java clients for them.
fn add_secure_listeners(cluster: &mut Cluster) -> (String, Vec<String>) {
    let directory = cluster.node(1).tls_directory();
    let mut addresses = Vec::new();
    certificates::create(&directory);
    let directory = directory.display();
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        let address = format!("127.0.0.1:{}", free_port());
        let listeners = format!(
            "PLAINTEXT://{},CONTROLLER://{},SASL_SSL://{address}",
            node.bootstrap(),
            node.controller_address()
        );
        node.set_option("listeners", &listeners);
        node.set_option(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        );
        node.set_option("sasl.enabled.mechanisms", "SCRAM-SHA-256");
        node.set_option("ssl.keystore.type", "PEM");
        node.set_option("ssl.keystore.location", &format!("{directory}/server.pem"));
        addresses.push(address);
    }
    let options = [
        "security.protocol=SASL_SSL",
        "sasl.mechanism=SCRAM-SHA-256",
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=shop password=secret;",
        "ssl.truststore.type=PEM",
        &format!("ssl.truststore.location={directory}/ca.pem"),
    ];
    (addresses.join(","), options.map(str::to_owned).into())
}

pub(super) fn memory_figures(pid: i32) -> io::Result<[(&'static str, f64); 2]> {
    let anonymous_kib = proc_number(&format!("/proc/{pid}/status"), "RssAnon:")?;
    Ok([
        ("resident_mib", resident_bytes(pid)? as f64 / MIB),
        ("anonymous_mib", anonymous_kib as f64 / 1024.0),
    ])
}
