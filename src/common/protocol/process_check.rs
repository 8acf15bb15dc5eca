//! The tagged field of ApiVersions with which a controller checks that a connection leads straight
//! to a certain process. The response contains only the result of the comparison, so it reveals no
//! address to a client.

use core::net::SocketAddr;

use bytes::Bytes;

use barnabas_base::Uuid;

/// A connection as one of its ends sees it.
#[derive(Clone, Copy, Debug)]
pub struct ProcessCheck {
    /// The incarnation id of the process that accepted the connection.
    pub incarnation_id: Uuid,
    pub client: SocketAddr,
    pub server: SocketAddr,
}

/// Where a connection leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    OtherProcess = 0,
    /// To the expected process, through a proxy or a translation of addresses.
    Indirect = 1,
    /// To the expected process, which sees the same addresses and ports.
    Direct = 2,
}

impl ProcessCheck {
    /// The field of the request.
    pub fn encode(&self) -> Bytes {
        // A socket for both families shows an IPv4 address in its IPv6 form.
        let end = |it: SocketAddr| SocketAddr::new(it.ip().to_canonical(), it.port());
        let ends = format!("{} {}", end(self.client), end(self.server));
        [&self.incarnation_id.0, ends.as_bytes()].concat().into()
    }

    /// Compares the field of a request with the receiver's view of the connection.
    pub fn compare(&self, field: &[u8]) -> Route {
        if *field == self.encode() {
            Route::Direct
        } else if field.starts_with(&self.incarnation_id.0) {
            Route::Indirect
        } else {
            Route::OtherProcess
        }
    }
}

impl Route {
    /// The field of the response.
    pub fn encode(self) -> Bytes {
        vec![self as u8].into()
    }

    pub fn decode(field: &[u8]) -> Option<Self> {
        let all = [Self::OtherProcess, Self::Indirect, Self::Direct];
        all.into_iter().find(|route| field == [*route as u8])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_direct_only_if_both_ends_see_the_same() {
        let view = |id, client: &str, server: &str| ProcessCheck {
            incarnation_id: Uuid([id; 16]),
            client: client.parse().unwrap(),
            server: server.parse().unwrap(),
        };
        let sent = view(1, "127.0.0.1:7", "127.0.0.2:9").encode();
        for (receiver, route) in [
            (view(1, "127.0.0.1:7", "127.0.0.2:9"), Route::Direct),
            (
                view(1, "[::ffff:127.0.0.1]:7", "[::ffff:127.0.0.2]:9"),
                Route::Direct,
            ),
            (view(1, "127.0.0.1:8", "127.0.0.2:9"), Route::Indirect),
            (view(1, "127.0.0.1:7", "127.0.0.3:9"), Route::Indirect),
            (view(2, "127.0.0.1:7", "127.0.0.2:9"), Route::OtherProcess),
        ] {
            assert_eq!(receiver.compare(&sent), route);
            assert_eq!(receiver.compare(&[]), Route::OtherProcess);
            assert_eq!(Route::decode(&route.encode()), Some(route));
        }
    }
}
