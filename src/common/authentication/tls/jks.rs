//! Java's own format of key stores, JKS, as `keytool` wrote it before Java 9.
//!
//! All numbers are big-endian. The file ends with a SHA-1 digest of the password and the content.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::asn1::Reader as Asn1Reader;
use super::contents::{KeyAccess, KeyEntry, KeyStore, StoreError, TrustedCertificate};

const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;

/// The identifier 1.3.6.1.4.1.42.2.17.1.1 of the encryption of private keys.
const KEY_PROTECTOR: &[u8] = &[0x2b, 6, 1, 4, 1, 0x2a, 2, 0x11, 1, 1];

pub(super) fn is_jks(file: &[u8]) -> bool {
    file.starts_with(&MAGIC)
}

/// Reads a store. The password checks its integrity.
pub(super) fn read(
    file: &[u8],
    password: Option<&str>,
    keys: KeyAccess<'_>,
) -> Result<KeyStore, StoreError> {
    let content_len = file
        .len()
        .checked_sub(SHA1_OUTPUT_LEN)
        .ok_or(StoreError::Damaged)?;
    let (content, expected) = file.split_at(content_len);
    if let Some(password) = password {
        // This fixed phrase is part of the digest in the JKS format.
        let parts = [&utf16(password)[..], b"Mighty Aphrodite", content];
        if sha1(&parts) != expected {
            return Err(StoreError::WrongPassword);
        }
    }
    let mut fields = Fields(content);
    fields.take(MAGIC.len())?;
    let version = fields.number()?;
    let mut store = KeyStore::default();
    for _ in 0..fields.number()? {
        let tag = fields.number()?;
        let alias = fields.text()?;
        fields.take(8)?; // the time of creation
        match tag {
            KEY_ENTRY => {
                let encrypted = fields.block()?;
                let mut chain = Vec::new();
                for _ in 0..fields.number()? {
                    chain.push(fields.certificate(version)?);
                }
                let KeyAccess::Decrypt(key_password) = keys else {
                    let own = chain.into_iter().next();
                    let own = own.map(|certificate| TrustedCertificate { alias, certificate });
                    store.trusted.extend(own);
                    continue;
                };
                let key_password = key_password.ok_or(StoreError::KeyPasswordMissing)?;
                let key = decrypt_key(encrypted, key_password)?;
                store.keys.push(KeyEntry {
                    alias,
                    key: PrivatePkcs8KeyDer::from(key).into(),
                    chain,
                });
            }
            CERTIFICATE_ENTRY => store.trusted.push(TrustedCertificate {
                alias,
                certificate: fields.certificate(version)?,
            }),
            _ => return Err(StoreError::Damaged),
        }
    }
    Ok(store)
}

/// A reader for the unread bytes of a JKS file.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(StoreError::Damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, StoreError> {
        let digits = self.take(4)?.iter();
        Ok(digits.fold(0, |sum, digit| sum << 8 | u32::from(*digit)))
    }

    /// Reads bytes that are preceded by a 32-bit length.
    fn block(&mut self) -> Result<&'a [u8], StoreError> {
        let length = self.number()?.try_into().map_err(|_| StoreError::Damaged)?;
        self.take(length)
    }

    /// Reads a string that is preceded by a 16-bit length.
    fn text(&mut self) -> Result<String, StoreError> {
        let length = self.take(2)?.iter();
        let length = length.fold(0, |sum, digit| sum << 8 | usize::from(*digit));
        Ok(String::from_utf8_lossy(self.take(length)?).into_owned())
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, StoreError> {
        // The first version of the format had only X.509 certificates.
        if version != 1 && self.text()? != "X.509" {
            return Err(StoreError::Damaged);
        }
        Ok(self.block()?.to_vec().into())
    }
}

/// Decrypts a private key. The data consists of 20 bytes of salt, the key XORed with a chain of
/// SHA-1 digests of the password and the salt, and a digest of the password and the plain key.
fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let mut info = Asn1Reader::new(encrypted).sequence()?;
    if info.sequence()?.oid()? != KEY_PROTECTOR {
        let method = "of a key in another format than JKS".to_owned();
        return Err(StoreError::UnsupportedEncryption(method));
    }
    let protected = info.octets()?;
    let mut fields = Fields(&protected);
    let salt = fields.take(SHA1_OUTPUT_LEN)?;
    let key_len = fields
        .0
        .len()
        .checked_sub(SHA1_OUTPUT_LEN)
        .ok_or(StoreError::Damaged)?;
    let mut key = fields.take(key_len)?.to_vec();
    let password = utf16(password);
    let mut mask = salt.to_vec();
    for part in key.chunks_mut(SHA1_OUTPUT_LEN) {
        mask = sha1(&[&password, &mask]);
        part.iter_mut()
            .zip(&mask)
            .for_each(|(byte, mask)| *byte ^= mask);
    }
    if sha1(&[&password, &key]) == fields.0 {
        Ok(key)
    } else {
        Err(StoreError::WrongKeyPassword)
    }
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut digest = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| digest.update(part));
    digest.finish().as_ref().to_vec()
}
