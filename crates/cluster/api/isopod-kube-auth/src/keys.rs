//! The keys of service account tokens, and the JSON Web Signatures (RFC 7515) made with them.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::signature::{self, EcdsaKeyPair, UnparsedPublicKey, VerificationAlgorithm};
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, SubjectPublicKeyInfoDer,
};
use rustls::sign::Signer;
use serde_json::{Value, json};
use x509_parser::der_parser::parse_der;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;

const SCHEMES: [SignatureScheme; 3] = [
    SignatureScheme::RSA_PKCS1_SHA256,
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
];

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
    key: UnparsedPublicKey<Vec<u8>>,
    /// The key as a JSON Web Key (RFC 7517).
    jwk: Value,
}

/// One signing key, and the keys whose signatures are accepted. The first of them is its own.
pub struct KeySet {
    signer: Box<dyn Signer>,
    verifying: Vec<VerifyingKey>,
}

impl KeySet {
    /// Reads a private key in PKCS #1, PKCS #8 or SEC 1.
    pub fn from_pem(pem: &[u8]) -> Result<Self, KeyError> {
        Self::new(&PrivateKeyDer::from_pem_slice(pem).map_err(|_| KeyError::Missing)?)
    }

    /// Generates a P-256 key.
    pub fn generate() -> Result<Self, KeyError> {
        let random = ring::rand::SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&signature::ECDSA_P256_SHA256_ASN1_SIGNING, &random);
        Self::new(
            &PrivatePkcs8KeyDer::from(key.map_err(|_| KeyError::Unsupported)?.as_ref()).into(),
        )
    }

    fn new(der: &PrivateKeyDer<'_>) -> Result<Self, KeyError> {
        let key = rustls::crypto::ring::sign::any_supported_type(der)
            .map_err(|_| KeyError::Unsupported)?;
        let public = key.public_key().and_then(|info| VerifyingKey::new(&info));
        let (signer, public) =
            key.choose_scheme(&SCHEMES).zip(public).ok_or(KeyError::Unsupported)?;
        Ok(Self { signer, verifying: vec![public] })
    }

    /// Accepts the signatures of every public key, private key and certificate in a PEM text.
    pub fn trust(&mut self, pem: &[u8]) -> Result<(), KeyError> {
        let public =
            SubjectPublicKeyInfoDer::pem_slice_iter(pem).map(|info| VerifyingKey::new(&info.ok()?));
        let private = PrivateKeyDer::pem_slice_iter(pem)
            .map(|key| Self::new(&key.ok()?).ok()?.verifying.pop());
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
        let own = &self.verifying[0];
        let header = json!({"alg": own.name, "kid": own.id});
        let message = [&header, claims].map(|part| BASE64.encode(part.to_string())).join(".");

        let signature = self.signer.sign(message.as_bytes()).ok()?;
        let signature = match own.name {
            "ES256" => fixed_width(&signature, 32)?,
            "ES384" => fixed_width(&signature, 48)?,
            _ => signature,
        };
        Some(format!("{message}.{}", BASE64.encode(signature)))
    }

    /// Returns the claims of a token that a trusted key signed. The key decides the algorithm, so
    /// the header is not read, and nothing is parsed before the signature is verified.
    pub(crate) fn verify(&self, token: &str) -> Option<Value> {
        let (message, signature) = token.rsplit_once('.')?;
        let signature = BASE64.decode(signature).ok()?;
        self.verifying
            .iter()
            .find(|public| public.key.verify(message.as_bytes(), &signature).is_ok())?;
        serde_json::from_slice(&BASE64.decode(message.split_once('.')?.1).ok()?).ok()
    }
}

impl VerifyingKey {
    fn new(der: &[u8]) -> Option<Self> {
        let (_, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        let (name, algorithm): (_, &'static dyn VerificationAlgorithm) = match info.parsed().ok()? {
            PublicKey::RSA(key) if key.modulus.len() >= 256 => {
                ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256)
            }
            PublicKey::EC(point) if point.key_size() == 256 => {
                ("ES256", &signature::ECDSA_P256_SHA256_FIXED)
            }
            PublicKey::EC(point) if point.key_size() == 384 => {
                ("ES384", &signature::ECDSA_P384_SHA384_FIXED)
            }
            _ => return None,
        };

        let id = BASE64.encode(ring::digest::digest(&ring::digest::SHA256, der));
        let jwk = json_web_key(&info.parsed().ok()?, &id, name)?;
        Some(Self {
            id,
            name,
            jwk,
            key: UnparsedPublicKey::new(algorithm, info.subject_public_key.data.to_vec()),
        })
    }
}

fn json_web_key(key: &PublicKey<'_>, id: &str, algorithm: &str) -> Option<Value> {
    match key {
        PublicKey::RSA(key) => {
            // DER puts a zero before a high bit. RFC 7518, section 6.3.1.1, has none.
            let modulus = key.modulus.strip_prefix(&[0]).unwrap_or(key.modulus);
            Some(json!({"use": "sig", "kid": id, "alg": algorithm,
                "kty": "RSA", "n": BASE64.encode(modulus), "e": BASE64.encode(key.exponent)}))
        }
        PublicKey::EC(point) => {
            // An uncompressed point is the byte 4, then both coordinates (SEC 1, section 2.3.3).
            let (x, y) = point.data().get(1..)?.split_at_checked(point.key_size() / 8)?;
            let curve = format!("P-{}", point.key_size());
            Some(json!({"use": "sig", "kid": id, "alg": algorithm,
                "kty": "EC", "crv": curve, "x": BASE64.encode(x), "y": BASE64.encode(y)}))
        }
        _ => None,
    }
}

/// Converts an ECDSA signature from DER to the two padded integers of RFC 7518, section 3.4.
fn fixed_width(der: &[u8], width: usize) -> Option<Vec<u8>> {
    let (_, sequence) = parse_der(der).ok()?;
    let mut signature = Vec::new();
    for integer in sequence.as_sequence().ok()? {
        let digits = integer.as_slice().ok()?;
        let digits = &digits[digits.len().saturating_sub(width)..];
        signature
            .extend(std::iter::repeat_n(0, width - digits.len()).chain(digits.iter().copied()));
    }
    Some(signature)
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
            format!("{header}.{}.{signature}", BASE64.encode(r#"{"sub":"b"}"#)),
            format!("{}.{claims}.", BASE64.encode(r#"{"alg":"none"}"#)),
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

    #[test]
    fn short_and_signed_integers_are_padded() {
        assert_eq!(
            fixed_width(&[0x30, 8, 2, 1, 7, 2, 3, 0, 0x80, 1], 2),
            Some(vec![0, 7, 0x80, 1])
        );
    }
}
