//! Limits the requests for keys that logins cause. Anyone can send a token with an unknown key, and
//! issuers block clients that ask too often.

use std::time::{Duration, Instant};

/// One id causes one request in this time, as in Kafka.
pub(super) const PERIOD: Duration = Duration::from_secs(60);

/// The most requests in a period. Several leave room for a rotation beside clients with old tokens.
const REQUESTS_MAX: usize = 5;

/// The ids of the keys that have caused a request in the last period, with its time.
#[derive(Default)]
pub(super) struct KeyRequests(Vec<(String, Instant)>);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Granted,
    /// The id has caused a request at this time, which may still be running.
    Repeated(Instant),
    Refused,
}

impl KeyRequests {
    pub(super) fn admit(&mut self, key_id: &str, now: Instant) -> Admission {
        self.0.retain(|(_, asked)| now < *asked + PERIOD);
        if let Some((_, asked)) = self.0.iter().find(|it| it.0 == key_id) {
            return Admission::Repeated(*asked);
        }
        if self.0.len() == REQUESTS_MAX {
            return Admission::Refused;
        }
        self.0.push((key_id.to_owned(), now));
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
