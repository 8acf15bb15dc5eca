//! The configured quotas, indexed for the path of a request (KIP-55, KIP-612).
//!
//! For each kind of quota, the first of these entities that has a value applies:
//!
//! | entity | one rate for each |
//! |---|---|
//! | user and client id; user and default client id | user and client id |
//! | user | user |
//! | default user and client id; default user and default client id | user and client id |
//! | default user | user |
//! | client id; default client id | client id |

use std::net::IpAddr;

use barnabas_base::FastMap;

/// The types of entities in requests and records.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// A limit that no client reaches. Unlike infinity, it can be multiplied by zero.
const UNLIMITED: f64 = 1e30;

/// What a quota of a user or client id limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum QuotaKind {
    Produce,
    Fetch,
    RequestTime,
    Mutations,
}

/// One value for each [`QuotaKind`], at the index of its discriminant.
pub(super) type ByKind<T> = [Option<T>; 4];

impl QuotaKind {
    pub(super) const ALL: [Self; 4] = [
        Self::Produce,
        Self::Fetch,
        Self::RequestTime,
        Self::Mutations,
    ];

    pub(super) fn from_key(key: &str) -> Option<Self> {
        match key {
            "producer_byte_rate" => Some(Self::Produce),
            "consumer_byte_rate" => Some(Self::Fetch),
            "request_percentage" => Some(Self::RequestTime),
            "controller_mutation_rate" => Some(Self::Mutations),
            _ => None,
        }
    }
}

/// The user or the client id of an entity.
#[derive(Clone, Copy, Debug)]
pub enum EntityName<'a> {
    Given(&'a str),
    Default,
    /// The entity has no part of this type.
    Omitted,
}

/// The quotas of all users and client ids.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientLimits(ByName<ByName<ByKind<f64>>>);

/// The quota that applies to a client. `user` and `client_id` identify the clients that share one
/// rate; `None` means that this part does not separate them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ClientLimit<'a> {
    pub(super) value: f64,
    pub(super) user: Option<&'a str>,
    pub(super) client_id: Option<&'a str>,
}

impl ClientLimits {
    /// Sets a quota, or removes it if there is no value. Unknown keys are ignored.
    pub fn set(
        &mut self,
        user: EntityName<'_>,
        client_id: EntityName<'_>,
        key: &str,
        value: Option<f64>,
    ) {
        let is_entity = !matches!(
            (user, client_id),
            (EntityName::Omitted, EntityName::Omitted)
        );
        if let Some(kind) = QuotaKind::from_key(key).filter(|_| is_entity) {
            let set = |values: &mut ByKind<f64>| values[kind as usize] = value.map(usable);
            self.0
                .change(user, |of_user| of_user.change(client_id, set));
        }
    }

    /// Returns the quotas of a client. As in Kafka, an empty client id matches no entity with a
    /// client id, not even the default one.
    pub(super) fn find<'a>(&self, user: &'a str, client_id: &'a str) -> ByKind<ClientLimit<'a>> {
        let mut found = ByKind::default();
        for (user, of_user) in self.0.matching(user) {
            let matching = of_user.matching(client_id);
            for (client_id, values) in matching.filter(|(id, _)| *id != Some("")) {
                for (found, value) in found.iter_mut().zip(values) {
                    let limit = value.map(|value| ClientLimit {
                        value,
                        user,
                        client_id,
                    });
                    *found = found.or(limit);
                }
            }
        }
        found
    }
}

/// The values for one part of an entity, its user or its client id: for specific names, for the
/// default, and for entities without that part.
#[derive(Clone, Debug, Default, PartialEq)]
struct ByName<T> {
    given: FastMap<String, T>,
    default: T,
    omitted: T,
}

impl<T: Default + PartialEq> ByName<T> {
    /// Changes the value for a name, and removes its entry if it becomes empty.
    fn change(&mut self, name: EntityName<'_>, change: impl FnOnce(&mut T)) {
        match name {
            EntityName::Default => change(&mut self.default),
            EntityName::Omitted => change(&mut self.omitted),
            EntityName::Given(name) => {
                let entry = self.given.entry(name.to_owned()).or_default();
                change(entry);
                if *entry == T::default() {
                    self.given.remove(name);
                }
            }
        }
    }

    /// The entries that apply to a name, by precedence. Each comes with the name, unless all names
    /// share one rate under that entry.
    fn matching<'a>(&self, name: &'a str) -> impl Iterator<Item = (Option<&'a str>, &T)> {
        let given = self.given.get(name).map(|entry| (Some(name), entry));
        let others = [(Some(name), &self.default), (None, &self.omitted)];
        given.into_iter().chain(others)
    }
}

/// The most new connections a second from each IP address.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddressLimits {
    /// The limits by the name of their entity, which is an address or a host name.
    given: FastMap<String, f64>,
    default: Option<f64>,
}

impl AddressLimits {
    /// Sets the quota of a name or the default, or removes it. Unknown keys are ignored.
    pub fn set(&mut self, name: Option<&str>, key: &str, value: Option<f64>) {
        if key != "connection_creation_rate" {
            return;
        }
        match (name, value.map(usable)) {
            (None, value) => self.default = value,
            (Some(name), Some(value)) => drop(self.given.insert(name.to_owned(), value)),
            (Some(name), None) => drop(self.given.remove(name)),
        }
    }

    pub fn given(&self) -> impl Iterator<Item = (&str, f64)> {
        self.given.iter().map(|(name, most)| (name.as_str(), *most))
    }

    pub fn of_other_addresses(&self) -> Option<f64> {
        self.default
    }
}

/// Parses the name of an `ip` entity, unless it is a host name. Java accepts brackets around IPv6.
pub fn parse_address(name: &str) -> Option<IpAddr> {
    let address = match name.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(inner) => inner.parse().map(IpAddr::V6),
        None => name.parse(),
    };
    address.ok().map(|address| address.to_canonical())
}

/// Maps a value that is not a positive finite number to `UNLIMITED`. Kafka stores NaN and infinity,
/// and throttles no client with them.
fn usable(value: f64) -> f64 {
    if value > 0.0 {
        value.min(UNLIMITED)
    } else {
        UNLIMITED
    }
}

#[cfg(test)]
mod tests {
    use super::EntityName::{Given, Omitted};
    use super::*;

    #[test]
    fn unknown_keys_and_an_entity_without_parts_limit_nobody() {
        let mut clients = ClientLimits::default();
        clients.set(Given("ann"), Omitted, "connection_creation_rate", Some(1.0));
        clients.set(Omitted, Omitted, "producer_byte_rate", Some(1.0));
        assert_eq!(clients.find("ann", "c"), [None; 4]);
        let mut addresses = AddressLimits::default();
        addresses.set(None, "producer_byte_rate", Some(1.0));
        assert_eq!(addresses.of_other_addresses(), None);
        addresses.set(None, "connection_creation_rate", Some(1.0));
        assert_eq!(addresses.of_other_addresses(), Some(1.0));
    }
}
