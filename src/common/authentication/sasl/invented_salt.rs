//! Invents a salt for an unknown SCRAM user that looks like a real user's, so that the challenge
//! does not reveal which users exist.

use barnabas_security::scram::{Mechanism, salt_from};

const BASE_36: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// The alphabets of salts that are text, the smallest first.
const ALPHABETS: [&[u8]; 5] = [
    b"0123456789abcdef",
    BASE_36,
    b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ",
    b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+/",
    b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_",
];

/// Returns a salt with the length and alphabet of `example`, the salt of a real user. It is the
/// same for a name at every attempt and on every node.
///
/// To recognize it as invented, a client needs the cluster id and the example. Deriving it from a
/// stored key would be more secret, but would let strangers test guesses of that user's password
/// offline.
pub(super) fn invent_salt(name: &str, example: &[u8], cluster_id: &str) -> Vec<u8> {
    let key = [cluster_id.as_bytes(), example].concat();
    let seed = Mechanism::Sha256.sign(&key, name.as_bytes());
    let fits = |alphabet: &&[u8]| {
        example
            .iter()
            .all(|it| alphabet.contains(it) || *it == b'=')
    };
    let alphabet = ALPHABETS.into_iter().find(fits);
    // The salts of Kafka's tools are numbers of 130 bits in base 36, whose length varies.
    if alphabet == Some(BASE_36) && (22..=26).contains(&example.len()) {
        return salt_from(&seed);
    }
    let random =
        (0..u32::MAX).flat_map(|block| Mechanism::Sha512.sign(&seed, &block.to_be_bytes()));
    let invent = |(real, random): (&u8, u8)| match alphabet {
        Some(_) if *real == b'=' => b'=',
        Some(alphabet) => alphabet[usize::from(random) % alphabet.len()],
        None => random,
    };
    example.iter().zip(random).map(invent).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invented_salt_has_the_length_and_the_alphabet_of_the_example() {
        let bytes = Mechanism::Sha512.hash(b"");
        for example in [&bytes[..], b"00ff17a3c4d5e6b2", b"q83v+/Zm9vYmFyQUJDREVG=="] {
            let form = |it: &[u8]| {
                let is_hex = it.iter().all(u8::is_ascii_hexdigit);
                (it.len(), it.is_ascii(), is_hex, it.ends_with(b"=="))
            };
            let salt = invent_salt("eve", example, "cluster");
            assert_eq!(form(&salt), form(example));
            assert_eq!(salt, invent_salt("eve", example, "cluster"));
            assert_ne!(salt, invent_salt("bob", example, "cluster"));
        }
    }
}
