//! Decrypts private keys and stores with a password: PBES2 of PKCS#5 (RFC 8018), which `keytool` and
//! `openssl` write today, and the older methods of PKCS#12 (RFC 7292).

use std::num::NonZeroU32;

use aws_lc_rs::cipher::{
    AES_128, AES_192, AES_256, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey,
};
use aws_lc_rs::digest::{self, Context};
use aws_lc_rs::iv::FixedLength;
use aws_lc_rs::pbkdf2;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};

use super::asn1::{self, Reader};
use super::contents::StoreError;
use super::name::write_oid;

/// A budget of key derivation iterations for one store, which keeps a file from taking unlimited
/// time to read. Files choose their own counts; `keytool` and `openssl` write 2,048 to 10,000 for
/// each part.
pub(super) struct Effort {
    iterations_left: u32,
}

impl Default for Effort {
    fn default() -> Self {
        Self {
            iterations_left: 10_000_000,
        }
    }
}

impl Effort {
    /// Deducts `iterations` from the budget and returns them. Zero counts as a damaged file.
    pub(super) fn spend(&mut self, iterations: u32) -> Result<NonZeroU32, StoreError> {
        let left = self.iterations_left.checked_sub(iterations);
        self.iterations_left = left.ok_or(StoreError::TooExpensive)?;
        NonZeroU32::new(iterations).ok_or(StoreError::Damaged)
    }
}

/// Decrypts a PKCS#8 `EncryptedPrivateKeyInfo` into a `PrivateKeyInfo`.
pub(super) fn decrypt_key(
    encrypted: &[u8],
    password: &str,
    effort: &mut Effort,
) -> Result<Vec<u8>, StoreError> {
    let mut info = Reader::new(encrypted).sequence()?;
    let algorithm = info.sequence()?;
    let data = info.octets()?;
    let key = decrypt(algorithm, &data, &Password::new(password), effort);
    if key == Err(StoreError::WrongPassword) {
        return Err(StoreError::WrongKeyPassword);
    }
    let key = key?;
    // A wrong password yields valid padding about once in 256 times, so the structure of the result
    // is checked too.
    match Reader::new(&key).expect(asn1::SEQUENCE) {
        Ok(_) => Ok(key),
        Err(_) => Err(StoreError::WrongKeyPassword),
    }
}

/// A password in the two forms that derivations of keys start with.
pub(super) struct Password<'a> {
    text: &'a str,
    /// UTF-16 with two zero bytes at the end (RFC 7292, B.1).
    utf16: Vec<u8>,
}

impl<'a> Password<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    pub(super) fn new(text: &'a str) -> Self {
        let units = text.encode_utf16().chain([0]);
        Self {
            text,
            utf16: units.flat_map(u16::to_be_bytes).collect(),
        }
    }

    /// An empty password without the zero bytes, which some programs use.
    pub(super) fn without_terminator() -> Self {
        Self {
            text: "",
            utf16: Vec::new(),
        }
    }
}

/// Decrypts data with the method in an `AlgorithmIdentifier`. A wrong password shows as invalid
/// padding.
pub(super) fn decrypt(
    mut algorithm: Reader<'_>,
    data: &[u8],
    password: &Password<'_>,
    effort: &mut Effort,
) -> Result<Vec<u8>, StoreError> {
    let oid = algorithm.oid()?;
    if oid == PBES2 {
        return decrypt_pbes2(algorithm.sequence()?, data, password, effort);
    }
    let known = PKCS12_METHODS.iter().find(|(known, ..)| *known == oid);
    let (_, cipher, key_len) = known.ok_or_else(|| unsupported(oid))?;
    let mut parameters = algorithm.sequence()?;
    let salt = parameters.octets()?;
    let iterations = parameters.small_integer()?;
    let mut derive = |purpose, length| {
        let iterations = effort.spend(iterations)?;
        let digest = &digest::SHA1_FOR_LEGACY_USE_ONLY;
        Ok::<_, StoreError>(derive_pkcs12(
            digest, purpose, password, &salt, iterations, length,
        ))
    };
    let mut key = derive(Purpose::Key, *key_len)?;
    let iv = derive(Purpose::Iv, 8)?;
    if *key_len == 16 && *cipher == Cipher::TripleDes {
        // Triple DES with two keys uses the first one again.
        key.extend_from_within(..8);
    }
    cipher.decrypt(&key, &iv, data)
}

fn decrypt_pbes2(
    mut parameters: Reader<'_>,
    data: &[u8],
    password: &Password<'_>,
    effort: &mut Effort,
) -> Result<Vec<u8>, StoreError> {
    let derivation = parameters.sequence()?;
    let mut encryption = parameters.sequence()?;
    let oid = encryption.oid()?;
    let known = CIPHERS.iter().find(|(known, ..)| *known == oid);
    let (_, cipher, key_len) = known.ok_or_else(|| unsupported(oid))?;
    let iv = encryption.octets()?;
    let key = derive_pbkdf2(derivation, *key_len, password, effort)?;
    cipher.decrypt(&key, &iv, data)
}

/// Derives a key by the `AlgorithmIdentifier` of PBKDF2.
pub(super) fn derive_pbkdf2(
    mut derivation: Reader<'_>,
    key_len: usize,
    password: &Password<'_>,
    effort: &mut Effort,
) -> Result<Vec<u8>, StoreError> {
    let oid = derivation.oid()?;
    if oid != PBKDF2 {
        return Err(unsupported(oid));
    }
    let mut parameters = derivation.sequence()?;
    let salt = parameters.octets()?;
    let iterations = effort.spend(parameters.small_integer()?)?;
    parameters.optional(asn1::INTEGER)?; // the length of the key, which follows from the cipher
    let function = match parameters.optional(asn1::SEQUENCE)? {
        Some(function) => {
            let oid = function.reader().oid()?;
            let known = HMACS.iter().find(|(known, _)| *known == oid);
            known.ok_or_else(|| unsupported(oid))?.1
        }
        None => pbkdf2::PBKDF2_HMAC_SHA1,
    };
    let mut key = vec![0; key_len];
    pbkdf2::derive(
        function,
        iterations,
        &salt,
        password.text.as_bytes(),
        &mut key,
    );
    Ok(key)
}

/// What a key is derived for, with its number in RFC 7292, B.3.
#[derive(Debug, Clone, Copy)]
#[repr(u8)]
pub(super) enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// Derives a key by the method of PKCS#12 (RFC 7292, B.2).
pub(super) fn derive_pkcs12(
    algorithm: &'static digest::Algorithm,
    purpose: Purpose,
    password: &Password<'_>,
    salt: &[u8],
    iterations: NonZeroU32,
    length: usize,
) -> Vec<u8> {
    let block = algorithm.block_len();
    let fill = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(block);
        bytes.iter().copied().cycle().take(length).collect()
    };
    let mut input = fill(salt);
    input.extend(fill(&password.utf16));
    let mut derived = Vec::with_capacity(length + algorithm.output_len());
    loop {
        let mut context = Context::new(algorithm);
        context.update(&vec![purpose as u8; block]);
        context.update(&input);
        let mut hash = context.finish();
        for _ in 1..iterations.get() {
            hash = digest::digest(algorithm, hash.as_ref());
        }
        derived.extend_from_slice(hash.as_ref());
        if derived.len() >= length {
            derived.truncate(length);
            return derived;
        }
        // Each block of the input, as a big-endian number, is increased by the repeated hash plus
        // one.
        let addend: Vec<u8> = hash.as_ref().iter().copied().cycle().take(block).collect();
        for part in input.chunks_mut(block) {
            let mut carry = 1;
            for (byte, add) in part.iter_mut().zip(&addend).rev() {
                let sum = u16::from(*byte) + u16::from(*add) + carry;
                let [high, low] = sum.to_be_bytes();
                *byte = low;
                carry = high.into();
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cipher {
    Aes,
    TripleDes,
    Rc2,
}

impl Cipher {
    /// Decrypts in CBC mode and removes the padding.
    fn decrypt(self, key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, StoreError> {
        match self {
            Self::Aes => decrypt_aes(key, iv, data),
            Self::TripleDes => decrypt_cbc(des::TdesEde3::new_from_slice(key).ok(), iv, data),
            Self::Rc2 => {
                let bits = key.len() * 8;
                decrypt_cbc(Some(rc2::Rc2::new_with_eff_key_len(key, bits)), iv, data)
            }
        }
    }
}

fn decrypt_aes(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, StoreError> {
    let algorithm = match key.len() {
        16 => &AES_128,
        24 => &AES_192,
        _ => &AES_256,
    };
    let iv = FixedLength::<16>::try_from(iv).map_err(|_| StoreError::Damaged)?;
    let key = UnboundCipherKey::new(algorithm, key).map_err(|_| StoreError::Damaged)?;
    let key = PaddedBlockDecryptingKey::cbc_pkcs7(key).map_err(|_| StoreError::Damaged)?;
    let mut data = data.to_vec();
    let plain = key.decrypt(&mut data, DecryptionContext::Iv128(iv));
    Ok(plain.map_err(|_| StoreError::WrongPassword)?.to_vec())
}

fn decrypt_cbc<C: BlockCipherDecrypt>(
    cipher: Option<C>,
    iv: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, StoreError> {
    let cipher = cipher.ok_or(StoreError::Damaged)?;
    let decryptor = cbc::Decryptor::inner_iv_slice_init(cipher, iv);
    let decryptor = decryptor.map_err(|_| StoreError::Damaged)?;
    let mut data = data.to_vec();
    let plain = decryptor.decrypt_padded::<Pkcs7>(&mut data);
    Ok(plain.map_err(|_| StoreError::WrongPassword)?.to_vec())
}

/// The error for a method of encryption, with its name in OpenSSL if it is a common one.
pub(super) fn unsupported(oid: &[u8]) -> StoreError {
    const NAMES: &[(&str, &str)] = &[
        ("1.2.840.113549.1.5.3", "PBE-MD5-DES"),
        ("1.2.840.113549.1.5.6", "PBE-MD5-RC2-64"),
        ("1.2.840.113549.1.5.10", "PBE-SHA1-DES"),
        ("1.2.840.113549.1.5.11", "PBE-SHA1-RC2-64"),
        ("1.2.840.113549.1.12.1.1", "PBE-SHA1-RC4-128"),
        ("1.2.840.113549.1.12.1.2", "PBE-SHA1-RC4-40"),
        ("1.3.14.3.2.7", "DES-CBC"),
        ("1.3.6.1.4.1.11591.4.11", "scrypt"),
    ];
    let mut text = String::new();
    write_oid(&mut text, oid);
    let known = NAMES.iter().find(|(known, _)| *known == text);
    StoreError::UnsupportedEncryption(match known {
        Some((_, name)) => (*name).to_owned(),
        None => format!("with the identifier {text}"),
    })
}

const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 13];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];

/// The older methods of PKCS#12, with the length of their keys in bytes.
const PKCS12_METHODS: &[(&[u8], Cipher, usize)] = &[
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1, 3],
        Cipher::TripleDes,
        24,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1, 4],
        Cipher::TripleDes,
        16,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1, 5],
        Cipher::Rc2,
        16,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1, 6],
        Cipher::Rc2,
        5,
    ),
];

/// The ciphers of PBES2, with the length of their keys in bytes.
const CIPHERS: &[(&[u8], Cipher, usize)] = &[
    (&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 2], Cipher::Aes, 16),
    (&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 22], Cipher::Aes, 24),
    (&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1, 42], Cipher::Aes, 32),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7],
        Cipher::TripleDes,
        24,
    ),
];

/// The functions of PBKDF2.
const HMACS: &[(&[u8], pbkdf2::Algorithm)] = &[
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 7],
        pbkdf2::PBKDF2_HMAC_SHA1,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 9],
        pbkdf2::PBKDF2_HMAC_SHA256,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 10],
        pbkdf2::PBKDF2_HMAC_SHA384,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 11],
        pbkdf2::PBKDF2_HMAC_SHA512,
    ),
];
