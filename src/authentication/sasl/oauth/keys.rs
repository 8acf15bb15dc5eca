//! The keys of an issuer, from a JSON Web Key Set (RFC 7517), and the check of a signature.

use base64::Engine;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

use super::jwt::{BASE64, InvalidToken, Jwt};

pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only algorithm for which the key may be used.
    algorithm: Option<String>,
    key: DecodingKey,
}

impl KeySet {
    /// Skips keys for encryption and of unknown types. Symmetric keys count only if the set is
    /// private: everyone who can read one can sign with it.
    pub(super) fn parse(document: &[u8], is_private: bool) -> Option<Self> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document = serde_json::from_slice(document).ok()?;
        let keys = document.keys.iter();
        Some(Self(
            keys.filter_map(|it| Key::parse(it, is_private)).collect(),
        ))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Only keys of this set count: those that the header of a token names or contains do not.
    pub(super) fn verify(&self, jwt: &Jwt<'_>, algorithm: Algorithm) -> Result<(), InvalidToken> {
        let (id, name) = (jwt.header.kid.as_deref(), jwt.header.alg.as_deref());
        let fitting = self.0.iter().filter(|it| {
            id.is_none_or(|id| it.id.as_deref() == Some(id))
                && it.algorithm.as_deref().is_none_or(|own| Some(own) == name)
                && it.key.family() == algorithm.family()
        });
        let (signature, signed) = (jwt.signature.trim_end_matches('='), jwt.signed.as_bytes());
        let mut error = InvalidToken::UnknownKey;
        for Key { key, .. } in fitting {
            match jsonwebtoken::crypto::verify(signature, signed, key, algorithm) {
                Ok(true) => return Ok(()),
                Ok(false) | Err(_) => error = InvalidToken::Signature,
            }
        }
        Err(error)
    }
}

impl Key {
    fn parse(json: &Value, is_private: bool) -> Option<Self> {
        let text = |name: &str| json.get(name)?.as_str().map(str::to_owned);
        let operations = json.get("key_ops").and_then(Value::as_array);
        if text("use").is_some_and(|it| it != "sig")
            || operations.is_some_and(|all| !all.contains(&"verify".into()))
        {
            return None;
        }
        let jwk = Jwk::deserialize(json).ok()?;
        let key = if let AlgorithmParameters::RSA(rsa) = &jwk.algorithm {
            // Issuers in Java may write the modulus with a zero byte in front.
            let (modulus, exponent) = (BASE64.decode(&rsa.n).ok()?, BASE64.decode(&rsa.e).ok()?);
            let modulus = modulus.strip_prefix(&[0]).unwrap_or(&modulus);
            DecodingKey::from_rsa_raw_components(modulus, &exponent)
        } else if matches!(jwk.algorithm, AlgorithmParameters::OctetKey(_)) && !is_private {
            return None;
        } else {
            DecodingKey::from_jwk(&jwk).ok()?
        };
        Some(Self {
            id: text("kid"),
            algorithm: text("alg"),
            key,
        })
    }
}
