//! The keys of service account tokens, and the JSON Web Signatures (RFC 7515) made with them.

use isopod_jwt::{Key, encode};
use ring::signature::{self, EcdsaKeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;

/// A key that cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text has no key.
    #[error("no key in PEM format was found")]
    Missing,
    /// The key is malformed, or of another type.
    #[error("the key must be an RSA key of 2048 to 4096 bits, or an ECDSA key on P-256 or P-384")]
    Unsupported,
}

struct VerifyingKey {
    id: String,
    /// The `alg` of its signatures.
    name: &'static str,
    key: Key,
    /// The key as a JSON Web Key (RFC 7517).
    jwk: Value,
}

/// One signing key, and the keys whose signatures are accepted. The first of them is its own.
pub struct KeySet {
    signer: Key,
    verifying: Vec<VerifyingKey>,
}

impl KeySet {
    /// Reads a private key in PKCS #1, PKCS #8 or SEC 1.
    pub fn from_pem(pem: &[u8]) -> Result<Self, KeyError> {
        let der = PrivateKeyDer::from_pem_slice(pem).map_err(|_| KeyError::Missing)?;
        let public = VerifyingKey::of_private(&der).ok_or(KeyError::Unsupported)?;
        let signer = Key::new(public.name, Some(pem), None).map_err(|_| KeyError::Unsupported)?;
        Ok(Self { signer, verifying: vec![public] })
    }

    /// Generates a P-256 key.
    pub fn generate() -> Result<Self, KeyError> {
        let random = ring::rand::SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&signature::ECDSA_P256_SHA256_ASN1_SIGNING, &random);
        let block = pem::Pem::new("PRIVATE KEY", key.map_err(|_| KeyError::Unsupported)?.as_ref());
        Self::from_pem(pem::encode(&block).as_bytes())
    }

    /// Accepts the signatures of every public key, private key and certificate in a PEM text.
    pub fn trust(&mut self, pem: &[u8]) -> Result<(), KeyError> {
        let public =
            SubjectPublicKeyInfoDer::pem_slice_iter(pem).map(|info| VerifyingKey::new(&info.ok()?));
        let private =
            PrivateKeyDer::pem_slice_iter(pem).map(|key| VerifyingKey::of_private(&key.ok()?));
        let certified = CertificateDer::pem_slice_iter(pem).map(|der| {
            VerifyingKey::new(
                x509_parser::parse_x509_certificate(&der.ok()?).ok()?.1.public_key().raw,
            )
        });

        let keys = public
            .chain(private)
            .chain(certified)
            .collect::<Option<Vec<_>>>()
            .ok_or(KeyError::Unsupported)?;
        if keys.is_empty() {
            return Err(KeyError::Missing);
        }
        self.verifying.extend(keys);
        Ok(())
    }

    /// Returns the verifying keys as a JSON Web Key Set.
    pub fn jwks(&self) -> Value {
        let mut seen = std::collections::HashSet::new();
        let keys = self.verifying.iter().filter(|key| seen.insert(&key.id));
        json!({"keys": keys.map(|key| key.jwk.clone()).collect::<Value>()})
    }

    /// Returns a signed token in the compact form; `None` if the system has no randomness.
    pub(crate) fn sign(&self, claims: &Value) -> Option<String> {
        self.signer.issue(json!({"kid": self.verifying[0].id}), claims)
    }

    /// Returns the claims of a token that a trusted key signed.
    pub(crate) fn verify(&self, token: &str) -> Option<Value> {
        self.verifying.iter().find_map(|public| public.key.claims(token))
    }
}

impl VerifyingKey {
    fn new(der: &[u8]) -> Option<Self> {
        let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        let name = match info.parsed().ok()? {
            PublicKey::RSA(key) if key.modulus.len() >= 256 => "RS256",
            PublicKey::EC(point) if point.key_size() == 256 => "ES256",
            PublicKey::EC(point) if point.key_size() == 384 => "ES384",
            _ => return None,
        };

        let id = encode(ring::digest::digest(&ring::digest::SHA256, der));
        let jwk = json_web_key(&info.parsed().ok()?, &id, name)?;
        Some(Self { key: Key::from_jwk(name, &jwk)?, id, name, jwk })
    }

    fn of_private(der: &PrivateKeyDer<'_>) -> Option<Self> {
        let key = rustls::crypto::ring::sign::any_supported_type(der).ok()?;
        Self::new(&key.public_key()?)
    }
}

fn json_web_key(key: &PublicKey<'_>, id: &str, algorithm: &str) -> Option<Value> {
    match key {
        PublicKey::RSA(key) => {
            // DER puts a zero before a high bit. RFC 7518, section 6.3.1.1, has none.
            let modulus = key.modulus.strip_prefix(&[0]).unwrap_or(key.modulus);
            Some(json!({"use": "sig", "kid": id, "alg": algorithm,
                "kty": "RSA", "n": encode(modulus), "e": encode(key.exponent)}))
        }
        PublicKey::EC(point) => {
            // An uncompressed point is the byte 4, then both coordinates (SEC 1, section 2.3.3).
            let (x, y) = point.data().get(1..)?.split_at_checked(point.key_size() / 8)?;
            let curve = format!("P-{}", point.key_size());
            Some(json!({"use": "sig", "kid": id, "alg": algorithm,
                "kty": "EC", "crv": curve, "x": encode(x), "y": encode(y)}))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unchanged_tokens_of_trusted_keys_verify() {
        let keys = KeySet::generate().unwrap();
        let other = KeySet::generate().unwrap();
        let token = keys.sign(&json!({"sub": "a"})).unwrap();
        assert_eq!(keys.verify(&token), Some(json!({"sub": "a"})));
        assert_eq!(other.verify(&token), None);
        let [header, claims, signature] = token.split('.').collect::<Vec<_>>()[..] else {
            panic!("{token}")
        };

        for bad in [
            format!("{header}.{}.{signature}", encode(r#"{"sub":"b"}"#)),
            format!("{}.{claims}.", encode(r#"{"alg":"none"}"#)),
            format!("{header}.{claims}"),
            String::new(),
        ] {
            assert_eq!(keys.verify(&bad), None, "{bad}");
        }
        assert_eq!(KeySet::from_pem(b"text").err(), Some(KeyError::Missing));
    }

    #[test]
    fn a_key_is_trusted_in_each_of_its_forms() {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        let certificate = rcgen::CertificateParams::default().self_signed(&pair).unwrap();
        let token =
            KeySet::from_pem(pair.serialize_pem().as_bytes()).unwrap().sign(&json!(1)).unwrap();
        for pem in [pair.serialize_pem(), pair.public_key_pem(), certificate.pem()] {
            let mut keys = KeySet::generate().unwrap();
            assert_eq!(keys.verify(&token), None);
            keys.trust(pem.as_bytes()).unwrap();
            assert_eq!(keys.verify(&token), Some(json!(1)), "{pem}");
        }
    }
}
