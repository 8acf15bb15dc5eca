//! The mechanisms of SCRAM, and the keys that a server stores in place of a password (RFC 5802).

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{digest, hmac, pbkdf2};

use barnabas_os::random;

/// The iteration counts that Kafka accepts for both mechanisms; the smallest is its default.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;

pub const DEFAULT_ITERATIONS: NonZeroU32 = NonZeroU32::new(*ITERATIONS.start()).expect("not zero");

/// A SCRAM mechanism, with its number in metadata records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Sha256 = 1,
    Sha512 = 2,
}

/// The keys with which a server checks the proof of a client and signs its response.
#[derive(Clone)]
pub struct Keys {
    pub stored: Vec<u8>,
    pub server: Vec<u8>,
}

/// A salt for a new credential.
pub fn new_salt() -> Vec<u8> {
    salt_from(&random::random_bytes::<17>())
}

/// Turns 17 random bytes into a salt of the form that Kafka's tools give to theirs, a number of 130
/// bits in base 36. With one form for all, the salt that is invented for an unknown user looks real.
pub fn salt_from(random: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut number = random[..17].to_vec();
    let mut salt = Vec::new();
    // Keeping 2 bits of the first byte leaves 130 bits. The loop divides that number by 36
    // repeatedly.
    number[0] &= 0b11;
    while number.iter().any(|byte| *byte != 0) {
        let remainder = number.iter_mut().fold(0, |carry, byte| {
            let value = carry << 8 | usize::from(*byte);
            *byte = (value / 36).to_le_bytes()[0];
            value % 36
        });
        salt.insert(0, DIGITS[remainder]);
    }
    salt
}

impl Mechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|mechanism| mechanism.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Derives the `SaltedPassword` of the RFC with `count` iterations. Kafka uses the bytes of a
    /// password as they are, without the RFC's normalization.
    pub fn salt_password(self, password: &str, salt: &[u8], count: NonZeroU32) -> Vec<u8> {
        let mut salted = vec![0; self.hmac_algorithm().digest_algorithm().output_len()];
        pbkdf2::derive(
            self.pbkdf2_algorithm(),
            count,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        salted
    }

    pub fn keys(self, salted_password: &[u8]) -> Keys {
        Keys {
            stored: self.hash(&self.client_key(salted_password)),
            server: self.sign(salted_password, b"Server Key"),
        }
    }

    pub fn client_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.sign(salted_password, b"Client Key")
    }

    pub fn sign(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let key = hmac::Key::new(self.hmac_algorithm(), key);
        hmac::sign(&key, message).as_ref().to_vec()
    }

    pub fn hash(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = self.hmac_algorithm().digest_algorithm();
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    fn pbkdf2_algorithm(self) -> pbkdf2::Algorithm {
        match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        }
    }

    fn hmac_algorithm(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_salt_is_a_number_of_130_bits_in_base_36() {
        assert_eq!(salt_from(&[0xff; 17]), b"1omfro7zwmumr3umxudzyj6scf");
    }
}
