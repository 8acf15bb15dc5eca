//! Subscriptions and assignments that consumers exchange in JoinGroup and SyncGroup requests
//! (`ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`, versions 0-3).
//!
//! The classic group protocol treats them as opaque bytes. The coordinator decodes them to find the
//! topics of a group, and to support classic members in consumer groups of the new protocol
//! (KIP-848). A version newer than 3 is decoded as version 3, and further bytes are ignored, as in
//! Kafka's `ConsumerProtocol`.

use std::sync::Arc;

use bytes::Bytes;

use super::codec::{self, Field, Malformed, Reader, message};

/// The protocol type of groups that use these subscriptions and assignments.
pub const PROTOCOL_TYPE: &str = "consumer";

const VERSION_MAX: i16 = 3;

message! {
    /// The topics that a member subscribes to and the partitions that it owns.
    pub struct Subscription {
        topics: Vec<Arc<str>>,
        user_data: Option<Bytes>,
        [1..] owned_partitions: Vec<NamedPartitions>,
        [2..] generation_id: i32 = -1,
        [3..] rack_id: Option<Arc<str>>,
    }
}

message! {
    /// The partitions that are assigned to a member.
    pub struct Assignment {
        assigned_partitions: Vec<NamedPartitions>,
        user_data: Option<Bytes>,
    }
}

message! {
    /// A topic name with partition indexes.
    pub struct NamedPartitions {
        topic: Arc<str> = Arc::from(""),
        partitions: Vec<i32>,
    }
}

impl Subscription {
    /// Decodes a subscription. Returns its version and content.
    pub fn decode(input: &[u8]) -> Result<(i16, Self), Malformed> {
        decode(input)
    }

    /// Encodes the subscription in the newest version.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = VERSION_MAX.to_be_bytes().to_vec();
        codec::encode(self, VERSION_MAX, false, &mut out);
        out
    }
}

impl Assignment {
    pub fn decode(input: &[u8]) -> Result<Self, Malformed> {
        decode(input).map(|(_, assignment)| assignment)
    }

    /// Encodes an assignment in the version that the member uses.
    pub fn encode(&self, version: i16) -> Vec<u8> {
        let version = version.clamp(0, VERSION_MAX);
        let mut out = version.to_be_bytes().to_vec();
        codec::encode(self, version, false, &mut out);
        out
    }
}

/// The version number of an encoded subscription. The rest is not checked.
pub fn subscription_version(subscription: &[u8]) -> Option<i16> {
    let (version, _) = subscription.split_first_chunk()?;
    Some(i16::from_be_bytes(*version))
}

/// Decodes only the topics of a subscription, which all versions have at the beginning. Some
/// clients (segmentio/kafka-go) write a higher version number but omit its fields, and Kafka's
/// `ClassicGroup.computeSubscribedTopics` accepts that.
pub fn subscribed_topics(subscription: &[u8]) -> Result<Vec<Arc<str>>, Malformed> {
    let (_, body) = subscription
        .split_first_chunk::<2>()
        .ok_or(Malformed::Short)?;
    Subscription::read(&mut Reader::new(body, 0, false)).map(|read| read.topics)
}

fn decode<T: Field>(input: &[u8]) -> Result<(i16, T), Malformed> {
    let (version, body) = input.split_first_chunk().ok_or(Malformed::Short)?;
    let version = i16::from_be_bytes(*version);
    if version < 0 {
        return Err(Malformed::Unknown);
    }
    let value = T::read(&mut Reader::new(body, version.min(VERSION_MAX), false))?;
    Ok((version, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodings written by Kafka 4.1.2: name, version and the body in hexadecimal.
    const SAMPLES: &str = include_str!("testdata/subscriptions.txt");

    /// A subscription or an assignment, as Kafka has encoded it.
    struct Sample {
        is_subscription: bool,
        version: i16,
        bytes: Vec<u8>,
    }

    fn samples() -> impl Iterator<Item = Sample> {
        SAMPLES.lines().map(|line| {
            let words: Vec<_> = line.split(' ').collect();
            let version: i16 = words[1].parse().unwrap();
            let digits = |pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
            let body: Vec<u8> = words[2].as_bytes().chunks(2).map(digits).collect();
            let framed = [&version.to_be_bytes()[..], &body].concat();
            Sample {
                is_subscription: words[0].ends_with("Subscription"),
                version,
                bytes: framed,
            }
        })
    }

    #[test]
    fn encodings_equal_those_of_kafka() {
        for Sample {
            is_subscription,
            version,
            bytes,
        } in samples()
        {
            let mut out = version.to_be_bytes().to_vec();
            if is_subscription {
                let (read_version, subscription) = Subscription::decode(&bytes).unwrap();
                assert_eq!(read_version, version);
                codec::encode(&subscription, version, false, &mut out);
            } else {
                out = Assignment::decode(&bytes).unwrap().encode(version);
            }
            assert_eq!(out, bytes);
        }
    }

    #[test]
    fn a_newer_version_is_decoded_as_version_3() {
        for Sample {
            is_subscription,
            version,
            mut bytes,
        } in samples()
        {
            if is_subscription && version == VERSION_MAX {
                let (_, known) = Subscription::decode(&bytes).unwrap();
                bytes[1] = 9;
                bytes.extend_from_slice(b"later");
                assert_eq!(Subscription::decode(&bytes), Ok((9, known)));
            }
        }
        let later = Assignment::default().encode(77);
        assert_eq!(later[..2], [0, 3]);
    }

    #[test]
    fn topics_are_decoded_even_if_newer_fields_are_missing() {
        for Sample {
            is_subscription,
            bytes,
            ..
        } in samples()
        {
            if is_subscription {
                let (_, subscription) = Subscription::decode(&bytes).unwrap();
                assert_eq!(subscribed_topics(&bytes), Ok(subscription.topics));
            }
        }
        // A body of version 0 must be accepted with any version number.
        let version_0 = Subscription {
            topics: vec![Arc::from("t"), Arc::from("u")],
            user_data: Some(Bytes::from_static(b"mine")),
            ..Subscription::default()
        };
        for number in [0, 1, 2, 3, 4, i16::MAX, -1] {
            let mut bytes = number.to_be_bytes().to_vec();
            codec::encode(&version_0, 0, false, &mut bytes);
            assert_eq!(subscribed_topics(&bytes), Ok(version_0.topics.clone()));
            assert_eq!(subscription_version(&bytes), Some(number));
            for cut in 0..bytes.len() {
                assert_eq!(subscribed_topics(&bytes[..cut]), Err(Malformed::Short));
            }
        }
    }

    #[test]
    fn invalid_bytes_never_cause_a_panic() {
        assert_eq!(Subscription::decode(&[]), Err(Malformed::Short));
        assert_eq!(Subscription::decode(&[0xff, 0xff]), Err(Malformed::Unknown));
        let claims = [0, 1, 0x7f, 0xff, 0xff, 0xff];
        assert_eq!(Subscription::decode(&claims), Err(Malformed::Short));
        for Sample { bytes, .. } in samples() {
            for at in 0..bytes.len() {
                for damage in [0x00, 0x7f, 0x80, 0xff] {
                    let mut bytes = bytes.clone();
                    bytes[at] = damage;
                    let _ = Subscription::decode(&bytes);
                    let _ = subscribed_topics(&bytes);
                    let _ = Assignment::decode(&bytes[..at]);
                }
            }
        }
    }
}
