//! The TLS settings of rskafka; python/tls.py describes the variables.

use std::env;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// Returns `None` if the client connects without TLS.
pub fn config() -> Option<Arc<ClientConfig>> {
    let directory = env::var("TLS_DIRECTORY").ok()?;
    let certificate = |name: &str| {
        let file = format!("{directory}/{name}.pem");
        CertificateDer::from_pem_file(file).expect("a certificate")
    };
    let mut roots = RootCertStore::empty();
    roots
        .add(certificate("ca"))
        .expect("a certificate authority");
    #[expect(deprecated, reason = "aws-lc-rs would take much longer to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("a supported version")
        .with_root_certificates(roots);
    let config = match env::var("TLS_CERTIFICATE") {
        Err(_) => builder.with_no_client_auth(),
        Ok(_) => {
            let key = PrivateKeyDer::from_pem_file(format!("{directory}/client.pem"));
            let chain = vec![certificate("client")];
            let built = builder.with_client_auth_cert(chain, key.expect("a key"));
            built.expect("the key of the certificate")
        }
    };
    Some(Arc::new(config))
}
