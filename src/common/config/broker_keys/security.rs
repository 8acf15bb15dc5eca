//! The options of authorization, SASL and TLS.

macro_rules! security_keys {
    ($next:ident! $($others:tt)*) => { $next! { $($others)*
    // Authorization, principals, delegation tokens
    /// The class that authorizes requests. `org.apache.kafka.metadata.authorizer.StandardAuthorizer`
    /// enforces [ACLs](../secure/authorization.md); other classes are not supported.
    "authorizer.class.name" authorizer_class_name: String = "", NonNullText, ReadOnly;
    /// The Java class that derives the principal of a connection.
    "principal.builder.class": Class =
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        Any, PerBroker, Java;
    /// The secret with which all nodes of the cluster sign delegation tokens. Without one, tokens
    /// are disabled.
    "delegation.token.secret.key"
        delegation_token_secret_key: Option<Password> = Null, Any, ReadOnly;
    /// The memory limit for all delegation tokens. One requester may use a quarter of it.
    "delegation.token.memory.max.bytes"
        delegation_token_memory_max_bytes: i64 = "33554432", AtLeast(1), ReadOnly, Own;
    /// The longest time for which a delegation token can be renewed.
    "delegation.token.max.lifetime.ms"
        delegation_token_max_lifetime_ms: i64 = "604800000", AtLeast(1), ReadOnly;
    /// The time after which a delegation token must be renewed.
    "delegation.token.expiry.time.ms"
        delegation_token_expiry_time_ms: i64 = "86400000", AtLeast(1), ReadOnly;
    /// The interval at which the controller removes expired delegation tokens.
    "delegation.token.expiry.check.interval.ms"
        delegation_token_expiry_check_interval_ms: i64 = "3600000", AtLeast(1), ReadOnly;
    /// The Java classes that provide security algorithms.
    "security.providers": Option<String> = Null, Any, ReadOnly, Java;

    // SASL
    /// The SASL mechanisms that clients may use: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER.
    "sasl.enabled.mechanisms" sasl_enabled_mechanisms: Vec<String> = "GSSAPI", Any, PerBroker;
    /// The SASL mechanism between brokers.
    "sasl.mechanism.inter.broker.protocol"
        sasl_mechanism_inter_broker_protocol: String = "GSSAPI", Any, PerBroker;
    /// The SASL mechanism for connections to controllers.
    "sasl.mechanism.controller.protocol"
        sasl_mechanism_controller_protocol: String = "GSSAPI", Any, ReadOnly;
    /// The JAAS entry with the credentials of a listener and mechanism.
    "sasl.jaas.config" sasl_jaas_config: Option<Password> = Null, Any, PerBroker;
    /// The class that checks the credentials of clients.
    "sasl.server.callback.handler.class": Option<Class> = Null, Any, ReadOnly;
    /// The class that supplies the credentials of this node.
    "sasl.client.callback.handler.class": Option<Class> = Null, Any, ReadOnly;
    /// The class that obtains the token of this node.
    "sasl.login.callback.handler.class": Option<Class> = Null, Any, ReadOnly;
    /// The class with which this node logs in.
    "sasl.login.class": Option<Class> = Null, Any, ReadOnly;
    /// The time that a connection to the token issuer may take; 10 seconds if it is not set.
    "sasl.login.connect.timeout.ms": Option<i32> = Null, Any, ReadOnly;
    /// The time limit for a response of the token issuer; 10 seconds if it is not set.
    "sasl.login.read.timeout.ms": Option<i32> = Null, Any, ReadOnly;
    /// The token of this node is renewed at the latest this long before it expires.
    "sasl.login.refresh.buffer.seconds": i16 = "300", Any, PerBroker, Inert;
    /// The shortest time between two renewals of the token of this node.
    "sasl.login.refresh.min.period.seconds": i16 = "60", Any, PerBroker, Inert;
    /// The share of its lifetime after which the token of this node is renewed.
    "sasl.login.refresh.window.factor": f64 = "0.8", Any, PerBroker;
    /// The random share of its lifetime by which the token of this node is renewed later.
    "sasl.login.refresh.window.jitter": f64 = "0.05", Any, PerBroker, Inert;
    /// The first delay after a failed request to the token issuer.
    "sasl.login.retry.backoff.ms": i64 = "100", Any, ReadOnly;
    /// The longest delay after a failed request to the token issuer.
    "sasl.login.retry.backoff.max.ms": i64 = "10000", Any, ReadOnly;
    /// The Kerberos service name of the brokers.
    "sasl.kerberos.service.name": Option<String> = Null, Any, PerBroker, Kerberos;
    /// The rules that map Kerberos principals to short names.
    "sasl.kerberos.principal.to.local.rules": Vec<String> = "DEFAULT", Any, PerBroker, Kerberos;
    /// The path of the `kinit` command.
    "sasl.kerberos.kinit.cmd": String = "/usr/bin/kinit", Any, PerBroker, Kerberos;
    /// The shortest time in milliseconds between two Kerberos logins.
    "sasl.kerberos.min.time.before.relogin": i64 = "60000", Any, PerBroker, Kerberos;
    /// The random part of the time until a Kerberos ticket is renewed.
    "sasl.kerberos.ticket.renew.jitter": f64 = "0.05", Any, PerBroker, Kerberos;
    /// The share of its lifetime after which a Kerberos ticket is renewed.
    "sasl.kerberos.ticket.renew.window.factor": f64 = "0.8", Any, PerBroker, Kerberos;
    /// The URL or file with the keys that verify the tokens of clients.
    "sasl.oauthbearer.jwks.endpoint.url": Option<String> = Null, Any, ReadOnly;
    /// A file with a bearer token for the JWKS endpoint. It is read again for each request.
    "sasl.oauthbearer.jwks.endpoint.token.file": Option<String> = Null, Any, ReadOnly, Own;
    /// The interval at which the keys that verify tokens are fetched again.
    "sasl.oauthbearer.jwks.endpoint.refresh.ms": i64 = "3600000", Any, ReadOnly;
    /// The first delay after the keys that verify tokens could not be fetched.
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms": i64 = "100", Any, ReadOnly;
    /// The longest delay after the keys that verify tokens could not be fetched.
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": i64 = "10000", Any, ReadOnly;
    /// The audiences of which the token of a client must name one.
    "sasl.oauthbearer.expected.audience": Option<Vec<String>> = Null, Any, ReadOnly;
    /// The issuer that the token of a client must name.
    "sasl.oauthbearer.expected.issuer": Option<String> = Null, Any, ReadOnly;
    /// Whether tokens for any audience are accepted if `sasl.oauthbearer.expected.audience` is not set.
    "sasl.oauthbearer.allow.unverified.audience": bool = "false", Any, ReadOnly;
    /// Whether `sasl.oauthbearer.expected.issuer` may be left out without a warning.
    "sasl.oauthbearer.allow.unverified.issuer": bool = "false", Any, ReadOnly;
    /// The allowed difference between the clocks of the token issuer and the broker.
    "sasl.oauthbearer.clock.skew.seconds": i32 = "30", Any, ReadOnly;
    /// The claim of a token that contains its scope.
    "sasl.oauthbearer.scope.claim.name": String = "scope", Any, ReadOnly, Inert;
    /// The claim of a token that contains the principal.
    "sasl.oauthbearer.sub.claim.name": String = "sub", Any, ReadOnly;
    /// The class that validates the tokens of clients.
    "sasl.oauthbearer.jwt.validator.class": Class =
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", Any, ReadOnly;
    /// The class that obtains the token of this node.
    "sasl.oauthbearer.jwt.retriever.class": Class =
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", Any, ReadOnly;
    /// The URL from which this node obtains its token.
    "sasl.oauthbearer.token.endpoint.url": Option<String> = Null, Any, ReadOnly;
    /// The scope of the token that this node requests.
    "sasl.oauthbearer.scope": Option<String> = Null, Any, ReadOnly;
    /// The client id with which this node requests its token.
    "sasl.oauthbearer.client.credentials.client.id": Option<String> = Null, Any, ReadOnly;
    /// The client secret with which this node requests its token.
    "sasl.oauthbearer.client.credentials.client.secret": Option<Password> =
        Null, Any, ReadOnly;
    /// The algorithm with which this node signs its JWT assertion.
    "sasl.oauthbearer.assertion.algorithm": String =
        "RS256", OneOfAnyCase(&["ES256", "RS256"]), ReadOnly, Assertions;
    /// The audience in the JWT assertion of this node.
    "sasl.oauthbearer.assertion.claim.aud": Option<String> = Null, Any, ReadOnly, Assertions;
    /// The time for which the JWT assertion of this node is valid.
    "sasl.oauthbearer.assertion.claim.exp.seconds": i32 = "300", Between(0, 86_400), ReadOnly, Assertions;
    /// The issuer in the JWT assertion of this node.
    "sasl.oauthbearer.assertion.claim.iss": Option<String> = Null, Any, ReadOnly, Assertions;
    /// Whether the JWT assertion of this node has a unique id.
    "sasl.oauthbearer.assertion.claim.jti.include": bool = "false", Any, ReadOnly, Assertions;
    /// The time before its creation from which the JWT assertion of this node is valid.
    "sasl.oauthbearer.assertion.claim.nbf.seconds": i32 = "60", Between(0, 3600), ReadOnly, Assertions;
    /// The subject in the JWT assertion of this node.
    "sasl.oauthbearer.assertion.claim.sub": Option<String> = Null, Any, ReadOnly, Assertions;
    /// A file that contains the JWT assertion of this node.
    "sasl.oauthbearer.assertion.file": Option<String> = Null, Any, ReadOnly, Assertions;
    /// The file with the private key that signs the JWT assertion of this node.
    "sasl.oauthbearer.assertion.private.key.file": Option<String> = Null, Any, ReadOnly, Assertions;
    /// The passphrase of the private key that signs the JWT assertion.
    "sasl.oauthbearer.assertion.private.key.passphrase": Option<Password> =
        Null, Any, ReadOnly, Assertions;
    /// A file with further headers and claims of the JWT assertion of this node.
    "sasl.oauthbearer.assertion.template.file": Option<String> = Null, Any, ReadOnly, Assertions;

    // TLS
    /// Whether clients must present a certificate (`required`), or may do so (`requested`).
    "ssl.client.auth": String = "none", OneOf(&["required", "requested", "none"]), PerBroker;
    /// The TLS versions that are allowed.
    "ssl.enabled.protocols": Vec<String> = "TLSv1.2,TLSv1.3", Any, PerBroker;
    /// The highest TLS version if `ssl.enabled.protocols` is empty.
    "ssl.protocol": String = "TLSv1.3", Any, PerBroker;
    /// The cipher suites that are allowed. Empty allows all that are secure.
    "ssl.cipher.suites": Vec<String> = "", Any, PerBroker;
    /// How this node checks the host name in the certificate of a server. Empty disables the check.
    "ssl.endpoint.identification.algorithm": String = "https", Any, PerBroker;
    /// The format of the key store: PEM, or JKS or PKCS12 for a file in either of these two.
    "ssl.keystore.type": String = "JKS", Any, PerBroker;
    /// The file with the private key and the certificate of this node.
    "ssl.keystore.location": Option<String> = Null, Any, PerBroker;
    /// The password of the key store.
    "ssl.keystore.password": Option<Password> = Null, Any, PerBroker;
    /// The password of the private key.
    "ssl.key.password" ssl_key_password: Option<Password> = Null, Any, PerBroker;
    /// The private key in PEM format, in place of a key store.
    "ssl.keystore.key": Option<Password> = Null, Any, PerBroker;
    /// The certificate chain in PEM format, in place of a key store.
    "ssl.keystore.certificate.chain": Option<Password> = Null, Any, PerBroker;
    /// The format of the trust store: PEM, or JKS or PKCS12 for a file in either of these two.
    "ssl.truststore.type": String = "JKS", Any, PerBroker;
    /// The file with the trusted certificates.
    "ssl.truststore.location": Option<String> = Null, Any, PerBroker;
    /// The password of the trust store.
    "ssl.truststore.password": Option<Password> = Null, Any, PerBroker;
    /// The trusted certificates in PEM format, in place of a trust store.
    "ssl.truststore.certificates": Option<Password> = Null, Any, PerBroker;
    /// The rules that map the name in the certificate of a client to a principal.
    "ssl.principal.mapping.rules": String = "DEFAULT", Any, ReadOnly;
    /// Whether a new certificate may have another distinguished name while the node runs.
    "ssl.allow.dn.changes": bool = "false", Any, ReadOnly;
    /// Whether a new certificate may lack alternative names of the old one while the node runs.
    "ssl.allow.san.changes": bool = "false", Any, ReadOnly;
    /// The Java class that creates TLS engines.
    "ssl.engine.factory.class": Option<Class> = Null, Any, PerBroker, Java;
    /// The algorithm of the Java key manager.
    "ssl.keymanager.algorithm": String = "SunX509", Any, PerBroker, Java;
    /// The algorithm of the Java trust manager.
    "ssl.trustmanager.algorithm": String = "PKIX", Any, PerBroker, Java;
    /// The Java security provider for TLS.
    "ssl.provider": Option<String> = Null, Any, PerBroker, Java;
    /// The Java random number generator for TLS.
    "ssl.secure.random.implementation": Option<String> = Null, Any, PerBroker, Java;
    } };
}
