//! Encrypts objects with AES-256-GCM. The name of an object is authenticated with it, so a changed
//! or exchanged object fails to decrypt.
//!
//! An object is its ciphertext, the tag (16 bytes), the nonce (12), the fingerprint of the key
//! (16), the version of the format (1), and a CRC-32C of the last two (4), which distinguishes a
//! wrong key from damage.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};

use crate::fault::Fault;
use barnabas_base::Uuid;
use barnabas_config::{BrokerConfig, encoding};
use barnabas_os::disk::Disk;
use barnabas_os::random;
use barnabas_protocol::records::checksum::crc32c;

const VERSION: u8 = 1;
/// The size of the label: the fingerprint of the key, and the version.
const LABEL_BYTES: usize = 17;
/// What the encryption adds to an object.
pub(crate) const OVERHEAD: usize = 16 + NONCE_LEN + LABEL_BYTES + 4;
const SECRET_BYTES_MIN: usize = 32;
const FILE_BYTES_MAX: u64 = 1 << 16;

/// The key of `backup.key.file`.
pub struct Key {
    cipher: LessSafeKey,
    pub(crate) fingerprint: Uuid,
    path: String,
}

impl Key {
    /// Reads the key file. This blocks on disk I/O.
    pub fn read(config: &BrokerConfig) -> Result<Self, Fault> {
        let path = config.backup_key_file.as_str();
        if path.is_empty() {
            return Err(Fault::NoKey);
        }
        let unusable = |why: String| Fault::KeyFile {
            path: path.to_owned(),
            why,
        };
        let content = Disk.read_small(path.as_ref(), FILE_BYTES_MAX);
        let content = content.map_err(|why| unusable(why.to_string()))?;
        let short = "it has fewer than 32 characters; create it with `openssl rand -base64 32`";
        Self::derive(&content, path).ok_or_else(|| unusable(short.to_owned()))
    }

    /// Derives the cipher and the fingerprint from the content of the key file. If that is text,
    /// its encoding and whitespace are ignored, so that saving it in an editor does not change the
    /// key.
    pub(crate) fn derive(content: &[u8], path: &str) -> Option<Self> {
        let text = String::from_iter(encoding::decode(content).text.split_whitespace());
        let is_text = text.bytes().all(|it| it.is_ascii_graphic());
        let secret = Some(if is_text { text.as_bytes() } else { content });
        let secret = secret.filter(|it| it.len() >= SECRET_BYTES_MIN)?;
        let secret = Salt::new(HKDF_SHA256, b"barnabas backup").extract(secret);
        let mut fingerprint = [0; 32];
        secret
            .expand(&[b"fingerprint"], HKDF_SHA256)
            .ok()?
            .fill(&mut fingerprint)
            .ok()?;
        Some(Self {
            cipher: LessSafeKey::new(secret.expand(&[b"objects"], &AES_256_GCM).ok()?.into()),
            fingerprint: Uuid(*fingerprint.first_chunk()?),
            path: path.to_owned(),
        })
    }

    /// Encrypts the content of the object `name`, and appends the trailer described above.
    pub(crate) fn seal(&self, name: &str, mut content: Vec<u8>) -> Vec<u8> {
        content.reserve_exact(OVERHEAD);
        let nonce = random::random_bytes();
        let sealed = self.cipher.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(name),
            &mut content,
        );
        sealed.expect("an object is far smaller than the limit of the cipher");
        let label = [&self.fingerprint.0[..], &[VERSION]].concat();
        content.extend([&nonce[..], &label, &crc32c(&label).to_be_bytes()].concat());
        content
    }

    /// Decrypts an object. The error distinguishes damage, a later format and a wrong key.
    pub(crate) fn open(&self, name: &str, mut object: Vec<u8>) -> Result<Vec<u8>, Fault> {
        let damaged = || Fault::Damaged(name.to_owned());
        let (rest, checksum) = object.split_last_chunk_mut().ok_or_else(damaged)?;
        let (rest, label) = rest
            .split_last_chunk_mut::<LABEL_BYTES>()
            .ok_or_else(damaged)?;
        let (sealed, nonce) = rest.split_last_chunk_mut().ok_or_else(damaged)?;
        if crc32c(label) != u32::from_be_bytes(*checksum) {
            return Err(damaged());
        }
        if !label.ends_with(&[VERSION]) {
            return Err(Fault::LaterFormat(name.to_owned()));
        }
        if !label.starts_with(&self.fingerprint.0) {
            return Err(Fault::WrongKey {
                object: name.to_owned(),
                path: self.path.clone(),
            });
        }
        let opened = self.cipher.open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::from(name),
            sealed,
        );
        let len = opened.map_err(|_| damaged())?.len();
        object.truncate(len);
        Ok(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "dGhpcyBpcyB0aGUga2V5IG9mIGEgdW5pdCB0ZXN0ISE=";

    fn key(content: impl AsRef<[u8]>) -> Key {
        Key::derive(content.as_ref(), "key").unwrap()
    }

    #[test]
    fn a_key_survives_editors() {
        let object = key(format!("{TEXT}\n")).seal("a", b"secret".to_vec());
        assert_eq!(object.len(), 6 + OVERHEAD);
        let with_mark = format!("\u{feff}{TEXT} \r\n");
        let wide = with_mark
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for saved in [Vec::from(TEXT), wide, with_mark.into()] {
            assert_eq!(key(saved).open("a", object.clone()).unwrap(), b"secret");
        }
        assert!(Key::derive(format!("{:40}", "password").as_bytes(), "key").is_none());
    }

    #[test]
    fn each_change_of_an_object_is_damage_and_no_wrong_key() {
        let object = key(TEXT).seal("a", b"secret".to_vec());
        let is_damaged =
            |name, object| matches!(key(TEXT).open(name, object), Err(Fault::Damaged(_)));
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(
                is_damaged("a", changed) && is_damaged("a", object[..at].to_vec()),
                "{at}"
            );
        }
        assert!(is_damaged("b", object.clone()));
        assert!(matches!(
            key([0xf7; 32]).open("a", object),
            Err(Fault::WrongKey { .. })
        ));
    }

    #[test]
    fn an_object_of_a_later_format_is_neither_damaged_nor_of_another_key() {
        let mut object = key(TEXT).seal("a", b"secret".to_vec());
        object.truncate(object.len() - LABEL_BYTES - 4);
        let label = [VERSION + 1; LABEL_BYTES];
        object.extend(label);
        object.extend(crc32c(&label).to_be_bytes());
        let opened = key(TEXT).open("a", object);
        assert!(matches!(opened, Err(Fault::LaterFormat(_))));
    }
}
