//! PKCS#12 files (RFC 7292), the default format of `keytool` and the one of `openssl pkcs12`.
//!
//! `p12-keystore`, the library for such files, depends on pre-releases, accepts only one password,
//! and lets a file choose how long reading takes.
//!
//! The file consists of *bags*, each of which holds a key, a certificate or further bags.

use aws_lc_rs::{constant_time, digest, hmac};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::asn1::{self, Malformed, Reader, explicit, implicit, join_octets};
use super::certificate::Certificate;
use super::contents::{KeyAccess, KeyEntry, KeyStore, StoreError, TrustedCertificate};
use super::pbe::{self, Effort, Password, Purpose};

/// The number of certificates between that of a key and the root.
const MAX_CHAIN: usize = 16;

/// The number of bags that may contain each other.
const MAX_BAG_DEPTH: u8 = 4;

/// Reads a file. The password decrypts it and checks its integrity.
pub(super) fn read(
    file: &[u8],
    password: Option<&str>,
    access: KeyAccess<'_>,
) -> Result<KeyStore, StoreError> {
    let mut outer = Reader::new(file).sequence()?;
    outer.small_integer()?; // version
    let (content_type, content) = content_info(&mut outer)?;
    if content_type != DATA {
        let method = "of a public key instead of a password".to_owned();
        return Err(StoreError::UnsupportedEncryption(method));
    }
    let content = content.ok_or(StoreError::Damaged)?;
    let content = join_octets(content, asn1::OCTET_STRING)?;
    let mut effort = Effort::default();
    let mut password = password.map(Password::new);
    if let Some(given) = &password
        && let Some(mac) = outer.optional(asn1::SEQUENCE)?
        && !is_authentic(mac.reader(), &content, given, &mut effort)?
    {
        // Programs encode an empty password in two ways, so the other one is tried too.
        let bare = Password::without_terminator();
        let is_empty = given.is_empty();
        if !is_empty || !is_authentic(mac.reader(), &content, &bare, &mut effort)? {
            return Err(StoreError::WrongPassword);
        }
        password = Some(bare);
    }
    let mut bags = Bags {
        password,
        access,
        effort,
        keys: Vec::new(),
        skipped_keys: Vec::new(),
        certificates: Vec::new(),
    };
    let mut parts = Reader::new(&content).sequence()?;
    while !parts.is_at_end() {
        let (content_type, part) = content_info(&mut parts)?;
        let part = part.ok_or(StoreError::Damaged)?;
        match content_type {
            DATA => {
                let bytes = join_octets(part, asn1::OCTET_STRING)?;
                bags.read(Reader::new(&bytes), 0)?;
            }
            ENCRYPTED_DATA => {
                let bytes = bags.decrypt(part.reader())?;
                bags.read(Reader::new(&bytes), 0)?;
            }
            _ => {
                return Err(StoreError::UnsupportedEncryption(
                    "of a public key".to_owned(),
                ));
            }
        }
    }
    Ok(bags.into_store())
}

/// Splits a `ContentInfo` into its type and its content.
fn content_info<'a>(
    reader: &mut Reader<'a>,
) -> Result<(&'a [u8], Option<asn1::Value<'a>>), Malformed> {
    let mut info = reader.sequence()?;
    let content_type = info.oid()?;
    let content = info.optional(explicit(0))?;
    Ok((
        content_type,
        content.map(|it| it.reader().value()).transpose()?,
    ))
}

/// Whether the digest at the end of the file is that of the content and the password.
fn is_authentic(
    mut mac: Reader<'_>,
    content: &[u8],
    password: &Password<'_>,
    effort: &mut Effort,
) -> Result<bool, StoreError> {
    let mut info = mac.sequence()?;
    let mut algorithm = info.sequence()?;
    let expected = info.octets()?;
    let salt = mac.octets()?;
    let iterations = if mac.is_at_end() {
        1
    } else {
        mac.small_integer()?
    };
    let oid = algorithm.oid()?;
    let (function, key) = if oid == PBMAC1 {
        // RFC 9579: PBKDF2 in place of the derivation of PKCS#12.
        let mut parameters = algorithm.sequence()?;
        let derivation = parameters.sequence()?;
        let oid = parameters.sequence()?.oid()?;
        let function = find(HMACS, oid)?;
        let length = function.digest_algorithm().output_len();
        (
            function,
            pbe::derive_pbkdf2(derivation, length, password, effort)?,
        )
    } else {
        let (digest, function) = find(DIGESTS, oid)?;
        let iterations = effort.spend(iterations)?;
        let length = digest.output_len();
        let key = pbe::derive_pkcs12(digest, Purpose::Mac, password, &salt, iterations, length);
        (function, key)
    };
    let tag = hmac::sign(&hmac::Key::new(function, &key), content);
    Ok(constant_time::verify_slices_are_equal(tag.as_ref(), &expected).is_ok())
}

fn find<T: Copy>(table: &[(&[u8], T)], oid: &[u8]) -> Result<T, StoreError> {
    let found = table.iter().find(|(known, _)| *known == oid);
    found
        .map(|(_, value)| *value)
        .ok_or_else(|| pbe::unsupported(oid))
}

/// The keys and certificates that were found so far.
struct Bags<'a> {
    password: Option<Password<'a>>,
    access: KeyAccess<'a>,
    effort: Effort,
    keys: Vec<(Attributes, PrivatePkcs8KeyDer<'static>)>,
    skipped_keys: Vec<Attributes>,
    certificates: Vec<(Attributes, CertificateDer<'static>)>,
}

#[derive(Default)]
struct Attributes {
    alias: Option<String>,
    /// The number that a key and its certificate share.
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

impl Bags<'_> {
    /// Decrypts an `EncryptedData`.
    fn decrypt(&mut self, data: Reader<'_>) -> Result<Vec<u8>, StoreError> {
        let mut data = data;
        data.small_integer()?; // version
        let mut info = data.sequence()?;
        info.oid()?; // the type of the content, which is always data
        let algorithm = info.sequence()?;
        let encrypted = join_octets(info.value()?, implicit(0))?;
        let password = self.password.as_ref().ok_or(StoreError::PasswordMissing)?;
        pbe::decrypt(algorithm, &encrypted, password, &mut self.effort)
    }

    /// Collects the keys and certificates in a sequence of bags. `depth` counts the enclosing bags.
    fn read(&mut self, mut reader: Reader<'_>, depth: u8) -> Result<(), StoreError> {
        let mut bags = reader.sequence()?;
        while !bags.is_at_end() {
            let mut bag = bags.sequence()?;
            let kind = bag.oid()?;
            let mut value = bag.expect(explicit(0))?.reader();
            let attributes = match bag.optional(asn1::SET)? {
                Some(attributes) => read_attributes(attributes.reader())?,
                None => Attributes::default(),
            };
            match (kind, self.access) {
                (KEY_BAG | ENCRYPTED_KEY_BAG, KeyAccess::Skip) => {
                    self.skipped_keys.push(attributes)
                }
                (KEY_BAG, _) => {
                    let key = value.expect(asn1::SEQUENCE)?.encoding.to_vec();
                    self.keys.push((attributes, key.into()));
                }
                (ENCRYPTED_KEY_BAG, KeyAccess::Decrypt(password)) => {
                    let encrypted = value.expect(asn1::SEQUENCE)?.encoding;
                    let password = password.ok_or(StoreError::KeyPasswordMissing)?;
                    let key = pbe::decrypt_key(encrypted, password, &mut self.effort)?;
                    self.keys.push((attributes, key.into()));
                }
                (CERTIFICATE_BAG, _) => {
                    let mut bag = value.sequence()?;
                    if bag.oid()? == X509_CERTIFICATE {
                        let certificate = bag.expect(explicit(0))?.reader().octets()?;
                        self.certificates
                            .push((attributes, certificate.into_owned().into()));
                    }
                }
                (NESTED_BAGS, _) if depth < MAX_BAG_DEPTH => self.read(value, depth + 1)?,
                // Revocation lists and secret keys have no use here.
                _ => {}
            }
        }
        Ok(())
    }

    /// Gives each key its certificate and those of the signers, as far as the file contains them.
    fn into_store(self) -> KeyStore {
        let has_no_keys = self.keys.is_empty() && self.skipped_keys.is_empty();
        let keys = self.keys.iter().map(|(attributes, key)| {
            let own = self.certificate_of(attributes);
            KeyEntry {
                alias: attributes.alias.clone().unwrap_or_default(),
                key: key.clone_key().into(),
                chain: own.map(|(_, it)| self.chain_from(it)).unwrap_or_default(),
            }
        });
        let keys = keys.collect();
        // Java marks the certificates that it trusts, and OpenSSL does not. So in a file without
        // marks and without keys, all certificates count as trusted.
        let has_no_marks = !self
            .certificates
            .iter()
            .any(|(attributes, _)| attributes.is_trusted);
        let trusted = self
            .certificates
            .iter()
            .filter(|(attributes, _)| attributes.is_trusted || (has_no_keys && has_no_marks));
        let skipped = self.skipped_keys.iter();
        let trusted = trusted.chain(skipped.filter_map(|key| self.certificate_of(key)));
        let trusted = trusted.map(|(attributes, certificate)| TrustedCertificate {
            alias: attributes.alias.clone().unwrap_or_default(),
            certificate: certificate.clone(),
        });
        KeyStore {
            keys,
            trusted: trusted.collect(),
        }
    }

    fn certificate_of(&self, key: &Attributes) -> Option<&(Attributes, CertificateDer<'static>)> {
        let mut all = self.certificates.iter();
        all.find(|(other, _)| other.key_id == key.key_id)
    }

    /// The chain that begins with `first`, as far as the file has the issuers.
    fn chain_from(&self, first: &CertificateDer<'static>) -> Vec<CertificateDer<'static>> {
        let mut chain = vec![first.clone()];
        while chain.len() < MAX_CHAIN
            && let Some(issuer) = chain.last().and_then(|last| self.issuer_of(last))
            && !chain.contains(issuer)
        {
            chain.push(issuer.clone());
        }
        chain
    }

    /// Finds the issuer's certificate by its name. If several have that name, it prefers one whose
    /// key has made the signature, and then the one that expires last.
    fn issuer_of(&self, issued: &[u8]) -> Option<&CertificateDer<'static>> {
        let issued = Certificate::parse(issued).ok();
        let issued = issued.filter(|it| it.issuer != it.subject)?;
        let all = self.certificates.iter();
        let all = all.filter_map(|(_, der)| Some((der, Certificate::parse(der).ok()?)));
        let named = all.filter(|(_, it)| it.subject == issued.issuer);
        let best = named.max_by_key(|(_, it)| (it.has_signed(&issued), it.not_after));
        best.map(|(der, _)| der)
    }
}

fn read_attributes(mut reader: Reader<'_>) -> Result<Attributes, Malformed> {
    let mut attributes = Attributes::default();
    while !reader.is_at_end() {
        let mut attribute = reader.sequence()?;
        let kind = attribute.oid()?;
        let mut values = attribute.expect(asn1::SET)?.reader();
        match kind {
            FRIENDLY_NAME => {
                let (pairs, _) = values.value()?.content.as_chunks::<2>();
                let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
                attributes.alias = Some(String::from_utf16_lossy(&units));
            }
            LOCAL_KEY_ID => attributes.key_id = Some(values.octets()?.into_owned()),
            TRUSTED_KEY_USAGE => attributes.is_trusted = true,
            _ => {}
        }
    }
    Ok(attributes)
}

const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 6];
const PBMAC1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 14];

const KEY_BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 1];
const ENCRYPTED_KEY_BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 2];
const CERTIFICATE_BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 3];
const NESTED_BAGS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1, 6];

const X509_CERTIFICATE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 22, 1];
const FRIENDLY_NAME: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 20];
const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 21];
/// Oracle's attribute 2.16.840.1.113894.746875.1.1 of trusted certificates.
const TRUSTED_KEY_USAGE: &[u8] = &[
    0x60, 0x86, 0x48, 1, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1,
];

/// The digests of the integrity check.
const DIGESTS: &[(&[u8], (&digest::Algorithm, hmac::Algorithm))] = &[
    (
        &[0x2b, 0x0e, 3, 2, 26],
        (
            &digest::SHA1_FOR_LEGACY_USE_ONLY,
            hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        ),
    ),
    (
        &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1],
        (&digest::SHA256, hmac::HMAC_SHA256),
    ),
    (
        &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2],
        (&digest::SHA384, hmac::HMAC_SHA384),
    ),
    (
        &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3],
        (&digest::SHA512, hmac::HMAC_SHA512),
    ),
];

/// The functions of PBMAC1.
const HMACS: &[(&[u8], hmac::Algorithm)] = &[
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 9],
        hmac::HMAC_SHA256,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 10],
        hmac::HMAC_SHA384,
    ),
    (
        &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2, 11],
        hmac::HMAC_SHA512,
    ),
];
