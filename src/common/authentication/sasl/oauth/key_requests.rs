//! Limits how often logins make this node fetch the signing keys from the issuer. Anyone can send a
//! token with an unknown key id, and issuers block clients that ask too often.

use std::time::{Duration, Instant};

/// An unknown key id causes at most one request to the issuer in this time, as in Kafka.
pub(super) const PERIOD: Duration = Duration::from_secs(60);

/// The most requests in a period. With more than one, clients with old tokens are less likely to
/// delay the discovery of a rotated key.
const REQUESTS_MAX: usize = 5;

/// The requests to the issuer that logins have caused within the last [`PERIOD`].
#[derive(Default)]
pub(super) struct KeyRequests(Vec<KeyRequest>);

struct KeyRequest {
    /// The id of the unknown key in the token that has caused the request.
    key_id: String,
    started: Instant,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Granted,
    /// The id has caused a request at this time, which may still be running.
    Repeated(Instant),
    Refused,
}

impl KeyRequests {
    /// Decides whether an unknown key id may cause a request now, and records the request if so.
    pub(super) fn admit(&mut self, key_id: &str, now: Instant) -> Admission {
        self.0.retain(|it| now < it.started + PERIOD);
        if let Some(earlier) = self.0.iter().find(|it| it.key_id == key_id) {
            return Admission::Repeated(earlier.started);
        }
        if self.0.len() == REQUESTS_MAX {
            return Admission::Refused;
        }
        self.0.push(KeyRequest {
            key_id: key_id.to_owned(),
            started: now,
        });
        Admission::Granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_has_one_request_for_each_of_a_few_ids() {
        let mut requests = KeyRequests::default();
        let start = barnabas_os::clock::now();
        for now in [start, start + PERIOD] {
            for id in 0..REQUESTS_MAX {
                assert_eq!(requests.admit(&id.to_string(), now), Admission::Granted);
            }
            let later = now + PERIOD / 2;
            assert_eq!(requests.admit("0", later), Admission::Repeated(now));
            assert_eq!(requests.admit("other", later), Admission::Refused);
        }
    }
}
