//! One broker of a release of Apache Kafka before 4.0, with its ZooKeeper.
//!
//! These releases lack versions that the set-up calls of the harness send, so tests use them only
//! through stock clients.

use std::fs;
use std::path::Path;

use crate::Broker;
use crate::applications::{jars_of, java_with};
use crate::failure::set_up;
use crate::ports::free_port;
use crate::process::{RunningProgram, TOOL_LIMIT};

/// The client properties for [`OlderKafka::sasl_address`]. Only ACLs give this user rights.
pub const READER_PROPERTIES: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
    sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
    username=\"reader\" password=\"secret\";\n";

/// Its fields are dropped in this order.
pub struct OlderKafka {
    server: RunningProgram,
    _zookeeper: RunningProgram,
    /// The listener without authentication, whose clients may do everything.
    pub broker: Broker,
    pub sasl_address: String,
}

impl OlderKafka {
    /// Starts a release such as `2.8` with further lines of `server.properties`.
    #[track_caller]
    pub fn start(release: &str, properties: &str) -> Self {
        let broker = Broker::at_port(free_port());
        let directory = broker.directory().display();
        let zookeeper_port = free_port();
        let zookeeper = start_server(
            release,
            "org.apache.zookeeper.server.ZooKeeperServerMain",
            &broker.directory().join("zookeeper.properties"),
            &format!(
                "dataDir={directory}/zookeeper\n\
                 clientPortAddress=127.0.0.1\n\
                 clientPort={zookeeper_port}\n\
                 admin.enableServer=false\n\
                 forceSync=no\n"
            ),
        );
        let address = broker.bootstrap();
        let sasl_address = format!("127.0.0.1:{}", free_port());
        // The broker waits for ZooKeeper.
        let server = start_server(
            release,
            "kafka.Kafka",
            &broker.directory().join("server.properties"),
            &format!(
                "broker.id=1\n\
                 log.dirs={directory}/data\n\
                 zookeeper.connect=127.0.0.1:{zookeeper_port}\n\
                 zookeeper.session.timeout.ms=60000\n\
                 listeners=PLAINTEXT://{address},SASL_PLAINTEXT://{sasl_address}\n\
                 sasl.enabled.mechanisms=PLAIN\n\
                 listener.name.sasl_plaintext.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required \
                 user_reader=\"secret\";\n\
                 authorizer.class.name=kafka.security.authorizer.AclAuthorizer\n\
                 super.users=User:ANONYMOUS\n\
                 group.initial.rebalance.delay.ms=0\n\
                 offsets.topic.num.partitions=1\n\
                 offsets.topic.replication.factor=1\n\
                 transaction.state.log.num.partitions=1\n\
                 transaction.state.log.replication.factor=1\n\
                 transaction.state.log.min.isr=1\n\
                 {properties}"
            ),
        );
        let has_started = |line: &str| line.ends_with("[KafkaServer id=1] started");
        set_up(|| server.wait_for_line(0, has_started, TOOL_LIMIT));
        Self {
            server,
            _zookeeper: zookeeper,
            broker,
            sasl_address,
        }
    }
}

impl Drop for OlderKafka {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let output = self.server.last_output();
            eprintln!("--- last output of the older Kafka ---\n{output}\n---");
        }
    }
}

fn start_server(release: &str, class: &str, file: &Path, properties: &str) -> RunningProgram {
    fs::write(file, properties).unwrap();
    let mut java = java_with(&[jars_of(&format!("older-kafka/{release}"))]);
    java.arg(class).arg(file);
    RunningProgram::start(class, &mut java)
}
