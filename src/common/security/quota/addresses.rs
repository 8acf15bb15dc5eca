//! The rates of new connections by IP address (KIP-612).

use std::net::IpAddr;
use std::time::{Duration, Instant};

use super::table::Table;
use barnabas_base::rate::{Limit, Rate, Window};

#[derive(Debug, Default)]
pub struct AddressRates(Table<Rate>);

impl AddressRates {
    /// Counts a new connection. If it exceeds the limit, it is not counted, and the error is the
    /// delay after which it is to be closed.
    pub fn admit(
        &self,
        now: Instant,
        address: IpAddr,
        per_second: f64,
        window: Window,
    ) -> Result<(), Duration> {
        let limit = Limit {
            per_second,
            window,
            debt_max: window.whole,
        };
        self.0.with(self.0.key(address), now, |rate| {
            let delay = rate.record(now, 1.0, limit);
            if delay.is_zero() {
                return Ok(());
            }
            rate.record(now, -1.0, limit);
            Err(delay.min(window.sample))
        })
    }
}
