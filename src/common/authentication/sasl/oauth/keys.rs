//! The keys of an issuer, from a JSON Web Key Set (RFC 7517), and the check of a signature.

use std::str::FromStr;

use aws_lc_rs::signature::{self, EcdsaVerificationAlgorithm, UnparsedPublicKey};
use base64::Engine;
use jsonwebtoken::DecodingKey;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use serde::Deserialize;
use serde_json::Value;

use super::jwt::{BASE64, InvalidToken, Jwt};

pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only algorithm for which the key may be used.
    algorithm: Option<String>,
    material: Material,
}

enum Material {
    /// A point of a curve, in the uncompressed form of SEC 1.
    Point(&'static Curve, Vec<u8>),
    Other(DecodingKey),
}

/// The algorithm of a signature. `jsonwebtoken` lacks ES512, so all ECDSA signatures are verified
/// without that crate.
#[derive(Clone, Copy)]
pub(super) enum Algorithm {
    Ecdsa(&'static Curve),
    Other(jsonwebtoken::Algorithm),
}

pub(super) struct Curve {
    name: &'static str,
    algorithm: &'static str,
    coordinate_bytes: usize,
    verification: &'static EcdsaVerificationAlgorithm,
}

static CURVES: [Curve; 3] = [
    Curve {
        name: "P-256",
        algorithm: "ES256",
        coordinate_bytes: 32,
        verification: &signature::ECDSA_P256_SHA256_FIXED,
    },
    Curve {
        name: "P-384",
        algorithm: "ES384",
        coordinate_bytes: 48,
        verification: &signature::ECDSA_P384_SHA384_FIXED,
    },
    Curve {
        name: "P-521",
        algorithm: "ES512",
        coordinate_bytes: 66,
        verification: &signature::ECDSA_P521_SHA512_FIXED,
    },
];

impl FromStr for Algorithm {
    type Err = InvalidToken;

    fn from_str(name: &str) -> Result<Self, InvalidToken> {
        match CURVES.iter().find(|it| it.algorithm == name) {
            Some(curve) => Ok(Self::Ecdsa(curve)),
            None => name
                .parse()
                .map(Self::Other)
                .or(Err(InvalidToken::Algorithm)),
        }
    }
}

impl KeySet {
    /// Parses a key set, and skips keys for encryption and of unknown types. Symmetric keys are
    /// accepted only if the set `is_private`, as a local file is: everyone who can read one can
    /// sign with it.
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

    /// Verifies the signature with the keys that match the token's key id and algorithm. Keys that
    /// the header of the token contains or links to are never used.
    pub(super) fn verify(&self, jwt: &Jwt<'_>, algorithm: Algorithm) -> Result<(), InvalidToken> {
        let id = jwt.header.kid.as_deref();
        let name = jwt.header.alg.as_deref();
        let fitting = self.0.iter().filter(|it| {
            id.is_none_or(|id| it.id.as_deref() == Some(id))
                && it.algorithm.as_deref().is_none_or(|own| Some(own) == name)
        });
        let mut error = InvalidToken::UnknownKey;
        for is_right in fitting.filter_map(|it| it.material.verify(jwt, algorithm)) {
            if is_right {
                return Ok(());
            }
            error = InvalidToken::Signature;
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
        Some(Self {
            id: text("kid"),
            algorithm: text("alg").and_then(standard_name),
            material: Material::parse(json, is_private)?,
        })
    }
}

/// Converts the `alg` of a key to its JWT name. Some issuers use Java's name, or only the family
/// `RSA`, which restricts nothing.
fn standard_name(algorithm: String) -> Option<String> {
    let bits = algorithm.strip_prefix("SHA");
    match bits.and_then(|it| it.strip_suffix("withRSA")) {
        Some(bits) => Some(format!("RS{bits}")),
        None => Some(algorithm).filter(|it| it != "RSA"),
    }
}

/// Decodes a big-endian number of a key, without leading zeros. Some issuers add a zero for the
/// sign, drop the zeros of a coordinate, or use the standard alphabet of Base64.
fn parse_number(json: &Value) -> Option<Vec<u8>> {
    let text = json.as_str()?.replace('+', "-").replace('/', "_");
    let bytes = BASE64.decode(text).ok()?;
    Some(bytes.into_iter().skip_while(|it| *it == 0).collect())
}

impl Material {
    fn parse(json: &Value, is_private: bool) -> Option<Self> {
        if json["kty"] == "EC" {
            return Self::parse_point(json);
        }
        if json["kty"] == "RSA" {
            let modulus = parse_number(&json["n"])?;
            let exponent = parse_number(&json["e"])?;
            let key = DecodingKey::from_rsa_raw_components(&modulus, &exponent);
            return Some(Self::Other(key));
        }
        let jwk = Jwk::deserialize(json).ok()?;
        if matches!(jwk.algorithm, AlgorithmParameters::OctetKey(_)) && !is_private {
            return None;
        }
        DecodingKey::from_jwk(&jwk).ok().map(Self::Other)
    }

    fn parse_point(json: &Value) -> Option<Self> {
        let curve = CURVES.iter().find(|it| json["crv"] == it.name)?;
        // The first byte 4 marks an uncompressed point. Each coordinate is padded to its full
        // length.
        let mut point = vec![4];
        for name in ["x", "y"] {
            let digits = parse_number(&json[name])?;
            let zeros = curve.coordinate_bytes.checked_sub(digits.len())?;
            point.resize(point.len() + zeros, 0);
            point.extend(digits);
        }
        Some(Self::Point(curve, point))
    }

    /// Whether the signature is right; `None` if the key is not one for the algorithm.
    fn verify(&self, jwt: &Jwt<'_>, algorithm: Algorithm) -> Option<bool> {
        let signature = jwt.signature.trim_end_matches('=');
        let signed = jwt.signed.as_bytes();
        match (self, algorithm) {
            (Self::Point(own, point), Algorithm::Ecdsa(curve)) if own.name == curve.name => {
                let key = UnparsedPublicKey::new(curve.verification, point);
                let signature = BASE64.decode(signature);
                Some(signature.is_ok_and(|it| key.verify(signed, &it).is_ok()))
            }
            (Self::Other(key), Algorithm::Other(it)) if key.family() == it.family() => {
                Some(jsonwebtoken::crypto::verify(signature, signed, key, it).unwrap_or(false))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::rsa::KeySize;
    use aws_lc_rs::signature::{EcdsaKeyPair, KeyPair, RsaKeyPair};
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_rsa_key_verifies_in_each_form_that_kafka_accepts() {
        let pair = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
        let modulus = pair.public_key().modulus();
        let modulus = modulus.big_endian_without_leading_zero();
        let signed = format!("{}.a", BASE64.encode(r#"{"alg":"RS256"}"#));
        let mut bytes = [0; 256];
        let padding = &signature::RSA_PKCS1_SHA256;
        pair.sign(padding, &SystemRandom::new(), signed.as_bytes(), &mut bytes)
            .unwrap();
        let token = format!("{signed}.{}", BASE64.encode(bytes));
        for (name, value, is_accepted) in [
            ("n", &*STANDARD.encode([&[0], modulus].concat()), true),
            ("e", "AAEAAQ", true),
            ("alg", "RSA", true),
            ("alg", "SHA256withRSA", true),
            ("alg", "SHA512withRSA", false),
            ("alg", "RSA-OAEP", false),
        ] {
            let mut key = json!({"kty": "RSA", "n": BASE64.encode(modulus), "e": "AQAB"});
            key[name] = value.into();
            let keys = KeySet::parse(json!({"keys": [key]}).to_string().as_bytes(), false).unwrap();
            let verified = keys.verify(&Jwt::parse(&token).unwrap(), "RS256".parse().unwrap());
            assert_eq!(verified.is_ok(), is_accepted, "{name}={value}");
        }
    }

    #[test]
    fn each_curve_verifies_with_coordinates_of_any_length() {
        let signing = [
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        ];
        for (curve, signing) in CURVES.iter().zip(signing) {
            let mut pairs = std::iter::repeat_with(|| EcdsaKeyPair::generate(signing).unwrap());
            let pair = pairs.find(|it| it.public_key().as_ref()[1] == 0).unwrap();
            let (x, y) = pair.public_key().as_ref()[1..].split_at(curve.coordinate_bytes);
            let x = BASE64.encode(&x[1..]);
            let y = BASE64.encode([&[0], y].concat());
            let key =
                json!({"kty": "EC", "crv": curve.name, "alg": curve.algorithm, "x": x, "y": y});
            let keys = KeySet::parse(json!({"keys": [key]}).to_string().as_bytes(), false).unwrap();
            let header = BASE64.encode(json!({"alg": curve.algorithm}).to_string());
            let signature = pair.sign(&SystemRandom::new(), format!("{header}.a").as_bytes());
            let signature = BASE64.encode(signature.unwrap());
            for (claims, expected) in [("a", Ok(())), ("b", Err(InvalidToken::Signature))] {
                let token = format!("{header}.{claims}.{signature}");
                let algorithm = curve.algorithm.parse().unwrap();
                assert_eq!(
                    keys.verify(&Jwt::parse(&token).unwrap(), algorithm),
                    expected
                );
            }
        }
    }
}
