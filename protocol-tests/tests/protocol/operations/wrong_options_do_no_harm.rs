//! Options that are missing, misspelled, unresolved or meant for another node or set-up never split a
//! cluster, and never give an empty or open node in silence.

mod ignored_lines_are_errors;

use std::time::Duration;

use protocol_tests::BrokerKind;
use protocol_tests::cluster::Roles;

#[cfg(feature = "later-tiers")]
use kafka_protocol::messages::FindCoordinatorRequest;
#[cfg(feature = "later-tiers")]
use protocol_tests::broker::{binary, free_port, without_kafka_variables};
#[cfg(feature = "later-tiers")]
use protocol_tests::cluster::Cluster;
#[cfg(feature = "later-tiers")]
use protocol_tests::process::RunningProgram;
#[cfg(feature = "later-tiers")]
use protocol_tests::wire::str_bytes;
#[cfg(feature = "later-tiers")]
use std::path::Path;
#[cfg(feature = "later-tiers")]
use std::process::Command;

const LIMIT: Duration = Duration::from_secs(90);
#[cfg(feature = "later-tiers")]
const STARTED: &str = "Kafka Server started";
const BOTH: (BrokerKind, Roles) = (BrokerKind::Barnabas, Roles::Both);

#[cfg(feature = "later-tiers")]
#[track_caller]
fn assert_exits_with(node: &RunningProgram, words: &str) {
    let is_outcome = |line: &str| {
        ["fatal exception", "opened data directory"]
            .iter()
            .any(|it| line.contains(it))
    };
    let outcome = node.wait_for_line(0, is_outcome, LIMIT);
    assert!(outcome.contains("fatal exception"), "{}", node.output());
    assert_eq!(node.wait_for_exit(LIMIT).code(), Some(1));
    let output = node.output();
    assert!(output.contains(words), "{words} is not in:\n{output}");
}

/// Starts a node in a working directory with variables, each as `NAME=VALUE`.
#[cfg(feature = "later-tiers")]
fn start_without_file(directory: &Path, variables: &str) -> RunningProgram {
    let variables = variables.split_whitespace();
    let mut command = Command::new(binary());
    without_kafka_variables(&mut command)
        .current_dir(directory)
        .env(
            "KAFKA_LISTENERS",
            format!("PLAINTEXT://127.0.0.1:{}", free_port()),
        )
        .envs(variables.map(|pair| pair.split_once('=').unwrap()));
    RunningProgram::start("barnabas", &mut command)
}

#[cfg(feature = "later-tiers")]
fn find_coordinator(cluster: &Cluster) {
    let request = FindCoordinatorRequest::default().with_key(str_bytes("group"));
    cluster.try_call(1, 1, &request);
}

#[cfg(feature = "later-tiers")]
mod second {
    mod harmless_options_only_warn;

    use std::collections::BTreeMap;
    use std::fs;
    use std::path::PathBuf;

    use kafka_protocol::messages::IncrementalAlterConfigsRequest;
    use kafka_protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };
    use protocol_tests::broker::CLUSTER_ID;
    use protocol_tests::cluster::Discovery;
    use protocol_tests::log_dirs::{files_below, utf8};
    use protocol_tests::process::run;
    use protocol_tests::timeouts::SHORT_SESSION;
    use protocol_tests::wire::{Connection, list_offsets};
    use protocol_tests::{Broker, skip_unless_barnabas};
    use uuid::Uuid;

    use super::*;
    use Mistake::{LeftOut, Misspelled, Value, ValueOfNext};

    const VOTERS: &str = "controller.quorum.voters";
    const BROKER: (BrokerKind, Roles) = (BrokerKind::Barnabas, Roles::Broker);
    const FILE_PROVIDER: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";

    /// Mistakes in a file with a fixed list of voters with which a node exits, and the words that it logs.
    const REFUSED: &[(&str, Mistake, &str)] = &[
        (
            VOTERS,
            LeftOut,
            "voters [1, 2, 3], but controller.quorum.voters is not set",
        ),
        (VOTERS, Misspelled, "controller.quorum.voter resembles"),
        (
            VOTERS,
            Value("{id}@127.0.0.1:1"),
            "[1, 2, 3], but controller.quorum.voters names",
        ),
        (
            VOTERS,
            Value("{id}@127.0.0.1:1,4@127.0.0.1:2"),
            "voters change with `metadata-quorum add-controller`",
        ),
        ("process.roles", Value("broker"), "process.roles"),
        ("process.roles", Value("controller"), "process.roles"),
        ("node.id", LeftOut, "Stored node id"),
        ("node.id", Misspelled, "did you mean node.id?"),
        ("node.id", ValueOfNext, "Stored node id"),
        (
            "cluster.id",
            Value("AnotherClusterId00000A"),
            "Invalid cluster.id",
        ),
        ("controller.listener.names", LeftOut, "listener CONTROLLER"),
        (
            "controller.listener.names",
            Misspelled,
            "did you mean controller.listener.names?",
        ),
        (
            "controller.listener.names",
            Value("OTHER"),
            "listener CONTROLLER",
        ),
        ("listeners", LeftOut, "'listeners'"),
        ("listeners", Misspelled, "did you mean listeners?"),
        ("listeners", ValueOfNext, "Correct listeners or node.id"),
        ("log.dirs", LeftOut, "/tmp/kafka-logs"),
        ("log.dirs", Misspelled, "did you mean log.dirs?"),
        ("log.dirs", ValueOfNext, "Stored node id"),
        (
            "default.replication.factor",
            Misspelled,
            "resembles default.replication.factor",
        ),
        (
            "min.insync.replicas",
            Misspelled,
            "resembles min.insync.replicas",
        ),
    ];

    /// The other mistakes, with which a node runs, and the words that it logs.
    const HARMLESS: &[(&str, Mistake, &str)] = &[
        ("process.roles", LeftOut, "process.roles is not set"),
        ("process.roles", Misspelled, "did you mean process.roles?"),
        ("cluster.id", LeftOut, CLUSTER_ID),
        ("cluster.id", Misspelled, "did you mean cluster.id?"),
        (
            "default.replication.factor",
            LeftOut,
            "default.replication.factor is not set",
        ),
        ("default.replication.factor", Value("1"), STARTED),
        (
            "min.insync.replicas",
            LeftOut,
            "min.insync.replicas is not set",
        ),
        ("min.insync.replicas", Value("1"), STARTED),
    ];

    #[derive(Clone, Copy, Debug)]
    enum Mistake {
        LeftOut,
        /// The last letter of the name is missing.
        Misspelled,
        /// The value of the next node.
        ValueOfNext,
        /// The value of another kind of node or cluster. `{id}` stands for the id of the node.
        Value(&'static str),
    }

    /// Three nodes with a file with a fixed list of voters, and the topics that they must never lose.
    struct ManualCluster {
        cluster: Cluster,
        files: BTreeMap<i32, String>,
        topics: Vec<(String, Uuid)>,
    }

    /// Starts a node that must exit with these words and leave its files as they are.
    #[track_caller]
    fn expect_refusal(node: &mut Broker, words: &str) {
        let before = contents_of(&node.log_dir());
        node.launch();
        assert_exits_with(node.process(), words);
        node.wait_for_exit();
        assert!(before == contents_of(&node.log_dir()), "files have changed");
    }

    fn contents_of(directory: &Path) -> Option<BTreeMap<PathBuf, Vec<u8>>> {
        let with_content = |path: PathBuf| (path.clone(), fs::read(path).unwrap());
        let files = directory.exists().then(|| files_below(directory))?;
        Some(files.into_iter().map(with_content).collect())
    }

    /// Starts a node without a file, ends it once it has started, and returns its log.
    fn run_until_started(directory: &Path, variables: &str) -> String {
        let node = start_without_file(directory, variables);
        node.wait_for_line(0, |line| line.contains(STARTED), LIMIT);
        node.lines().join("\n")
    }

    /// Has node 1 create `__consumer_offsets`, and returns the number of its replicas.
    fn replicas_of_offsets(cluster: &Cluster) -> usize {
        let partitions = cluster.wait_for("the topic exists", || {
            find_coordinator(cluster);
            cluster.partitions_at(1, "__consumer_offsets")
        });
        partitions[0].replicas.len()
    }

    impl ManualCluster {
        fn prepare() -> Self {
            let options = [
                ("cluster.id", CLUSTER_ID),
                ("default.replication.factor", "3"),
                ("min.insync.replicas", "2"),
                SHORT_SESSION,
            ];
            let mut cluster = Cluster::prepare(&[BOTH; 3], &options);
            let mut files = BTreeMap::new();
            for id in cluster.ids() {
                let node = cluster.node_mut(id);
                node.set_env("CLUSTER_ID", "");
                files.insert(id, fs::read_to_string(node.write_properties()).unwrap());
            }
            Self {
                cluster,
                files,
                topics: Vec::new(),
            }
        }

        fn start() -> Self {
            let mut manual = Self::prepare();
            manual.cluster.start_all();
            manual.check_and_add_topic();
            manual
        }

        fn file_with(&self, id: i32, option: &str, mistake: Mistake) -> String {
            let line_of = |id: i32| {
                let mut lines = self.files[&id].lines();
                let line = lines.find(|line| line.starts_with(&format!("{option}=")));
                line.expect("the file has the option")
            };
            let wrong = match mistake {
                LeftOut => String::new(),
                // Without its last letter, this name is another option with the same effect.
                Misspelled if option == "log.dirs" => line_of(id).replacen("dirs", "dris", 1),
                Misspelled => line_of(id).replacen(option, &option[..option.len() - 1], 1),
                ValueOfNext => line_of(id % 3 + 1).to_owned(),
                Value(value) => format!("{option}={}", value.replace("{id}", &id.to_string())),
            };
            self.files[&id].replacen(line_of(id), &wrong, 1)
        }

        /// Starts a stopped node with each mistake that it must refuse, then restores its file.
        fn try_refused_mistakes(&mut self, id: i32) {
            for &(option, mistake, words) in REFUSED {
                if (id, option) == (1, "node.id") && !matches!(mistake, ValueOfNext) {
                    continue;
                }
                println!("node {id}: {option} {mistake:?}");
                let file = self.file_with(id, option, mistake);
                self.cluster.node_mut(id).set_properties(&file);
                expect_refusal(self.cluster.node_mut(id), words);
            }
            self.cluster.node_mut(id).set_properties(&self.files[&id]);
        }

        fn restart_with(&mut self, id: i32, file: &str, words: &str) {
            self.cluster.stop(id);
            self.cluster.node_mut(id).set_properties(file);
            self.cluster.restart(id);
            let output = self.cluster.node(id).process().lines().join("\n");
            assert!(output.contains(words), "{words} is not in:\n{output}");
            for (topic, _) in &self.topics {
                self.cluster.wait_until_in_sync(topic);
            }
        }

        /// Checks that every node has every topic, and that one node serves its record.
        fn check_and_add_topic(&mut self) {
            let cluster = &self.cluster;
            for (topic, topic_id) in &self.topics {
                cluster.wait_until_in_sync(topic);
                let mut leaders = Vec::new();
                for id in cluster.ids() {
                    let mut client = Connection::open(cluster.node(id));
                    assert_eq!(client.topic_id_and_partition_count(topic), (*topic_id, 1));
                    let response = client.call(7, &list_offsets(topic, 0, -1));
                    let row = &response.topics[0].partitions[0];
                    leaders.extend((row.error_code == 0).then_some(row.offset));
                }
                assert_eq!(leaders, [1], "the end offsets of all leaders of {topic}");
            }
            let topic = format!("topic-{}", self.topics.len());
            let topic_id = cluster.create_topic(&topic, 1, 3, &[]);
            let leader = cluster.node(cluster.leader(&topic, 0));
            Connection::open(leader).produce(&topic, -1, &[b"kept"]);
            self.topics.push((topic, topic_id));
        }
    }

    #[test]
    fn members_with_wrong_options_exit_and_return_with_the_right_ones() {
        skip_unless_barnabas!();
        let mut manual = ManualCluster::start();
        // A mistake in one file: the others go on.
        manual.cluster.stop(2);
        manual.try_refused_mistakes(2);
        manual.cluster.restart(2);
        manual.check_and_add_topic();
        // A mistake in all files: the rolling restart loses one node after the other.
        for id in [1, 2, 3] {
            manual.cluster.stop(id);
            manual.try_refused_mistakes(id);
        }
        manual.cluster.start_all();
        manual.check_and_add_topic();
    }

    #[test]
    fn harmless_mistakes_are_logged_and_keep_the_cluster_whole() {
        skip_unless_barnabas!();
        let mut manual = ManualCluster::start();
        for &(option, mistake, words) in HARMLESS {
            for id in [1, 2, 3] {
                manual.restart_with(id, &manual.file_with(id, option, mistake), words);
            }
            manual.check_and_add_topic();
        }
        // The default of the id is right for one node.
        for mistake in [LeftOut, Misspelled] {
            let file = manual.file_with(1, "node.id", mistake);
            manual.restart_with(1, &file, "node.id is not set");
        }
        for (id, file) in manual.files.clone() {
            manual.restart_with(id, &file, STARTED);
        }
        manual.check_and_add_topic();
    }

    #[test]
    fn a_first_start_without_voters_founds_no_cluster() {
        skip_unless_barnabas!();
        let mut manual = ManualCluster::prepare();
        let another = manual.cluster.node(1).controller_address();
        let servers = format!("controller.quorum.bootstrap.servers={another}\n");
        for (file, words) in [
            (
                manual.file_with(2, VOTERS, LeftOut),
                "If using process.roles, either",
            ),
            (
                manual.file_with(2, VOTERS, Misspelled),
                "controller.quorum.voter resembles",
            ),
            (
                manual.file_with(2, VOTERS, Misspelled) + &servers,
                "not among the voters",
            ),
            (manual.file_with(2, "node.id", LeftOut), "node.id"),
        ] {
            let node = manual.cluster.node_mut(2);
            node.set_properties(&file);
            expect_refusal(node, words);
        }
    }

    #[test]
    fn no_member_falls_back_to_being_alone() {
        skip_unless_barnabas!();
        for discovery in [Discovery::StaticVoters, Discovery::InitialControllers] {
            let mut cluster = Cluster::prepare(&[BOTH, BOTH, BROKER], &[]);
            cluster.set_discovery(discovery);
            cluster.start_all();
            cluster.create_topic("kept", 1, 3, &[]);
            cluster.ids().into_iter().for_each(|id| cluster.kill(id));
            // The log itself has the voters, too.
            let state = "__cluster_metadata-0/quorum-state";
            fs::remove_file(cluster.node(2).log_dir().join(state)).unwrap();
            for id in cluster.ids() {
                let node = cluster.node_mut(id);
                let data = node.log_dir();
                let address = node.bootstrap();
                node.set_properties(&format!(
                    "node.id={id}\nlog.dirs={}\nlisteners=PLAINTEXT://{address}\n",
                    utf8(&data)
                ));
                expect_refusal(node, "a cluster with the voters [1, 2]");
            }
            cluster.set_discovery(discovery);
            cluster.start_all();
            cluster.wait_until_in_sync("kept");
        }
    }

    #[test]
    fn a_node_that_has_run_alone_needs_no_voters() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        broker.use_kafka_settings();
        broker.restart();
        let id = Connection::open(&broker).create_topic("kept", 1);
        broker.stop();
        broker.set_option(VOTERS, "");
        broker.restart();
        let found = Connection::open(&broker).topic_id_and_partition_count("kept");
        assert_eq!(found, (id, 1));
    }

    #[test]
    fn formatting_is_logged_and_can_be_forbidden() {
        skip_unless_barnabas!();
        let is_about_formatting = |line: &String| line.contains("formatted an empty directory");
        let mut broker = Broker::prepare(&[("auto.format.enable", "false")]);
        expect_refusal(&mut broker, "auto.format.enable is false");
        broker.set_option("auto.format.enable", "true");
        broker.restart();
        let line = broker
            .process()
            .lines()
            .into_iter()
            .find(is_about_formatting);
        let line = line.expect("formatting is logged");
        assert!(line.contains("WARN") && line.contains("this is a new cluster"));
        broker.stop();
        broker.set_option("auto.format.enable", "false");
        broker.restart();
        assert!(!broker.process().lines().iter().any(is_about_formatting));

        let cluster = Cluster::start(&[BOTH, BROKER], &[]);
        let line = cluster
            .node(2)
            .process()
            .lines()
            .into_iter()
            .find(is_about_formatting);
        assert!(line.unwrap().contains("joins its cluster"));
    }

    #[test]
    fn unresolved_and_foreign_options_that_endanger_data_or_access_are_refused() {
        skip_unless_barnabas!();
        let sasl = "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://127.0.0.1:0 \
                    KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT";
        let provider =
            format!("KAFKA_CONFIG_PROVIDERS=f KAFKA_CONFIG_PROVIDERS_F_CLASS={FILE_PROVIDER}");
        let unreadable = format!("{provider} KAFKA_LOG_DIRS=${{f:no.properties:dir}}");
        for (variables, words) in [
            ("KAFKA_LOG_DIRS=${env:DATA}/x", "${...} is not replaced"),
            ("KAFKA_LOG_DIRS=~/data", "~ is not replaced"),
            ("KAFKA_METADATA_LOG_DIR=$DATA/x", "$ does not insert"),
            ("CLUSTER_ID=${ID}", "cluster.id has the value ${ID}"),
            (
                &unreadable,
                "Could not read properties from file no.properties",
            ),
            (
                "KAFKA_CONFIG_PROVIDERS=v KAFKA_CONFIG_PROVIDERS_V_CLASS=com.acme.Vault",
                "Could not load config provider class",
            ),
            ("KAFKA_LOG_DRIS=data", "log.dris resembles log.dirs"),
            (
                "KAFKA_SSL_CLIENT_AUHT=required",
                "resembles ssl.client.auth",
            ),
            (sasl, "GSSAPI (Kerberos), the default"),
            ("KAFKA_CLIENT_USERS=ann", "without a password"),
            (
                "KAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1 KAFKA_DEFAULT_REPLICATION_FACTOR=3",
                "each broker would form a cluster of its own",
            ),
            (
                "KAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1 KAFKA_BROKER_ID=2",
                "the id 2 suggests several brokers",
            ),
        ] {
            let directory = tempfile::tempdir().unwrap();
            assert_exits_with(&start_without_file(directory.path(), variables), words);
            let created = fs::read_dir(directory.path()).unwrap().count();
            assert_eq!(created, 0, "{variables}");
        }
    }

    #[test]
    fn the_directory_of_a_broker_with_zookeeper_does_not_become_a_new_cluster() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        fs::create_dir_all(broker.log_dir().join("orders-0")).unwrap();
        let properties = format!("version=0\nbroker.id=1\ncluster.id={CLUSTER_ID}\n");
        fs::write(broker.log_dir().join("meta.properties"), properties).unwrap();
        expect_refusal(&mut broker, "whose metadata is in ZooKeeper");
    }

    #[test]
    fn other_foreign_options_are_read_or_named_with_their_consequence() {
        skip_unless_barnabas!();
        let directory = tempfile::tempdir().unwrap();
        let variables = format!(
            "KAFKA_CFG_NODE_ID=7 KAFKA_NODE_ID=8 KAFKA_LOG_DIR=data KAFKA_KRAFT_CLUSTER_ID={CLUSTER_ID} \
             KAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"
        );
        let node = start_without_file(directory.path(), &variables);
        node.wait_for_line(0, |line| line.contains(STARTED), LIMIT);
        let output = node.lines().join("\n");
        assert!(output.contains("forms a cluster of its own"), "{output}");
        let stored = fs::read_to_string(directory.path().join("data/meta.properties")).unwrap();
        assert!(stored.contains("node.id=7") && stored.contains(CLUSTER_ID));
    }

    #[test]
    fn internal_topics_of_nodes_without_a_file_have_three_replicas() {
        skip_unless_barnabas!();
        let cluster = Cluster::prepare(&[BOTH; 3], &[("offsets.topic.num.partitions", "1")]);
        let start = |id| {
            let node: &Broker = cluster.node(id);
            let file = fs::read_to_string(node.write_properties()).unwrap();
            let variable = |line: &str| {
                let (name, value) = line.split_once('=').unwrap();
                format!("KAFKA_{}={value} ", name.to_uppercase().replace('.', "_"))
            };
            let variables: String = file.lines().map(variable).collect();
            let variables = format!("{variables} CLUSTER_ID={CLUSTER_ID}");
            start_without_file(node.directory(), &variables)
        };
        let _nodes = [1, 2, 3].map(start);
        assert_eq!(replicas_of_offsets(&cluster), 3);
    }

    #[test]
    fn internal_topics_wait_for_the_brokers_of_a_single_controller() {
        skip_unless_barnabas!();
        let partitions = ("offsets.topic.num.partitions", "1");
        for (option, early) in [
            (("default.replication.factor", "1"), &[1, 2][..]),
            (("default.replication.factor", "3"), &[1]),
        ] {
            let mut cluster = Cluster::prepare(&[BOTH, BROKER, BROKER], &[partitions, option]);
            cluster.start_nodes(early);
            cluster.wait_until("the controller has refused too few replicas", || {
                find_coordinator(&cluster);
                assert!(cluster.partitions_at(1, "__consumer_offsets").is_none());
                cluster
                    .node(1)
                    .output()
                    .contains("INVALID_REPLICATION_FACTOR")
            });
            cluster.start_all();
            assert_eq!(replicas_of_offsets(&cluster), 3);
        }
    }

    #[test]
    fn a_node_that_is_alone_warns_of_internal_topics_with_one_replica() {
        skip_unless_barnabas!();
        let cluster = Cluster::start(&[BOTH], &[("offsets.topic.num.partitions", "1")]);
        assert_eq!(replicas_of_offsets(&cluster), 1);
        let is_warning = |line: &str| line.contains("WARN") && line.contains("has one replica");
        cluster
            .node(1)
            .process()
            .wait_for_line(0, is_warning, LIMIT);
    }

    #[test]
    fn options_that_are_set_at_run_time_may_use_config_providers() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[
            ("config.providers", "own"),
            ("config.providers.own.class", FILE_PROVIDER),
        ]);
        broker.restart();
        let secrets = broker.directory().join("secrets");
        fs::write(&secrets, "bytes=200\nword=swordfish\n").unwrap();
        let alter = |provider: &str, name: &str, key: &str| {
            let placeholder = format!("${{{provider}:{}:{key}}}", utf8(&secrets));
            let options = [
                ("config.providers", "f"),
                ("config.providers.f.class", FILE_PROVIDER),
                (name, &placeholder),
            ];
            let options = options.map(|(name, value)| {
                AlterableConfig::default()
                    .with_name(str_bytes(name))
                    .with_value(Some(str_bytes(value)))
            });
            let resource = AlterConfigsResource::default()
                .with_resource_type(4)
                .with_resource_name(str_bytes("1"))
                .with_configs(options.to_vec());
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            let result = Connection::open(&broker)
                .call(1, &request)
                .responses
                .remove(0);
            assert!(!format!("{result:?}").contains("swordfish"), "{result:?}");
            result.error_code
        };
        let password = "listener.name.plaintext.ssl.key.password";
        for provider in ["f", "own"] {
            assert_eq!(alter(provider, "message.max.bytes", "bytes"), 42);
            assert_eq!(
                alter(provider, "leader.replication.throttled.rate", "word"),
                42
            );
            assert_eq!(alter(provider, "ssl.provider", "word"), 42);
            assert_eq!(alter(provider, password, "none"), 42);
            assert_eq!(alter(provider, password, "word"), 0);
        }
        broker.stop();
        broker.restart();
        let output = broker.output();
        assert!(!output.contains("swordfish") && !output.contains("ignoring an option"));
    }

    #[test]
    fn client_authentication_for_no_listener_leaves_no_port_open() {
        skip_unless_barnabas!();
        for option in [
            "listener.name.externl.ssl.client.auth",
            "listener.name.EXTERNAL.ssl.client.auth",
            "listener.name.ssl.ssl.client.auth",
            "listeners.name.external.ssl.client.auth",
        ] {
            let mut broker = Broker::prepare(&[]);
            let file = format!(
                "log.dirs={}\nlisteners=EXTERNAL://{}\ninter.broker.listener.name=EXTERNAL\n\
                 {option}=required\nlistener.security.protocol.map=EXTERNAL:",
                utf8(&broker.log_dir()),
                broker.bootstrap()
            );
            broker.set_properties(&format!("{file}SSL\n"));
            expect_refusal(&mut broker, &format!("{option} names no listener"));
            broker.set_properties(&format!("{file}PLAINTEXT\n"));
            broker.restart();
            assert!(broker.output().contains(&format!("{option} has no effect")));
        }
    }

    #[test]
    fn tls_listeners_of_bitnami_require_certificates_by_default() {
        skip_unless_barnabas!();
        for (setting, is_implied) in [
            ("", true),
            ("KAFKA_TLS_CLIENT_AUTH=none", false),
            ("KAFKA_TLS_SSL_CLIENT_AUTH=none", false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            // The stray option is refused exactly if the listener asks for no certificate.
            let variables = format!(
                "KAFKA_CFG_LISTENERS=SSL://127.0.0.1:{} KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SSL \
                 KAFKA_TLS_OTHER_CLIENT_AUTH=required {setting}",
                free_port()
            );
            let node = start_without_file(directory.path(), &variables);
            let line = node.wait_for_line(0, |line| line.contains("names no listener"), LIMIT);
            assert_eq!(line.contains("has no effect"), is_implied, "{line}");
        }
    }

    #[test]
    fn only_a_single_node_of_bitnami_needs_no_voters() {
        skip_unless_barnabas!();
        let directory = tempfile::tempdir().unwrap();
        let controller = format!("127.0.0.1:{}", free_port());
        let single = format!(
            "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker \
             KAFKA_CFG_LISTENERS=PLAINTEXT://127.0.0.1:{},CONTROLLER://{controller} \
             KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER",
            free_port()
        );
        let three = format!(
            "KAFKA_INITIAL_CONTROLLERS=0@{controller}:a,1@127.0.0.1:1:b,2@127.0.0.1:2:c \
             KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS={controller}"
        );
        for (sign, words) in [
            (three.as_str(), "KAFKA_INITIAL_CONTROLLERS names 3 voters"),
            ("KAFKA_CFG_DEFAULT_REPLICATION_FACTOR=3", "Neither is set"),
            (
                "KAFKA_CFG_CONTROLLER_QUORUM_VOTER=0@127.0.0.1:1",
                "resembles",
            ),
        ] {
            let node = start_without_file(directory.path(), &format!("{single} {sign}"));
            assert_exits_with(&node, words);
        }
        for _ in 0..2 {
            run_until_started(directory.path(), &single);
        }
    }

    #[test]
    fn data_from_before_bitnami_variables_were_read_is_kept() {
        skip_unless_barnabas!();
        for before in ["", "KAFKA_LOG_DIRS=old"] {
            let directory = tempfile::tempdir().unwrap();
            let directory = directory.path();
            run_until_started(directory, before);
            let output = run_until_started(directory, &format!("{before} KAFKA_CFG_LOG_DIRS=new"));
            assert!(output.contains("KAFKA_CFG_LOG_DIRS is ignored"), "{output}");
            assert!(!directory.join("new").exists());
            let node = start_without_file(directory, &format!("{before} KAFKA_CFG_NODE_ID=0"));
            assert_exits_with(&node, "To keep the data, set KAFKA_CFG_NODE_ID=1");
        }
        let directory = tempfile::tempdir().unwrap();
        run_until_started(
            directory.path(),
            "KAFKA_LOG_DIRS=old KAFKA_CFG_LOG_DIRS=new",
        );
        assert!(directory.path().join("new/meta.properties").exists());
    }

    #[test]
    fn format_takes_short_options_with_an_equals_sign() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[("auto.format.enable", "false")]);
        broker.use_kafka_settings();
        let config = format!("-c={}", utf8(&broker.write_properties()));
        let id = format!("-t={CLUSTER_ID}");
        let mut command = Command::new(binary());
        command.args(["format", &id, "-r=4.1-IV1", &config, "-g"]);
        run("barnabas format", &mut command, b"", LIMIT).expect_success();
        broker.restart();
    }
}
