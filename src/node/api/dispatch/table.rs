//! Joins the tables of all subjects into that of a node.

use std::sync::LazyLock;

use crate::relay_table;
use barnabas_api_common::definition::Api;

/// Returns all APIs that a node serves, sorted by key.
pub fn all_apis() -> &'static [Api] {
    static APIS: LazyLock<Vec<Api>> = LazyLock::new(|| {
        let tables = [
            barnabas_api_data::table::APIS,
            barnabas_api_coordinators::table::APIS,
            barnabas_api_cluster::table::APIS,
            barnabas_api_admin::table::APIS,
            relay_table::APIS,
        ];
        let mut apis = tables.concat();
        apis.sort_unstable_by_key(|api| api.key);
        apis
    });
    &APIS
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;

    use super::*;
    use barnabas_api_common::definition::find_api;
    use barnabas_api_common::serve::NoRefusal;
    use barnabas_os::allocator::allocated_bytes;
    use barnabas_protocol::error::{ErrorCode, Refusal};
    use barnabas_protocol::header::RequestPrefix;
    use barnabas_protocol::layout;
    use barnabas_protocol::layout::testkit::random_body;

    #[test]
    fn apis_are_sorted_by_key() {
        assert!(all_apis().is_sorted_by(|api, next| api.key < next.key));
    }

    /// Decodes bytes as a request and encodes its refusal; false if the bytes are no request.
    pub(crate) fn refuses(key: i16, bytes: &[u8], version: i16) -> bool {
        let api = find_api(all_apis(), key).unwrap();
        let prefix = RequestPrefix {
            api_key: key,
            api_version: version,
            correlation_id: 7,
        };
        let refusal = Refusal::new(ErrorCode::InvalidRequest, "no");
        match (api.refuse)(prefix, &Bytes::copy_from_slice(bytes), &refusal) {
            Ok(_) | Err(NoRefusal::NoResponseExpected) => true,
            Err(NoRefusal::MalformedRequest) => false,
            Err(NoRefusal::Unencodable(error)) => panic!("{} v{version}: {error}", api.name()),
        }
    }

    fn for_each_sample(test: impl Fn(&Api, i16, Vec<u8>)) {
        for api in all_apis()
            .iter()
            .filter(|it| !barnabas_protocol::private_apis::is_private(it.key))
        {
            for version in api.min..=api.max {
                (0..30).for_each(|seed| test(api, version, random_body(api.key, version, seed)));
            }
        }
    }

    #[test]
    fn every_request_has_the_layout_of_its_decoder_and_an_encodable_refusal() {
        for_each_sample(|api, version, body| {
            let name = api.name();
            let mut body = Bytes::from(body);
            layout::check(api.key, version, &mut body, usize::MAX).unwrap();
            assert!(
                refuses(api.key, &body, version),
                "{name} v{version}: {body:?}"
            );
            let is_too_long = body
                .split_last()
                .is_some_and(|(_, rest)| refuses(api.key, rest, version));
            assert!(!is_too_long, "{name} v{version}: {body:?}");
        });
    }

    #[test]
    fn no_mutation_that_passes_the_check_makes_the_decoder_allocate_much() {
        for_each_sample(|api, version, body| {
            for (at, byte) in (0..body.len())
                .step_by(5)
                .zip([0x7f, 0xff, 3].into_iter().cycle())
            {
                let mut mutated = body.clone();
                mutated[at] = byte;
                let mut mutated = mutated.into();
                if layout::check(api.key, version, &mut mutated, 1 << 16).is_ok() {
                    let before = allocated_bytes();
                    refuses(api.key, &mutated, version);
                    assert!(
                        allocated_bytes() - before < 1 << 17,
                        "{} v{version}: {mutated:?}",
                        api.name()
                    );
                }
            }
        });
    }

    /// Pseudo-random bytes from 0 to 2. They often decode as requests, since they are short counts,
    /// short strings and nulls.
    pub(crate) fn small_bytes(seed: u64) -> Vec<u8> {
        const CHOICE: [u8; 8] = [0, 0, 0, 0, 1, 1, 2, 2];
        let mut state = seed;
        let next = || {
            // The linear congruential generator of Knuth's MMIX; only its upper bits are used.
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            CHOICE[usize::try_from(state >> 61).expect("below 8")]
        };
        std::iter::repeat_with(next).take(160).collect()
    }
}
