//! The current options of a running node.

use std::sync::Arc;

use parking_lot::RwLock;

use super::broker_keys::BrokerConfig;
use super::describe::ConfigLayers;
use super::listener_changes;
use super::listeners::SecurityProtocol;

/// The options of a node: those it started with, and the current ones.
pub struct Options {
    startup_config: BrokerConfig,
    current: RwLock<Arc<EffectiveOptions>>,
}

const MOVE_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";

/// How the options of a node differ from earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionChange {
    None,
    /// Only the rates of replication and of moves between log directories.
    Rates,
    Others,
}

/// The current options, and the layers that they come from.
pub struct EffectiveOptions {
    pub layers: ConfigLayers,
    pub config: BrokerConfig,
}

impl EffectiveOptions {
    /// The number of bytes per second at which replicas may move between log directories.
    pub fn replica_move_bytes_per_second(&self) -> i64 {
        self.rate(MOVE_RATE)
    }

    /// The number of bytes per second that this broker may send for throttled replicas.
    pub fn leader_bytes_per_second(&self) -> i64 {
        self.rate(LEADER_RATE)
    }

    /// The number of bytes per second that this broker may fetch for throttled replicas.
    pub fn follower_bytes_per_second(&self) -> i64 {
        self.rate(FOLLOWER_RATE)
    }

    /// Compares the options that were set at run time.
    pub fn change_since(&self, earlier: &Self) -> OptionChange {
        let mut change = OptionChange::None;
        for (now, before) in [
            (&self.layers.cluster, &earlier.layers.cluster),
            (&self.layers.node, &earlier.layers.node),
        ] {
            let names = now.keys().chain(before.keys());
            for name in names.filter(|it| now.get(*it) != before.get(*it)) {
                if ![MOVE_RATE, LEADER_RATE, FOLLOWER_RATE].contains(&name.as_str()) {
                    return OptionChange::Others;
                }
                change = OptionChange::Rates;
            }
        }
        change
    }

    /// The value for this broker takes precedence over the one for all brokers.
    fn rate(&self, name: &str) -> i64 {
        let ConfigLayers { node, cluster, .. } = &self.layers;
        let set = node.get(name).or_else(|| cluster.get(name));
        set.and_then(|text| text.trim().parse().ok())
            .unwrap_or(i64::MAX)
    }
}

impl Options {
    /// Creates the options of a node for which nothing was set at run time.
    pub fn new(file: BrokerConfig) -> Self {
        let layers = ConfigLayers {
            file: file.given.clone(),
            ..ConfigLayers::default()
        };
        let current = EffectiveOptions {
            layers,
            config: file.clone(),
        };
        Self {
            startup_config: file,
            current: RwLock::new(Arc::new(current)),
        }
    }

    /// The options that the node started with, for options that cannot change at run time.
    #[inline]
    pub fn startup_config(&self) -> &BrokerConfig {
        &self.startup_config
    }

    /// The current options.
    #[inline]
    pub fn current(&self) -> Arc<EffectiveOptions> {
        self.current.read().clone()
    }

    /// The protocol of a listener, which may have been added at run time.
    pub fn listener_protocol(&self, listener: &str) -> Option<SecurityProtocol> {
        if listener_changes::is_registered(&self.startup_config, listener) {
            self.startup_config.endpoints.protocol(listener)
        } else {
            self.current().config.endpoints.protocol(listener)
        }
    }

    /// Replaces the current options.
    pub fn replace(&self, effective: EffectiveOptions) {
        *self.current.write() = Arc::new(effective);
    }
}
