//! Conditions among several options of a broker, at its start and for changes at run time. The
//! texts are those of Kafka's `KafkaConfig.validateValues` and the classes that it uses.

use super::broker::split_host_and_port;
use super::broker_keys::BrokerConfig;
use super::error::{ConfigError, Mistake};
use super::group::STREAMS_ASSIGNOR;
use super::listener_options::parse_listener_names;
use super::listeners::{Endpoint, SecurityProtocol};
use super::roles::Roles;

impl BrokerConfig {
    /// Checks all conditions, in the order in which Kafka checks them.
    pub(super) fn check_consistency(&self) -> Result<(), ConfigError> {
        if self.node_id != self.broker_id {
            return Err(ConfigError::invalid_config(
                "You must set `node.id` to the same value as `broker.id`.",
            ));
        }
        self.check_groups()?;
        self.check_codecs()?;
        self.check_log()?;
        self.check_remote_store()?;
        self.check_replication()?;
        self.check_bootstrap_servers()?;
        self.check_quorum()?;
        self.check_addresses()?;
        self.check_early_listeners()?;
        self.check_security()?;
        self.check_connections()
    }

    fn check_log(&self) -> Result<(), ConfigError> {
        require(
            self.roll_ms() >= 1,
            "log.roll.ms must be greater than or equal to 1",
        )?;
        require(
            self.roll_jitter_ms() >= 0,
            "log.roll.jitter.ms must be greater than or equal to 0",
        )?;
        require(
            self.retention_ms() != 0,
            "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
        )?;
        require(
            !self.data_dirs().is_empty(),
            "At least one log directory must be defined via log.dirs or log.dir.",
        )?;
        // Kafka divides by the number of threads. Without threads this broker does not compact.
        let threads = i64::from(self.log_cleaner_threads.max(1));
        require(
            self.log_cleaner_dedupe_buffer_size / threads > 1024 * 1024,
            "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
        )
    }

    fn check_replication(&self) -> Result<(), ConfigError> {
        let wait = self.replica_fetch_wait_max_ms;
        require(
            wait <= self.replica_socket_timeout_ms,
            "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to \
             prevent unnecessary socket timeouts",
        )?;
        require(
            i64::from(wait) <= self.replica_lag_time_max_ms,
            "replica.fetch.wait.max.ms should always be less than or equal to \
             replica.lag.time.max.ms to prevent frequent changes in ISR",
        )
    }

    /// Checks the options that name the controllers. A node that is both broker and controller may
    /// lack them if it is alone, which only its start can decide; Kafka requires them.
    fn check_quorum(&self) -> Result<(), ConfigError> {
        let alone = self.roles.broker && self.roles.controller;
        if self.has_no_quorum() && !alone {
            return Err(ConfigError::invalid_config(
                "If using process.roles, either controller.quorum.bootstrap.servers must contain \
                 the set of bootstrap controllers or controller.quorum.voters must contain a \
                 parseable set of controllers.",
            ));
        }
        let votes = self.voters.iter().any(|voter| voter.id == self.node_id);
        match (self.roles.controller, votes) {
            (true, false) if !self.voters.is_empty() => {
                Err(ConfigError::requirement_failed(format!(
                    "If process.roles contains the 'controller' role, the node id {} must be included \
                 in the set of voters controller.quorum.voters={}",
                    self.node_id,
                    self.print_voters()
                )))
            }
            (false, true) => Err(ConfigError::requirement_failed(format!(
                "If process.roles contains just the 'broker' role, the node id {} must not be \
                 included in the set of voters controller.quorum.voters={}",
                self.node_id,
                self.print_voters()
            ))),
            _ => Ok(()),
        }
    }

    fn has_no_quorum(&self) -> bool {
        self.voters.is_empty() && self.controller_quorum_bootstrap_servers.is_empty()
    }

    fn print_voters(&self) -> String {
        let ids = self.voters.iter().map(|voter| voter.id.to_string());
        format!("Set({})", ids.collect::<Vec<_>>().join(", "))
    }

    fn check_addresses(&self) -> Result<(), ConfigError> {
        let Roles { broker, controller } = self.roles;
        if controller {
            self.check_controller_listeners(broker)?
        } else {
            self.check_remote_controllers()?
        }
        if broker {
            self.check_advertised()?;
        }
        // Without `advertised.listeners`, clients get the address that they connected to. Kafka
        // would send them the wildcard address, and so has to reject it.
        let mut hosts = self.endpoints.advertised.iter().map(|it| &it.host);
        require(
            self.advertised_listeners.is_none() || hosts.all(|host| host != "0.0.0.0"),
            "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable \
             IP address.",
        )
    }

    fn check_controller_listeners(&self, broker: bool) -> Result<(), ConfigError> {
        let endpoints = &self.endpoints;
        if broker && endpoints.controller_names.is_empty() && self.has_no_quorum() {
            return Ok(());
        }
        let inter_broker = &endpoints.inter_broker;
        require(
            broker
                || self.inter_broker_listener_name.is_none()
                || !endpoints.controller_names.contains(inter_broker),
            "controller.listener.names must not contain an explicitly set \
             inter.broker.listener.name configuration value when process.roles=controller'",
        )?;
        require(
            broker || endpoints.listeners.is_empty(),
            "The listeners config must only contain KRaft controller listeners from \
             controller.listener.names when process.roles=controller",
        )?;
        require(
            !endpoints.controllers.is_empty(),
            "controller.listener.names must contain at least one value appearing in the \
             'listeners' configuration when running the KRaft controller role",
        )?;
        let listens = |name: &String| endpoints.controllers.iter().any(|c| c.listener == *name);
        require(
            endpoints.controller_names.iter().all(listens),
            "controller.listener.names must only contain values appearing in the 'listeners' \
             configuration when running the KRaft controller role",
        )
    }

    /// Checks `controller.listener.names` on a node that is only a broker.
    fn check_remote_controllers(&self) -> Result<(), ConfigError> {
        let endpoints = &self.endpoints;
        require(
            !endpoints.controller_names.is_empty(),
            "controller.listener.names must contain at least one value when running KRaft with \
             just the broker role",
        )?;
        require(
            endpoints.controllers.is_empty(),
            "controller.listener.names must not contain a value appearing in the 'listeners' \
             configuration when running KRaft with just the broker role",
        )?;
        let mut names = endpoints.controller_names.iter();
        match names.find(|name| endpoints.protocol(name).is_none()) {
            Some(name) => Err(ConfigError::invalid_config(format!(
                "Controller listener with name {name} defined in controller.listener.names not \
                 found in listener.security.protocol.map  (an explicit security mapping for each \
                 controller listener is required if listener.security.protocol.map is non-empty, \
                 or if there are security protocols other than PLAINTEXT in use)"
            ))),
            None => Ok(()),
        }
    }

    fn check_advertised(&self) -> Result<(), ConfigError> {
        let endpoints = &self.endpoints;
        let names = |endpoints: &[Endpoint]| -> Vec<String> {
            endpoints.iter().map(|it| it.listener.clone()).collect()
        };
        let advertised = names(&endpoints.advertised);
        let listening = [names(&endpoints.listeners), names(&endpoints.controllers)].concat();
        require(
            !advertised.is_empty(),
            "There must be at least one broker advertised listener. Perhaps all listeners appear \
             in controller.listener.names?",
        )?;
        require(
            advertised.contains(&endpoints.inter_broker),
            &format!(
                "inter.broker.listener.name must be a listener name defined in \
                 advertised.listeners. The valid options based on currently configured listeners \
                 are {}",
                advertised.join(",")
            ),
        )?;
        require(
            advertised.iter().all(|name| listening.contains(name)),
            &format!(
                "advertised.listeners listener names must be equal to or a subset of the ones \
                 defined in listeners. Found {}. The valid options based on the current \
                 configuration are {}",
                advertised.join(","),
                listening.join(",")
            ),
        )
    }

    fn check_security(&self) -> Result<(), ConfigError> {
        let protocol = self.endpoints.protocol(&self.endpoints.inter_broker);
        if !protocol.is_some_and(SecurityProtocol::uses_sasl) {
            return Ok(());
        }
        let seen = self.for_listener(&self.endpoints.inter_broker, None)?;
        require(
            seen.sasl_enabled_mechanisms
                .contains(&self.sasl_mechanism_inter_broker_protocol),
            "sasl.mechanism.inter.broker.protocol must be included in sasl.enabled.mechanisms \
             when SASL is used for inter-broker communication",
        )
    }

    fn check_connections(&self) -> Result<(), ConfigError> {
        require(
            self.queued_max_request_bytes <= 0
                || self.queued_max_request_bytes >= i64::from(self.socket_request_max_bytes),
            "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
        )?;
        let limits = self.connections_per_address()?;
        require(
            self.max_connections_per_ip != 0 || !limits.is_empty(),
            "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides \
             property is set.",
        )?;
        let delay = i64::from(self.connection_failed_authentication_delay_ms);
        require(
            self.connections_max_idle_ms < 0 || delay < self.connections_max_idle_ms,
            &format!(
                "connection.failed.authentication.delay.ms={delay} should always be less than \
                 connections.max.idle.ms={} to prevent failed authentication responses from \
                 timing out",
                self.connections_max_idle_ms
            ),
        )
    }

    /// Checks the heartbeat intervals, session timeouts and other limits of groups against each
    /// other (`GroupCoordinatorConfig`, `ShareGroupConfig`).
    fn check_groups(&self) -> Result<(), ConfigError> {
        if !self.serves_group_protocol("classic") {
            return Err(ConfigError::invalid_config(
                "Disabling the 'classic' protocol is not supported.",
            ));
        }
        for kind in ["consumer", "share", "streams"] {
            let name = |rest: &str| format!("group.{kind}.{rest}");
            let heartbeat = name("heartbeat.interval.ms");
            let session = name("session.timeout.ms");
            for (own, span) in [
                (&heartbeat, "heartbeat.interval.ms"),
                (&session, "session.timeout.ms"),
                (&name("assignment.interval.ms"), "assignment.interval.ms"),
            ] {
                let least = name(&format!("min.{span}"));
                let most = name(&format!("max.{span}"));
                self.require_at_least(&most, &least)?;
                self.require_at_least(own, &least)?;
                self.require_at_most(own, &most)?;
            }
            if self.integer_value(&heartbeat) >= self.integer_value(&session) {
                return Err(ConfigError::invalid_config(format!(
                    "{heartbeat} must be less than {session}"
                )));
            }
        }
        self.check_share_groups()?;
        self.require_at_most(
            "group.streams.num.standby.replicas",
            "group.streams.max.standby.replicas",
        )?;
        self.require_at_most(
            "group.streams.num.warmup.replicas",
            "group.streams.max.warmup.replicas",
        )?;
        self.require_at_least(
            "group.streams.task.offset.interval.ms",
            "group.streams.min.task.offset.interval.ms",
        )?;
        self.check_assignors()
    }

    fn check_share_groups(&self) -> Result<(), ConfigError> {
        let names = |rest: &str| ["min.", "", "max."].map(|it| format!("group.share.{it}{rest}"));
        for rest in ["delivery.count.limit", "partition.max.record.locks"] {
            let [least, own, most] = names(rest);
            // Check the maximum only if it is set. Kafka 4.1 has no such option, and a
            // configuration that is valid there must stay valid.
            if self.given.contains_key(&most) {
                self.require_at_least(&most, &own)?;
            }
            self.require_at_least(&own, &least)?;
        }
        let [least, own, most] = names("record.lock.duration.ms");
        self.require_at_least(&own, &least)?;
        self.require_at_least(&most, &own)?;
        self.require_at_least("group.share.max.share.sessions", "group.share.max.size")
    }

    pub(super) fn integer_value(&self, name: &str) -> Option<i64> {
        self.value_text(name).and_then(|text| text.parse().ok())
    }

    fn require_at_least(&self, name: &str, minimum: &str) -> Result<(), ConfigError> {
        if self.integer_value(name) < self.integer_value(minimum) {
            Err(ConfigError::invalid_config(format!(
                "{name} must be greater than or equal to {minimum}"
            )))
        } else {
            Ok(())
        }
    }

    fn require_at_most(&self, name: &str, maximum: &str) -> Result<(), ConfigError> {
        if self.integer_value(name) > self.integer_value(maximum) {
            Err(ConfigError::invalid_config(format!(
                "{name} must be less than or equal to {maximum}"
            )))
        } else {
            Ok(())
        }
    }

    fn check_assignors(&self) -> Result<(), ConfigError> {
        let [consumer, share] = [&self.group_consumer_assignors, &self.group_share_assignors];
        let unknown = |known: &'static [&str]| {
            move |name: &&String| !known.contains(&name.trim_start_matches(ASSIGNOR_PACKAGE))
        };
        let stranger = consumer.iter().find(unknown(CONSUMER_ASSIGNORS));
        let stranger = stranger.or_else(|| share.iter().find(unknown(SHARE_ASSIGNORS)));
        let mut streams = self.group_streams_assignors.iter();
        if let Some(name) = stranger.or_else(|| streams.find(unknown(STREAMS_ASSIGNORS))) {
            let error = ConfigError::invalid_config(format!("Class {name} cannot be found"));
            return Err(error.with_mistake(Mistake::UnknownClass(name.clone())));
        }
        match share.len() {
            1 => Ok(()),
            count => Err(ConfigError::invalid_config(format!(
                "group.share.assignors must contain exactly one assignor, but found {count}"
            ))),
        }
    }

    /// Checks the compression codecs of internal topics: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
    fn check_codecs(&self) -> Result<(), ConfigError> {
        let codecs = [
            self.offsets_topic_compression_codec,
            self.share_coordinator_state_topic_compression_codec,
        ];
        match codecs.iter().find(|codec| !(0..=4).contains(*codec)) {
            Some(codec) => Err(ConfigError::invalid_config(format!(
                "Unknown compression type id: {codec}"
            ))),
            None => Ok(()),
        }
    }

    fn check_early_listeners(&self) -> Result<(), ConfigError> {
        let endpoints = &self.endpoints;
        let listening = endpoints.listeners.iter().chain(&endpoints.controllers);
        let known = listening
            .map(|it| &it.listener)
            .chain(&endpoints.controller_names);
        let known: Vec<&String> = known.collect();
        let early = parse_listener_names(self.early_start_listeners.as_deref());
        match early.iter().find(|name| !known.contains(name)) {
            Some(name) => Err(ConfigError::invalid_config(format!(
                "early.start.listeners contains listener {name}, but this is not contained in \
                 listeners or controller.listener.names"
            ))),
            None => Ok(()),
        }
    }

    fn check_bootstrap_servers(&self) -> Result<(), ConfigError> {
        let bad = |server: &&String| split_host_and_port(server).is_none();
        match self.controller_quorum_bootstrap_servers.iter().find(bad) {
            Some(server) => Err(ConfigError::invalid_config(format!(
                "Failed to parse host name from {server} for the configuration \
                 controller.quorum.bootstrap.servers. Each entry should be in the form \
                 \"{{host}}:{{port}}\""
            ))),
            None => Ok(()),
        }
    }
}

fn require(holds: bool, message: &str) -> Result<(), ConfigError> {
    if holds {
        Ok(())
    } else {
        Err(ConfigError::requirement_failed(message))
    }
}

/// The supported assignors, by their short names and by the names of Kafka's classes.
const CONSUMER_ASSIGNORS: &[&str] = &["uniform", "range", "UniformAssignor", "RangeAssignor"];
const SHARE_ASSIGNORS: &[&str] = &["simple", "SimpleAssignor"];
const STREAMS_ASSIGNORS: &[&str] = &[
    STREAMS_ASSIGNOR,
    "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor",
];
const ASSIGNOR_PACKAGE: &str = "org.apache.kafka.coordinator.group.assignor.";
