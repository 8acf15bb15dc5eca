//! The options that identify a node, its roles and its listeners, and those of connections and
//! requests.

macro_rules! node_keys {
    ($next:ident! $($others:tt)*) => { $next! { $($others)*
    // Identity, roles, listeners
    /// The id of this node, unique among all brokers and controllers of the cluster. Without it
    /// and `broker.id`, the id is 1; a new member of a cluster must set it.
    "node.id" node_id: i32 = Required, AtLeast(0), ReadOnly;
    /// The former name of `node.id`. If both are set, they must be equal.
    "broker.id" broker_id: i32 = "-1", Any, ReadOnly;
    /// The roles of this node: `broker`, `controller` or both. Without it, a node has both.
    "process.roles"
        process_roles: Vec<String> = Required, OneOf(&["broker", "controller"]), ReadOnly;
    /// The rack of this broker. Replicas are spread over racks, and clients can prefer their own.
    "broker.rack" broker_rack: Option<String> = Null, Any, ReadOnly;
    /// The addresses to listen on, each as `NAME://host:port`; without a host, every interface.
    "listeners" listeners: String = "PLAINTEXT://:9092", Any, PerBroker;
    /// The addresses that clients connect to, by default those of `listeners`. For an address
    /// without a host, a client gets the address that it connected to.
    "advertised.listeners" advertised_listeners: Option<String> = Null, Any, ReadOnly;
    /// The security protocol of each listener, as `NAME:PROTOCOL`.
    "listener.security.protocol.map"
        listener_security_protocol_map: String =
            "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
            Any, PerBroker;
    /// The listener through which brokers connect to each other.
    "inter.broker.listener.name" inter_broker_listener_name: Option<String> = Null, Any, ReadOnly;
    /// The security protocol between brokers, if `inter.broker.listener.name` is not set.
    "security.inter.broker.protocol"
        security_inter_broker_protocol: String =
            "PLAINTEXT", OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), ReadOnly;
    /// The listeners that serve controllers. They do not serve clients.
    "controller.listener.names" controller_listener_names: Option<String> = Null, Any, ReadOnly;
    /// The names of the providers that fill [placeholders](../deploy/configure.md#secrets).
    "config.providers": Vec<String> = "", Any, ClusterWide;
    /// The address of the HTTP server for metrics and health checks, as `host:port`; without a host,
    /// every interface. If it is empty, the node has no such server. `--metrics` sets this option.
    "http.address" http_address: String = "", Any, ReadOnly, Own;
    /// The address of the [schema registry](../develop/schemas.md), as `host:port`; without a host,
    /// every interface. If it is empty, the node serves no registry.
    "schema.registry.address" schema_registry_address: String = "", Any, ReadOnly, Own;
    /// The listener whose TLS and authentication settings the schema registry uses; by default the
    /// most secure one.
    "schema.registry.listener.name" schema_registry_listener_name: String = "", Any, ReadOnly, Own;
    /// A second address of the schema registry, at which every client is `User:ANONYMOUS`. It serves
    /// applications while you [secure a cluster](../secure/security.md), and needs a listener without logins.
    "schema.registry.anonymous.address"
        schema_registry_anonymous_address: String = "", Any, ReadOnly, Own;
    /// The unauthenticated listener whose TLS settings `schema.registry.anonymous.address` uses; by
    /// default one without TLS.
    "schema.registry.anonymous.listener.name"
        schema_registry_anonymous_listener_name: String = "", Any, ReadOnly, Own;
    /// The compatibility level of the schema registry, unless a client has set one. Give all brokers the same.
    "schema.compatibility.level" schema_compatibility_level: String = "backward",
        OneOfAnyCase(&[
            "none", "backward", "backward_transitive", "forward", "forward_transitive", "full", "full_transitive"
        ]), ReadOnly, Own;
    /// The address of the [console](../monitor/console.md), as `host:port`; without a host,
    /// every interface. If it is empty, the node serves no console.
    "console.address" console_address: String = "", Any, ReadOnly, Own;
    /// The listener whose TLS and authentication settings the console uses; by default the most
    /// secure one.
    "console.listener.name" console_listener_name: String = "", Any, ReadOnly, Own;
    /// Whether a console without authentication may listen on non-loopback addresses.
    "console.allow.anonymous" console_allow_anonymous: bool = "false", Any, ReadOnly, Own;
    /// Whether the console refuses all changes.
    "console.read.only" console_read_only: bool = "false", Any, ReadOnly, Own;
    /// The host names by which browsers reach the console, besides `localhost`, the advertised hosts of
    /// this node, and the host in `console.address`.
    "console.allowed.hosts" console_allowed_hosts: Vec<String> = "", Any, ReadOnly, Own;
    /// The path under which a proxy serves the console, such as `/kafka`.
    "console.base.path" console_base_path: String = "", Any, ReadOnly, Own;
    /// A YAML file with topics, groups, users, ACLs, quotas and schemas, which a broker creates or
    /// updates when it starts, and whenever the file changes.
    "declared.resources.file" declared_resources_file: String = "", Any, ReadOnly, Own;
    /// Whether the passwords, ACLs and quotas that this file has created are deleted when they leave
    /// it.
    "declared.resources.revoke.enable"
        declared_resources_revoke_enable: bool = "false", Any, ReadOnly, Own;
    /// How long a starting broker without partitions waits for the other brokers that declared topics
    /// need. It then serves clients, and creates these topics when enough brokers have joined.
    "declared.resources.wait.ms"
        declared_resources_wait_ms: i32 = "30000", AtLeast(0), ReadOnly, Own;
    /// The listeners that open before the authorizer is ready. Here these are always the
    /// controller listeners.
    "early.start.listeners" early_start_listeners: Option<String> = Null, Any, ReadOnly, Inert;
    /// The controllers, each as `id@host:port`. A node without it and without
    /// `controller.listener.names` is a cluster of its own. The ids cannot change once there are several.
    "controller.quorum.voters" controller_quorum_voters: Vec<String> = "", NonEmptyList, ReadOnly;
    /// The addresses from which a node learns the controllers. A single node needs none.
    "controller.quorum.bootstrap.servers"
        controller_quorum_bootstrap_servers: Vec<String> = "", NonEmptyList, ReadOnly;
    /// Whether a starting controller of a dynamic quorum adds itself to the voters.
    "controller.quorum.auto.join.enable"
        controller_quorum_auto_join_enable: bool = "false", Any, ReadOnly;
    /// A starting broker exits if no controller has registered it for this long.
    "initial.broker.registration.timeout.ms"
        initial_broker_registration_timeout_ms: i32 = "60000", Any, ReadOnly;
    /// The interval at which a broker sends heartbeats to the controller.
    "broker.heartbeat.interval.ms" broker_heartbeat_interval_ms: i32 = "2000", Any, ReadOnly;
    /// The controller fences a broker from which no heartbeat has come for this long.
    "broker.session.timeout.ms" broker_session_timeout_ms: i32 = "9000", Any, ReadOnly;
    /// Whether the controller fences a broker as soon as its process has exited, which speeds up
    /// failover and restarts. If false, it waits for `broker.session.timeout.ms`, and brokers do
    /// not delay Metadata responses for an expected election.
    "broker.exit.detection.enable"
        broker_exit_detection_enable: bool = "true", Any, ReadOnly, Own;
    /// Whether this broker tries to connect to a leader that does not respond, and reports the result
    /// to the controller. On such reports, [an unreachable
    /// broker](../operate/failures.md#a-broker-that-others-cannot-reach) gives up its partitions.
    "broker.reachability.check.enable"
        broker_reachability_check_enable: bool = "true", Any, ReadOnly, Own;
    /// Whether a stopping broker hands its partitions to other brokers first.
    "controlled.shutdown.enable"
        controlled_shutdown_enable: bool = "true", Any, ReadOnly;
    /// A starting node exits if it is not ready after this long.
    "server.max.startup.time.ms": i64 =
        "9223372036854775807", AtLeast(0), ReadOnly, Internal, Inert;

    // Network and requests
    /// The number of network threads of each listener. See `node.worker.threads`.
    "num.network.threads": i32 = "3", AtLeast(1), ClusterWide, Inert;
    /// The number of threads that execute requests. See `node.worker.threads`.
    "num.io.threads": i32 = "8", AtLeast(1), ClusterWide, Inert;
    /// The number of threads for background work. Here background work shares all cores.
    "background.threads": i32 = "10", AtLeast(1), ClusterWide, Inert;
    /// The number of requests in progress at which the node stops reading from connections.
    "queued.max.requests" queued_max_requests: i32 = "500", AtLeast(1), ReadOnly;
    /// The bytes of requests in memory at which the node stops reading; -1 for no limit.
    "queued.max.request.bytes" queued_max_request_bytes: i64 = "-1", Any, ReadOnly;
    /// The memory available to this node, which determines its [limits](limits.md); -1 uses the
    /// cgroup limit or the machine's memory.
    "node.memory.bytes" node_memory_bytes: i64 = "-1", AtLeast(-1), ReadOnly, Own;
    /// The number of threads that serve connections; 0 for one for each core that the process may
    /// use. `barnabas dev` ignores it.
    "node.worker.threads" node_worker_threads: i32 = "0", Between(0, 1024), ReadOnly, Own;
    /// The most memory that one request may need, apart from its frame; -1 for a quarter of
    /// `node.memory.bytes`, up to 192 MiB.
    "request.memory.max.bytes" request_memory_max_bytes: i64 = "-1", AtLeast(-1), ReadOnly, Own;
    /// The largest request in bytes. A connection that sends a larger one is closed.
    "socket.request.max.bytes" socket_request_max_bytes: i32 = "104857600", AtLeast(1), ReadOnly;
    /// The size of the send buffer of a connection. If it is not set, or -1, the system decides.
    "socket.send.buffer.bytes" socket_send_buffer_bytes: i32 = "102400", Any, ReadOnly;
    /// The size of the receive buffer of a connection. If it is not set, or -1, the system decides.
    "socket.receive.buffer.bytes" socket_receive_buffer_bytes: i32 = "102400", Any, ReadOnly;
    /// The number of new connections that may wait until a listener accepts them.
    "socket.listen.backlog.size" socket_listen_backlog_size: i32 = "50", AtLeast(1), ReadOnly;
    /// The time limit for the first attempt to connect to another node.
    "socket.connection.setup.timeout.ms": i64 = "10000", Any, ReadOnly, Inert;
    /// The upper bound for the time limit of repeated attempts to connect to another node.
    "socket.connection.setup.timeout.max.ms": i64 = "30000", Any, ReadOnly, Inert;
    /// The limit of open connections on the broker or, with a listener prefix, on a listener.
    "max.connections" max_connections: i32 = "2147483647", AtLeast(0), ClusterWide;
    /// The limit of open connections from one IP address.
    "max.connections.per.ip" max_connections_per_ip: i32 = "2147483647", AtLeast(0), ClusterWide;
    /// Connection limits for single IP addresses or host names, each as `address:number`.
    "max.connections.per.ip.overrides"
        max_connections_per_ip_overrides: String = "", Any, ClusterWide;
    /// The limit of new connections a second on the broker or, with a prefix, on a listener.
    "max.connection.creation.rate"
        max_connection_creation_rate: i32 = "2147483647", AtLeast(0), ClusterWide;
    /// The broker closes a connection that has been idle for this long.
    "connections.max.idle.ms" connections_max_idle_ms: i64 = "600000", Any, ReadOnly;
    /// A SASL client must authenticate again after this long; 0 for never.
    "connections.max.reauth.ms": i64 = "0", Any, ReadOnly;
    /// The delay before the broker closes a connection whose authentication has failed.
    "connection.failed.authentication.delay.ms"
        connection_failed_authentication_delay_ms: i32 = "100", AtLeast(0), ReadOnly;
    /// The time that this broker waits for another one during a transaction.
    "request.timeout.ms" request_timeout_ms: i32 = "30000", Any, ReadOnly;
    /// The time that a request to another controller may take.
    "controller.socket.timeout.ms": i32 = "30000", Any, ReadOnly, Inert;
    /// The largest response to a fetch request in bytes, even if the client requests more.
    "fetch.max.bytes" fetch_max_bytes: i32 = "57671680", AtLeast(1024), ReadOnly;
    /// The number of fetch sessions that the broker keeps for clients and followers.
    "max.incremental.fetch.session.cache.slots"
        max_incremental_fetch_session_cache_slots: i32 = "1000", AtLeast(0), ReadOnly;
    /// The largest number of partitions in one response to DescribeTopicPartitions.
    "max.request.partition.size.limit"
        max_request_partition_size_limit: i32 = "2000", AtLeast(1), ReadOnly;
    /// The largest record batch in bytes, after compression; the default of `max.message.bytes`.
    "message.max.bytes" message_max_bytes: i32 = "1048588", AtLeast(0), ClusterWide;
    /// The largest record of a compressed batch in bytes, after decompression.
    "max.decompressed.message.bytes": i32 = "2147483639", Between(1, 2_147_483_639), ClusterWide;
    /// The largest token in bytes that a client may send during SASL authentication.
    "sasl.server.max.receive.size" sasl_server_max_receive_size: i32 = "524288", Any, ReadOnly;
    /// The largest push of client metrics in bytes.
    "telemetry.max.bytes" telemetry_max_bytes: i32 = "1048576", AtLeast(1), ReadOnly;
    /// The number of finished fetch requests after which waiting lists are purged.
    "fetch.purgatory.purge.interval.requests": i32 = "1000", Any, ReadOnly, Inert;
    /// The number of finished produce requests after which waiting lists are purged.
    "producer.purgatory.purge.interval.requests": i32 = "1000", Any, ReadOnly, Inert;
    /// The number of finished DeleteRecords requests after which waiting lists are purged.
    "delete.records.purgatory.purge.interval.requests": i32 = "1", Any, ReadOnly, Inert;
    /// The number of finished share fetch requests after which waiting lists are purged.
    "share.fetch.purgatory.purge.interval.requests": i32 = "1000", Any, ReadOnly, Inert;
    /// Whether clients may use API versions that are still in development.
    "unstable.api.versions.enable": bool = "false", Any, ReadOnly, Internal, Inert;
    /// Whether feature levels may be finalized that are still in development.
    "unstable.feature.versions.enable": bool = "false", Any, ReadOnly, Internal, Inert;
    } };
}
