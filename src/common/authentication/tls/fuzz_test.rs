//! Mutated chains of clients, on their way through the verifier and the rules to a principal.
//!
//! A mutation changes one value within the structure of a certificate and repairs the lengths around
//! it. The result is signed anew by a key that a client has, or by its authority, so that it also
//! reaches the code behind the check of signatures.

use aws_lc_rs::signature::Ed25519KeyPair;

use super::tests::{NOW, trust};
use super::*;
use crate::tls::asn1::{self, Reader, Value, encode};
use crate::tls::failure::{Peer, describe};
use crate::tls::mapping::MappingRules;
use crate::tls::name::format_name;
use crate::tls::testdata::{self, certificates};
use barnabas_os::random::TestRng;
use barnabas_security::fuzz::{self, pick};

/// Chains that are accepted, each with the authority that has signed its first certificate.
const VALID: &[(&str, &str)] = &[
    ("node", "root"),
    ("leaf mid", "mid"),
    ("version-1 mid root", "mid"),
    ("authority-leaf", "root"),
    ("any-usage", "root"),
    ("policy policy-mid", "policy-mid"),
    ("wildcards", "root"),
];

/// Chains whose first certificate no mutation may make acceptable.
const FORGED: &[&str] = &[
    "by-leaf leaf mid",
    "by-version-1 version-1 mid",
    "by-pinned pinned",
    "by-false-root false-root",
    "outside-team team-mid",
    "authority-outside-team team-mid",
    "too-deep too-deep-mid mid",
    "under-old-mid old-mid mid",
    "under-server-mid server-mid",
    "under-rsa-1024 rsa-1024",
];

/// The certificates whose keys clients have.
const CLIENTS: &[&str] = &["leaf", "version-1", "pinned", "false-root"];

/// Contents with a meaning: truth values, versions, extreme numbers, and special parts of names.
const CONTENTS: &[&[u8]] = &[
    &[],
    &[0],
    &[1],
    &[2],
    &[0xff],
    &[0, 0xff, 0xff, 0xff, 0xff],
    b"admin",
    b"*.",
    b" ,+\\\"\r\n\0",
    b"99991231235959Z",
];

const RULES: &str = r"RULE:^CN=([\w-.]+),O=Test$/$1/L,RULE:^CN=(?<name>.*?),.*$/${name}/U";

#[test]
fn fuzz_chains_of_clients() {
    let verifier = ClientVerifier::new(trust(certificates("root pinned")), &[], true);
    let rules = MappingRules::parse(RULES).unwrap();
    let chain = |names: &str| -> Vec<_> {
        let all = certificates(names);
        all.iter().map(|it| it.to_vec()).collect()
    };
    let valid = VALID.iter().map(|(names, by)| (chain(names), key(by)));
    let valid: Vec<_> = valid.collect();
    let mut unsigned: Vec<_> = FORGED.iter().map(|names| chain(names)).collect();
    unsigned.push(chain("pinned"));
    let client_keys: Vec<_> = CLIENTS.iter().map(|name| key(name)).collect();
    let chains = valid.iter().map(|(chain, _)| chain).chain(&unsigned);
    let all: Vec<_> = chains.flatten().cloned().collect();
    let mut donors = Vec::new();
    all.iter().for_each(|it| collect_values(it, &mut donors));

    // A client may present any of these as its own, if it has the key.
    let authorities = chain("team-mid too-deep-mid");
    let issued = valid.iter().flat_map(|(chain, _)| chain);
    let issued: Vec<_> = issued
        .chain(&authorities)
        .map(|it| signed_part(it))
        .collect();
    let trusted = chain("root pinned");
    let trusted = trusted.iter().map(|it| Certificate::parse(it).unwrap());
    let trusted: Vec<_> = trusted.map(|it| (it.subject, it.public_key)).collect();

    let mut accepted = 0;
    fuzz::run(3000, |rng| {
        let (mut chain, authority) = if rng.chance_one_in(2) {
            (pick(rng, &unsigned).clone(), None)
        } else {
            let (chain, authority) = pick(rng, &valid);
            (chain.clone(), Some(authority))
        };
        let mut newly_issued = None;
        if let Some(authority) = authority.filter(|_| rng.chance_one_in(2)) {
            let part = mutate_value(rng, signed_part(&chain[0]), &donors);
            chain[0] = sign(&part, authority);
            newly_issued = Some(part);
        }
        if newly_issued.is_none() || rng.chance_one_in(4) {
            fuzz::loop_up_to(rng, 4, |rng| {
                mutate_chain(rng, &mut chain, &all, &donors, &client_keys);
            });
        }

        let sent: Vec<CertificateDer<'_>> = chain.iter().map(|it| it.as_slice().into()).collect();
        if let Err(error) = verifier.verify_client_cert(&sent[0], &sent[1..], NOW) {
            return assert_is_plain(&describe(&error, Peer::Client));
        }
        accepted += 1;
        let peer = Certificate::parse(&sent[0]).unwrap();
        let name = format_name(peer.subject, ",").unwrap();
        let is_issued = issued.contains(&peer.signed_part)
            || newly_issued.is_some_and(|part| part.starts_with(peer.signed_part));
        let is_trusted = trusted.contains(&(peer.subject, peer.public_key));
        assert!(is_issued || is_trusted, "no authority has signed {name}");
        if let Err(refusal) = rules.apply(&name) {
            assert!(!refusal.to_string().contains(char::is_control));
        }
    });
    assert!(accepted > 0, "no case has reached the rules");
}

#[test]
fn fuzz_distinguished_names() {
    let names = include_str!("testdata/names.tsv").lines();
    let names = names.map(|line| testdata::from_hex(line.split_once('\t').unwrap().0));
    let names: Vec<_> = names.collect();
    let mut donors = Vec::new();
    names.iter().for_each(|it| collect_values(it, &mut donors));
    let rules = MappingRules::parse(RULES).unwrap();
    fuzz::run(5000, |rng| {
        let mut name = pick(rng, &names).clone();
        fuzz::loop_up_to(rng, 4, |rng| name = mutate_value(rng, &name, &donors));
        if let Ok(text) = format_name(&name, ",") {
            // The longest form of a byte is a part of an identifier, such as ".127".
            assert!(text.len() <= 4 * name.len(), "{text}");
            let _ = rules.apply(&text);
        }
    });
}

#[track_caller]
fn assert_is_plain(sentence: &str) {
    let is_plain = sentence.starts_with("the certificate of the client ")
        && !sentence.contains(|c: char| c.is_control() || "[{".contains(c));
    assert!(is_plain, "{sentence}");
}

fn key(name: &str) -> Ed25519KeyPair {
    Ed25519KeyPair::from_pkcs8_maybe_unchecked(testdata::key(name).key.secret_der()).unwrap()
}

/// The signed part of a certificate, or all bytes if they are none.
fn signed_part(certificate: &[u8]) -> &[u8] {
    Certificate::parse(certificate).map_or(certificate, |it| it.signed_part)
}

fn sign(part: &[u8], key: &Ed25519KeyPair) -> Vec<u8> {
    let ed25519 = [asn1::SEQUENCE, 5, asn1::OID, 3, 0x2b, 0x65, 0x70];
    let signature = encode(asn1::BIT_STRING, &[&[0], key.sign(part).as_ref()]);
    encode(asn1::SEQUENCE, &[part, &ed25519, &signature])
}

/// Changes a chain in a way that a client can.
fn mutate_chain(
    rng: &mut TestRng,
    chain: &mut Vec<Vec<u8>>,
    all: &[Vec<u8>],
    donors: &[Vec<u8>],
    keys: &[Ed25519KeyPair],
) {
    let at = rng.next_below(chain.len());
    match rng.next_below(12) {
        0 if chain.len() > 1 => drop(chain.remove(at)),
        1 => chain.swap(0, at),
        2 => chain.insert(at + 1, pick(rng, all).clone()),
        3 => chain[at] = fuzz::mutate(rng, &chain[at], CONTENTS),
        // The original stays, so that a mutation can borrow its signature.
        4 => chain.insert(at, mutate_value(rng, &chain[at], donors)),
        5..8 => {
            let part = mutate_value(rng, signed_part(&chain[at]), donors);
            chain[at] = sign(&part, pick(rng, keys));
        }
        _ => chain[at] = mutate_value(rng, &chain[at], donors),
    }
}

/// The values within one, also within the octet string of an extension.
fn children(value: Value<'_>) -> Vec<Value<'_>> {
    let mut reader = value.reader();
    let mut found = Vec::new();
    while !reader.is_at_end() && (value.tag & 0x20 != 0 || value.tag == asn1::OCTET_STRING) {
        match reader.value() {
            Ok(child) => found.push(child),
            Err(_) => return Vec::new(),
        }
    }
    found
}

fn collect_values(encoding: &[u8], values: &mut Vec<Vec<u8>>) {
    values.push(encoding.to_vec());
    for child in children(Reader::new(encoding).value().unwrap()) {
        collect_values(child.encoding, values);
    }
}

/// Mutates a value, or one within it. `donors` are values of other inputs.
fn mutate_value(rng: &mut TestRng, encoding: &[u8], donors: &[Vec<u8>]) -> Vec<u8> {
    let Ok(value) = Reader::new(encoding).value() else {
        return fuzz::mutate(rng, encoding, CONTENTS);
    };
    let mut parts: Vec<&[u8]> = children(value).iter().map(|it| it.encoding).collect();
    if !parts.is_empty() && !rng.chance_one_in(6) {
        // Of two parts the longer one is taken, since it has more values.
        let one = rng.next_below(parts.len());
        let other = rng.next_below(parts.len());
        let at = std::cmp::max_by_key(one, other, |at| parts[*at].len());
        let mutated = mutate_value(rng, parts[at], donors);
        parts[at] = &mutated;
        return encode(value.tag, &parts);
    }
    let Value { tag, content, .. } = value;
    match rng.next_below(10) {
        0 => Vec::new(),
        1 => encoding.repeat(2),
        2 => encode(pick(rng, donors)[0], &[content]),
        3 => encode(tag, &[*pick(rng, CONTENTS)]),
        4 => encode(tag, &[content, pick(rng, donors).as_slice()]),
        // BER's form without a length.
        5 => [&[tag, 0x80], content, &[0, 0]].concat(),
        6 | 7 => {
            let alike: Vec<_> = donors.iter().filter(|it| it[0] == tag).collect();
            let donor = alike.get(rng.next_below(alike.len()));
            donor.map_or_else(Vec::new, |it| it.to_vec())
        }
        _ => encode(tag, &[&fuzz::mutate(rng, content, CONTENTS)]),
    }
}
