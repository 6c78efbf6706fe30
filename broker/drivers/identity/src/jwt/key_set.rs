//! Parses JWT verification keys and verifies token signatures. Pure.

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde_json::Value;
use x509_parser::oid_registry::{
    OID_KEY_TYPE_EC_PUBLIC_KEY, OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519,
};
use x509_parser::prelude::{FromDer as _, Pem, SubjectPublicKeyInfo};

use broker_remote::failure::{Failure, Result};

/// Maximum keys per issuer. A token without `kid` is tried against each.
const KEYS_MAX: usize = 100;

pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    pub(super) fn from_secret(secret: &[u8]) -> Result<Self> {
        let key = DecodingKey::from_secret(secret)
            .map_err(|_| Failure::Source("the shared secret is empty".into()))?;
        Self::new([Key::without_id(key)])
    }

    /// Parses a JSON Web Key Set, a single JWK, or PEM, keeping only public signing keys.
    pub(super) fn parse(text: &[u8]) -> Result<Self> {
        match serde_json::from_slice::<Value>(text) {
            Ok(set) => match set["keys"].as_array() {
                Some(keys) => Self::new(keys.iter().filter_map(Key::from_jwk)),
                None => Self::new(Key::from_jwk(&set)),
            },
            Err(_) => {
                let blocks = Pem::iter_from_buffer(text).map_while(Result::ok);
                Self::new(blocks.filter_map(|block| key_from_pem(&block)).map(Key::without_id))
            }
        }
    }

    fn new(keys: impl IntoIterator<Item = Key>) -> Result<Self> {
        let keys: Vec<Key> = keys.into_iter().collect();
        match keys.len() {
            1..=KEYS_MAX => Ok(Self(keys)),
            count => Err(Failure::Source(format!(
                "found {count} public signing keys; provide 1 to {KEYS_MAX}, as a JSON Web Key Set \
                 or in PEM"
            ))),
        }
    }

    /// Whether one of the keys signed the token. Keys and URLs in its header are never used.
    pub(super) fn verifies(&self, header: &Header, token: &str) -> bool {
        let Some((message, signature)) = token.rsplit_once('.') else { return false };
        self.0.iter().any(|Key { id, algorithm, key }| {
            (id.is_none() || header.kid.is_none() || *id == header.kid)
                && algorithm.is_none_or(|algorithm| algorithm == header.alg)
                && jsonwebtoken::crypto::verify(signature, message.as_bytes(), key, header.alg)
                    .unwrap_or(false)
        })
    }
}

impl Key {
    fn without_id(key: DecodingKey) -> Self {
        Self { id: None, algorithm: None, key }
    }

    fn from_jwk(jwk: &Value) -> Option<Self> {
        let key = DecodingKey::from_jwk(&serde_json::from_value(jwk.clone()).ok()?).ok()?;
        let algorithm = jwk["alg"].as_str().map(str::parse).transpose().ok()?;
        // A shared secret in a published set would let every reader sign.
        let is_usable = key.family() != AlgorithmFamily::Hmac && jwk["use"] != "enc";
        is_usable.then(|| Self { id: jwk["kid"].as_str().map(str::to_owned), algorithm, key })
    }
}

fn key_from_pem(block: &Pem) -> Option<DecodingKey> {
    let info = match block.label.as_str() {
        "RSA PUBLIC KEY" => return Some(DecodingKey::from_rsa_der(&block.contents)),
        "CERTIFICATE" => block.parse_x509().ok()?.tbs_certificate.subject_pki,
        _ => SubjectPublicKeyInfo::from_der(&block.contents).ok()?.1,
    };
    let bytes = &info.subject_public_key.data;
    match &info.algorithm.algorithm {
        oid if *oid == OID_PKCS1_RSAENCRYPTION => Some(DecodingKey::from_rsa_der(bytes)),
        oid if *oid == OID_KEY_TYPE_EC_PUBLIC_KEY => Some(DecodingKey::from_ec_der(bytes)),
        oid if *oid == OID_SIG_ED25519 => Some(DecodingKey::from_ed_der(bytes)),
        _ => None,
    }
}
