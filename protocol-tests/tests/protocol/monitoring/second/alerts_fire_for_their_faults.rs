//! Causes the fault of each alert on real nodes. Prometheus must fire exactly the expected alerts.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::ProduceResponse;
use protocol_tests::broker::{BACKUP_KEY_FILE, CLUSTER_ID, free_port};
use protocol_tests::certificates::{self, NewCertificate};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::dev::DevCluster;
use protocol_tests::group_steps::SETTINGS;
use protocol_tests::log_dirs::{SmallFileSystem, other_dir, prepare_with_two_log_dirs, utf8};
use protocol_tests::metrics::commit;
use protocol_tests::mirror::{Sites, stop};
use protocol_tests::ports::free_ports;
use protocol_tests::process::RunningProgram;
use protocol_tests::prometheus::{JOB, Prometheus, start_monitored, start_with_targets, target};
use protocol_tests::replicas::UNCLEAN;
use protocol_tests::slow_disk::HeldSyncs;
use protocol_tests::tools::{kcat_with_input, run_tool};
use protocol_tests::topics::{create_topic, delete_topic, set_option};
use protocol_tests::transactions::find_coordinator;
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::{Connection, commit_request, fetch, frame, now_ms, produce, str_bytes};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

use crate::monitoring::clients::{HOUR_MS, run_client, start_client, start_member};
use crate::monitoring::dashboard::Dashboard;
use crate::remote_operations::{
    create_blocked_topic, create_copied_topic, create_tiered_topic, prepare_with_store,
    write_segments,
};
use crate::tiered::expect_of;

const FIRST_SEGMENT: &str = "00000000000000000000.log";

#[test]
fn the_loss_of_one_node_fires_and_its_return_resolves() {
    skip_unless_barnabas!();
    let (mut cluster, targets) = start_three_nodes();
    let lost = cluster.active_controller();
    let first = lost % 3 + 1;
    let second = (lost + 1) % 3 + 1;
    let strict = [("min.insync.replicas", "3")];
    cluster.create_topic_on("strict", &[&[first, second, lost]], &strict);
    cluster.create_topic_on("tolerant", &[&[lost, first, second]], &[]);
    cluster.create_topic_on("single", &[&[lost]], &[]);
    let prometheus = Prometheus::start(&[(JOB, &targets)]);

    cluster.stop(lost);
    let mut client = cluster.connect(first);
    let expected = [
        ("BarnabasNodeDown", address_of(&targets, lost)),
        ("BarnabasBrokerFenced", ": 1."),
        ("BarnabasVoterNotResponding", &format!("Controller {lost} ")),
        ("BarnabasOfflinePartitions", ": 1."),
        ("BarnabasPartitionsBelowMinIsr", ": 1."),
        ("BarnabasUnderReplicatedPartitions", ": 2."),
        ("BarnabasProduceRequestsFailing", "NOT_ENOUGH_REPLICAS."),
    ];
    prometheus.expect_alerts_during(&expected, || {
        client.try_produce("strict", b"refused");
    });
    cluster.restart(lost);
    prometheus.expect_alerts(&[]);
}

#[test]
fn an_unclean_election_before_the_first_scrape_fires() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(QUICK_FAILOVER);
    let targets = start_with_targets(&mut cluster);
    cluster.create_topic_on("risky", &[&[1, 2]], UNCLEAN);
    cluster.stop(2);
    cluster.wait_for_isr("risky", &[1]);
    cluster.write("risky", &["lost"]);
    cluster.stop(1);
    cluster.restart(2);
    assert_eq!(cluster.leader("risky", 0), 2);
    cluster.restart(1);
    let prometheus = Prometheus::start(&[(JOB, &targets)]);
    prometheus.expect_alerts(&[("BarnabasUncleanElection", "")]);
}

#[test]
fn a_damaged_log_and_a_failed_directory_fire() {
    skip_unless_barnabas!();
    let mut broker = prepare_with_two_log_dirs(&[("log.cleaner.backoff.ms", "50")]);
    let prometheus = start_monitored(&mut broker);
    let mut client = Connection::open(&broker);
    for topic in ["damaged", "failing"] {
        create_topic(&mut client, topic, &[("segment.bytes", "1048576")]);
    }

    let records = format!("key:{}\n", "x".repeat(1000)).repeat(3000);
    kcat_with_input(&broker, &["-P", "-t", "damaged", "-K:"], records.as_bytes());
    let segment = broker.log_dir().join("damaged-0").join(FIRST_SEGMENT);
    let segment = fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(b"damage", 500).unwrap();
    set_option(&mut client, "damaged", "cleanup.policy", "compact");
    let data = broker.log_dir();
    let other = other_dir(&broker);
    let stopped = ("BarnabasCompactionStopped", utf8(&data));
    prometheus.expect_alerts(&[stopped]);

    // The directory fails when the next segment cannot be created.
    fs::rename(&other, broker.directory().join("aside")).unwrap();
    let value = vec![b'x'; 600_000];
    wait_until("a write fails", || {
        client.try_produce("failing", &value) != 0
    });
    prometheus.expect_alerts(&[
        stopped,
        ("BarnabasLogDirectoryOffline", utf8(&other)),
        ("BarnabasOfflinePartitions", ": 1."),
    ]);
}

#[test]
fn an_old_certificate_a_wrong_password_and_leaked_connections_fire() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let tls = broker.tls_directory();
    let secure = format!("127.0.0.1:{}", free_port());
    certificates::create(&tls);
    let renew = |days| {
        let certificate = NewCertificate {
            name: "server",
            common_name: "server",
            issuer: Some("ca"),
            extensions: "subjectAltName=IP:127.0.0.1",
            days,
        };
        certificate.write(&tls);
    };
    renew(13);
    let listeners = format!("PLAINTEXT://{},SASL_SSL://{secure}", broker.bootstrap());
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"a\";";
    for (name, value) in [
        ("listeners", &*listeners),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", users),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", utf8(&tls.join("server.pem"))),
    ] {
        broker.set_option(name, value);
    }
    broker.run_under(&["prlimit", "--nofile=256:256"]);
    let prometheus = start_monitored(&mut broker);

    let options = format!(
        "-P -t any -b {secure} -E -Xsecurity.protocol=SASL_SSL -Xsasl.mechanism=PLAIN \
         -Xsasl.username=ann -Xsasl.password=wrong -Xreconnect.backoff.max.ms=500 \
         -Xssl.ca.location={}",
        utf8(&tls.join("ca.pem"))
    );
    let stranger = RunningProgram::start("kcat", Command::new("kcat").args(options.split(' ')));
    let open = fs::read_dir(format!("/proc/{}/fd", broker.process().pid()));
    let leaked = (open.unwrap().count()..220).map(|_| Connection::open(&broker));
    let leaked: Vec<_> = leaked.collect();
    prometheus.expect_alerts(&[
        ("BarnabasCertificateExpiring", "CN=server"),
        ("BarnabasLoginsFailing", "SASL_SSL"),
        ("BarnabasFileDescriptorsNearlyUsedUp", "uses 8"),
    ]);

    drop((stranger, leaked));
    renew(15);
    // A load balancer opens and closes connections, which are no failed logins.
    prometheus.expect_alerts_during(&[], || drop(TcpStream::connect(&secure)));
}

#[test]
fn a_refused_renewal_an_expired_certificate_and_a_wrong_declaration_fire() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let tls = broker.tls_directory();
    certificates::create(&tls);
    let renew = |common_name, days| {
        let certificate = NewCertificate {
            name: "server",
            common_name,
            issuer: Some("ca"),
            extensions: "subjectAltName=IP:127.0.0.1",
            days,
        };
        certificate.write(&tls);
    };
    renew("server", 0);
    let resources = broker.directory().join("resources.yaml");
    fs::write(&resources, "topics: {}").unwrap();
    let secure = format!("SSL://127.0.0.1:{}", free_port());
    let listeners = format!("PLAINTEXT://{},{secure}", broker.bootstrap());
    for (name, value) in [
        ("listeners", &*listeners),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", utf8(&tls.join("server.pem"))),
        ("declared.resources.file", utf8(&resources)),
    ] {
        broker.set_option(name, value);
    }
    let prometheus = start_monitored(&mut broker);
    renew("another", 30);
    fs::write(&resources, "topic: {}").unwrap();
    broker.wait_for_log("ssl.allow.dn.changes=true");
    prometheus.expect_alerts(&[
        ("BarnabasCertificateExpiring", "CN=server"),
        ("BarnabasCertificateExpired", "CN=server"),
        ("BarnabasCertificateRenewalRefused", "keystore"),
        ("BarnabasDeclaredResourcesNotApplied", ""),
    ]);
    renew("server", 30);
    fs::write(&resources, "topics: {}").unwrap();
    prometheus.expect_alerts(&[]);
}

#[test]
fn retention_fires_before_and_after_it_overtakes_a_group_but_spares_harmless_ones() {
    skip_unless_barnabas!();
    let checks = [
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "100"),
    ];
    let mut broker = Broker::prepare(&[SETTINGS, &checks].concat());
    let prometheus = start_monitored(&mut broker);
    let mut client = Connection::open(&broker);
    let compacted = [("cleanup.policy", "compact"), ("retention.ms", "1")];
    create_topic(&mut client, "table", &compacted);
    kcat_with_input(&broker, &["-P", "-t", "table", "-K:"], b"a:1\na:2\na:3\n");
    let _compacted = start_member(&broker, "table", "compacted", 1);
    create_topic(&mut client, "orders", &[("retention.ms", "36000000")]);
    run_client(
        &broker,
        &format!("write orders {} 1 100", now_ms() - 9 * HOUR_MS),
    );
    for (group, offset) in [
        ("abandoned", 10),
        ("forward", 10),
        ("back", 100),
        ("back", 0),
    ] {
        commit(&mut client, group, "orders", offset);
    }
    let _back = start_member(&broker, "orders", "back", 1);
    let _slow = start_member(&broker, "orders", "slow", 10);
    let back_lags = ("BarnabasGroupLagging", "The group back ");
    let slow_lags = ("BarnabasGroupLagging", "The group slow ");
    let near = (
        "BarnabasGroupNearRetention",
        "that the group slow has not read",
    );
    prometheus.expect_alerts(&[back_lags, slow_lags, near]);

    set_option(&mut client, "orders", "retention.ms", "3600000");
    let lost = (
        "BarnabasGroupLostRecords",
        "90 records of orders were deleted before the group slow ",
    );
    prometheus.expect_alerts(&[lost]);

    commit(&mut client, "forward", "orders", 100);
    run_client(&broker, &format!("write orders {} 1 5", now_ms()));
    run_client(&broker, "leave_after orders abandoned 5");
    let skipped = (
        "BarnabasGroupLostRecords",
        "90 records of orders were deleted before the group abandoned ",
    );
    prometheus.expect_alerts(&[lost, skipped]);
}

fn start_three_nodes() -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], QUICK_FAILOVER);
    let targets = start_with_targets(&mut cluster);
    (cluster, targets)
}

fn address_of(targets: &[String], id: i32) -> &str {
    &targets[usize::try_from(id - 1).unwrap()]
}

mod release {
    use protocol_tests::link::Link;

    use super::*;

    #[test]
    fn a_broker_that_cannot_be_reached_fires() {
        skip_unless_barnabas!();
        let nodes = [(BrokerKind::Barnabas, Roles::Both); 3];
        let mut cluster = Cluster::prepare(&nodes, QUICK_FAILOVER);
        let front = Link::to(&cluster.node(1).bootstrap());
        let advertised = format!("PLAINTEXT://{}", front.address());
        let node = cluster.node_mut(1);
        node.set_option("advertised.listeners", &advertised);
        let targets = start_with_targets(&mut cluster);
        cluster.create_topic_on("orders", &[&[1, 2, 3]], &[]);
        let prometheus = Prometheus::start(&[(JOB, &targets)]);
        front.cut();
        prometheus.expect_alerts(&[("BarnabasBrokerUnreachable", address_of(&targets, 1))]);
        front.restore();
        prometheus.expect_alerts(&[]);
    }

    #[test]
    fn a_lost_quorum_fires_although_another_cluster_has_a_controller() {
        skip_unless_barnabas!();
        let (mut cluster, targets) = start_three_nodes();
        let mut other = Broker::prepare(&[]);
        let other_job = ("barnabas-other", &[target(&mut other)][..]);
        other.restart();
        let prometheus = Prometheus::start(&[(JOB, &targets), other_job]);
        let down = |id| ("BarnabasNodeDown", address_of(&targets, id));
        let no_controller = ("BarnabasNoActiveController", "");
        let contact = Dashboard::new(&[]).query("Contact with an active controller");

        // The survivor is the active controller at first, and a standby after that.
        for is_active in [true, false] {
            let active = cluster.active_controller();
            let survivor = if is_active { active } else { active % 3 + 1 };
            let lost = [survivor % 3 + 1, (survivor + 1) % 3 + 1];
            lost.into_iter().for_each(|id| cluster.kill(id));
            prometheus.expect_alerts(&[no_controller, down(lost[0]), down(lost[1])]);
            prometheus.wait_for_value(&contact, 0.0);
            cluster.start_all();
            prometheus.expect_alerts(&[]);
        }

        (1..=3).for_each(|id| cluster.kill(id));
        prometheus.expect_alerts(&[no_controller, down(1), down(2), down(3)]);
        prometheus.set_jobs(&[(JOB, &[]), other_job]);
        prometheus.expect_alerts(&[no_controller]);
    }

    #[test]
    fn a_healthy_dev_cluster_fires_nothing() {
        skip_unless_barnabas!();
        let first = free_ports(3);
        let targets = [0, 1, 2].map(|it| format!("127.0.0.1:{}", first + it));
        let _dev = DevCluster::start_with(3, &["--metrics", &targets[0]]);
        Prometheus::start(&[(JOB, &targets)]).expect_silence();
    }

    #[test]
    fn a_job_with_another_name_fires() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        let targets = [target(&mut broker)];
        broker.restart();
        let prometheus = Prometheus::start(&[("kafka", &targets)]);
        prometheus.expect_alerts(&[("BarnabasNotScraped", "")]);
    }

    #[test]
    fn a_store_that_takes_no_copies_fires_and_its_return_resolves() {
        skip_unless_barnabas!();
        let mut broker = prepare_with_store(&[]);
        let prometheus = start_monitored(&mut broker);
        let obstacle = create_blocked_topic(&broker, "orders");
        write_segments(&broker, "orders", 2);
        // The obstacle also stops the deletions that follow failed copies.
        prometheus.expect_alerts(&[
            ("BarnabasUploadsFallingBehind", "wait for their copy"),
            ("BarnabasRemoteDeletionsFailing", "to delete"),
        ]);
        fs::remove_file(obstacle).unwrap();
        prometheus.expect_alerts(&[]);
    }

    #[test]
    fn a_store_that_is_away_fires_for_reads_and_deletions() {
        skip_unless_barnabas!();
        let mut broker = prepare_with_store(&[("remote.fetch.max.wait.ms", "50")]);
        let prometheus = start_monitored(&mut broker);
        create_copied_topic(&broker, "read", 1);
        create_copied_topic(&broker, "deleted", 1);
        let [store, away] = ["store", "away"].map(|it| broker.directory().join(it));
        fs::rename(&store, &away).unwrap();
        let mut client = Connection::open(&broker);
        delete_topic(&mut client, "deleted");
        let expected = [
            ("BarnabasRemoteReadsFailing", "to read"),
            ("BarnabasRemoteDeletionsFailing", "to delete"),
        ];
        prometheus.expect_alerts_during(&expected, || {
            client.call(12, &fetch("read", 0).with_max_wait_ms(50));
        });
        fs::rename(&away, &store).unwrap();
        prometheus.expect_alerts(&[]);
    }

    #[test]
    fn a_cluster_that_is_behind_its_store_fires_until_it_takes_it_over() {
        skip_unless_barnabas!();
        let mut broker = prepare_with_store(&[]);
        broker.set_env("CLUSTER_ID", CLUSTER_ID);
        let prometheus = start_monitored(&mut broker);
        create_copied_topic(&broker, "orders", 1);
        prometheus.expect_alerts(&[]);
        broker.stop();
        fs::remove_dir_all(broker.log_dir()).unwrap();
        broker.restart();
        create_tiered_topic(&broker, "orders", &[]);
        prometheus.expect_alerts(&[("BarnabasStoreNeedsTakeOver", "has used the store")]);
        expect_of(&broker, "tiered take-over --execute", 0, &[]);
        prometheus.expect_alerts(&[]);
    }

    #[test]
    fn a_backup_that_is_a_minute_behind_fires_until_it_catches_up() {
        skip_unless_barnabas!();
        let mut broker = prepare_with_store(&[
            ("backup.enable", "true"),
            ("backup.key.file", BACKUP_KEY_FILE),
            ("backup.interval.ms", "500"),
        ]);
        let prometheus = start_monitored(&mut broker);
        broker.wait_for_log("the backup is up to date");
        // A store that is gone may have been emptied, which makes the age infinite at once.
        let obstacle = broker.directory().join("store/backup/packs");
        fs::write(&obstacle, "").unwrap();
        let mut client = Connection::open(&broker);
        create_topic(&mut client, "orders", &[]);
        client.produce("orders", -1, &[b"not saved"]);
        prometheus.wait_for_value("barnabas_backup_age_seconds > bool 20", 1.0);
        prometheus.expect_silence();
        prometheus.expect_alerts(&[("BarnabasBackupIsOld", "no complete backup")]);
        fs::remove_file(&obstacle).unwrap();
        prometheus.expect_alerts(&[]);
    }

    #[test]
    fn a_stopped_copy_and_a_missing_mirror_fire_but_idle_and_promoted_topics_do_not() {
        skip_unless_barnabas!();
        let source = Broker::start();
        let mut client = Connection::open(&source);
        for topic in ["idle", "deleted"] {
            client.create_topic(topic, 1);
        }
        let mut broker = Broker::prepare(&[]);
        let prometheus = start_monitored(&mut broker);
        let sites = Sites::new(&source.bootstrap(), &broker.bootstrap());
        let mirror = sites.start("--topics .*");
        prometheus.wait_for_value("count(barnabas_mirror_delay_seconds < 60)", 2.0);
        prometheus.expect_silence();

        delete_topic(&mut client, "deleted");
        prometheus.expect_alerts(&[("BarnabasMirrorBehind", "The copy of deleted ")]);
        sites.expect("promote --topics deleted --allow-loss --execute", 0, &[]);
        prometheus.expect_alerts(&[]);

        stop(&mirror);
        broker.stop();
        broker.restart();
        prometheus.expect_alerts(&[("BarnabasMirrorBehind", "The copy of idle ")]);
    }

    #[test]
    fn a_nearly_full_disk_fires_before_writes_fail() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        let Some(_disk) = SmallFileSystem::mount(&broker.log_dir(), "16m") else {
            return;
        };
        let prometheus = start_monitored(&mut broker);
        let mut client = Connection::open(&broker);
        create_topic(&mut client, "large", &[]);
        let mut write = |count| {
            for _ in 0..count {
                client.produce("large", 1, &[&[0; 1 << 18]]);
            }
        };
        // Each write takes a 64th of the disk, and the reserve of the metadata log takes two.
        write(52);
        let free = "barnabas_directory_free_bytes / barnabas_directory_capacity_bytes";
        prometheus.wait_for_value(&format!("{free} < bool 0.16"), 1.0);
        prometheus.expect_silence();
        write(5);
        prometheus.expect_alerts(&[("BarnabasDiskNearlyFull", utf8(&broker.log_dir()))]);
    }

    #[test]
    fn a_slow_disk_fires() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        let prometheus = start_monitored(&mut broker);
        let mut client = Connection::open(&broker);
        create_topic(&mut client, "synced", &[("flush.messages", "1")]);
        client.produce("synced", -1, &[b"quick"]);
        let segment = [broker.log_dir().join("synced-0").join(FIRST_SEGMENT)];
        prometheus.expect_alerts_during(&[("BarnabasSlowRequests", "Produce")], || {
            let held = HeldSyncs::start(&broker, &segment);
            let request = produce("synced", -1, &[b"slow"]);
            client.send(&frame(9, 0, &request)).unwrap();
            pause(Duration::from_millis(1200));
            held.release();
            client.receive_response::<ProduceResponse>(9);
        });
    }

    #[test]
    fn waits_for_memory_and_much_stored_state_fire() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[
            ("node.memory.bytes", "134217728"),
            ("offset.metadata.max.bytes", "32000"),
        ]);
        let prometheus = start_monitored(&mut broker);
        let start = &frame(9, 1, &produce("t", 1, &[&vec![0; 1 << 20]]))[..5000];
        let mut stalled = Vec::from_iter((0..300).map(|_| Connection::open(&broker)));
        stalled.iter_mut().for_each(|it| it.send(start).unwrap());
        prometheus.expect_alerts(&[("BarnabasRequestsWaitForMemory", "wait for the memory")]);
        drop(stalled);

        let mut client = Connection::open(&broker);
        client.create_topic("t", 1);
        let mut groups = 0..;
        prometheus.expect_alerts_during(&[("BarnabasMemoryNearlyUsedUp", "of its memory")], || {
            for group in groups.by_ref().take(100) {
                let mut request = commit_request(&group.to_string(), "t", 1);
                request.topics[0].partitions[0].committed_metadata =
                    Some(str_bytes(&"m".repeat(30_000)));
                find_coordinator(&mut client, 0, &group.to_string());
                client.call(8, &request);
            }
        });
    }

    #[test]
    fn an_issuer_that_is_away_fires() {
        skip_unless_barnabas!();
        let url = format!("http://127.0.0.1:{}/keys", free_port());
        let mut broker = Broker::prepare(&[
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ]);
        let open = broker.bootstrap();
        let port = free_port();
        let listeners = format!("PLAINTEXT://{open},SASL_PLAINTEXT://127.0.0.1:{port}");
        broker.set_option("listeners", &listeners);
        let prometheus = start_monitored(&mut broker);
        prometheus.expect_alerts(&[("BarnabasTokenKeysUnavailable", "SASL_PLAINTEXT")]);
    }

    #[test]
    fn a_stuck_member_and_one_that_keeps_leaving_fire() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(SETTINGS);
        let prometheus = start_monitored(&mut broker);
        Connection::open(&broker).create_topic("quiet", 1);
        let first_ms = now_ms() - 2 * HOUR_MS;
        run_client(&broker, &format!("write orders {first_ms} 1000 10"));
        let _stuck = start_member(&broker, "orders", "stuck", 3);
        let _steady = start_member(&broker, "quiet", "restless", 0);
        let _restless = start_client(&broker, "come_and_go quiet restless");
        prometheus.expect_alerts(&[
            ("BarnabasGroupLagging", "The group stuck is 2h "),
            ("BarnabasGroupKeepsRebalancing", "The group restless "),
        ]);
    }

    #[test]
    fn a_transaction_that_its_coordinator_has_lost_fires_until_it_is_aborted() {
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[("transaction.state.log.num.partitions", "1")]);
        broker.restart();
        run_client(&broker, &format!("write payments {} 1 7", now_ms()));
        run_client(&broker, "crash_in_transaction payments");
        broker.stop();
        // A power loss takes the unsynced records of the coordinator.
        let states = broker.log_dir().join("__transaction_state-0");
        fs::write(states.join(FIRST_SEGMENT), b"").unwrap();
        let prometheus = start_monitored(&mut broker);
        let hanging = ("BarnabasHangingTransaction", "payments-0 from offset 7 ");
        prometheus.expect_alerts(&[hanging]);

        let abort = "abort --topic payments --partition 0 --start-offset 7";
        let arguments: Vec<_> = abort.split(' ').collect();
        run_tool(&broker, "kafka-transactions", &arguments);
        prometheus.expect_alerts(&[]);
    }
}
