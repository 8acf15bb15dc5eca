//! Reads the key store or trust store that options name: a file, or text in the options themselves.

use std::path::Path;

use super::contents::{KeyAccess, KeyStore, StoreError};
use super::error::{StoreRole, TlsError};
use super::store;
use barnabas_config::tls::{Store, StoreSource};
use barnabas_os::disk::{Disk, FileVersion};

/// The largest file that is read as a key store or trust store. The certificates that a system trusts
/// take less than 1 MiB.
const STORE_MAX_BYTES: u64 = 16 << 20;

/// Identifies the current version of a store's file, so that a change can be detected. Returns
/// `None` for a store given as text, or a missing file.
pub(super) fn file_version(store: Option<&Store>) -> Option<FileVersion> {
    let files = pem_files(store?.source.path()?);
    Disk.file_version(Path::new(&files[0])).ok()
}

/// The PEM files that `path` stands for: the file itself, or the certificate and the key if it is
/// the directory of a mounted Kubernetes TLS Secret. The certificate comes first, and
/// `file_version` watches only that one, since a new key always comes with a new certificate.
fn pem_files(path: &str) -> Vec<String> {
    let of_secret = ["tls.crt", "tls.key"].map(|name| format!("{path}/{name}"));
    if Disk.exists(Path::new(&of_secret[0])) {
        of_secret.into()
    } else {
        vec![path.to_owned()]
    }
}

/// Reads a store. Blocks on disk I/O.
pub(super) fn read(store: &Store, role: StoreRole) -> Result<KeyStore, TlsError> {
    let password = store.password.as_ref().map(|password| password.reveal());
    let key_password = store
        .key_password
        .as_ref()
        .map(|password| password.reveal());
    let read_file = |path: &str| {
        let content = Disk.read_small(Path::new(path), STORE_MAX_BYTES);
        content.map_err(|source| TlsError::Unreadable {
            role,
            path: path.to_owned(),
            source,
        })
    };
    let read_text = |key: Option<&str>, certificates: &str| match role {
        StoreRole::Key => {
            store::read_pem_key(key.unwrap_or(certificates), certificates, key_password)
        }
        StoreRole::Trust => store::read_pem_trust(certificates),
    };
    let (place, content) = match &store.source {
        StoreSource::File { path, kind } => {
            if !["JKS", "PKCS12"]
                .iter()
                .any(|known| kind.eq_ignore_ascii_case(known))
            {
                let source = StoreError::UnknownType;
                return Err(TlsError::Store {
                    role,
                    place: format!("{path} of type {kind}"),
                    source,
                });
            }
            let file = read_file(path)?;
            let keys = match role {
                StoreRole::Key => KeyAccess::Decrypt(key_password.or(password)),
                StoreRole::Trust => KeyAccess::Skip,
            };
            let content = store::read_binary(&file, password, keys);
            (format!("{path} of type {kind}"), content)
        }
        StoreSource::PemFile { path } => {
            let files = match role {
                StoreRole::Key => pem_files(path),
                StoreRole::Trust => vec![path.clone()],
            };
            let contents: Vec<_> = files
                .iter()
                .map(|it| read_file(it))
                .collect::<Result<_, _>>()?;
            let file = contents.join(&b'\n');
            (
                path.clone(),
                read_text(None, &String::from_utf8_lossy(&file)),
            )
        }
        StoreSource::PemText { key, certificates } => {
            let key = key.as_ref().map(|key| key.reveal());
            let option = match role {
                StoreRole::Key => "of ssl.keystore.key and ssl.keystore.certificate.chain",
                StoreRole::Trust => "of ssl.truststore.certificates",
            };
            (option.to_owned(), read_text(key, certificates.reveal()))
        }
    };
    content.map_err(|source| TlsError::Store {
        role,
        place,
        source,
    })
}
