//! Keys that tokens are signed and checked with (RFC 7518), from PEM files.

use p521::ecdsa::signature::{Signer, Verifier};
use p521::pkcs8::DecodePrivateKey;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair,
    RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use ring::{hmac, rsa};
use rustls::pki_types::pem::{PemObject, SectionKind};
use serde_json::Value;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};

/// A key, and the method that it is used with.
pub struct Key {
    method: &'static Method,
    material: Material,
}

enum Material {
    Secret(hmac::Key),
    /// Without a private key tokens can only be checked.
    Pair {
        private: Option<Private>,
        public: Vec<u8>,
    },
    /// A public key as a JSON Web Key has it.
    RsaNumbers(RsaPublicKeyComponents<Vec<u8>>),
}

enum Private {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    P521(p521::SecretKey),
    Ed25519(Ed25519KeyPair),
}

struct Method {
    name: &'static str,
    kind: Kind,
}

enum Kind {
    Hmac(&'static hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static RsaParameters),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    /// `ring` lacks this curve.
    P521,
    Ed25519,
}

macro_rules! methods {
    ($($name:literal: $kind:ident$(($($part:expr),*))?;)*) => {
        &[$(Method { name: $name, kind: Kind::$kind$(($(&$part),*))? }),*]
    };
}

static METHODS: &[Method] = methods! {
    "HS256": Hmac(hmac::HMAC_SHA256);
    "HS384": Hmac(hmac::HMAC_SHA384);
    "HS512": Hmac(hmac::HMAC_SHA512);
    "RS256": Rsa(signature::RSA_PKCS1_SHA256, signature::RSA_PKCS1_2048_8192_SHA256);
    "RS384": Rsa(signature::RSA_PKCS1_SHA384, signature::RSA_PKCS1_2048_8192_SHA384);
    "RS512": Rsa(signature::RSA_PKCS1_SHA512, signature::RSA_PKCS1_2048_8192_SHA512);
    "PS256": Rsa(signature::RSA_PSS_SHA256, signature::RSA_PSS_2048_8192_SHA256);
    "PS384": Rsa(signature::RSA_PSS_SHA384, signature::RSA_PSS_2048_8192_SHA384);
    "PS512": Rsa(signature::RSA_PSS_SHA512, signature::RSA_PSS_2048_8192_SHA512);
    "ES256": Ecdsa(signature::ECDSA_P256_SHA256_FIXED_SIGNING, signature::ECDSA_P256_SHA256_FIXED);
    "ES384": Ecdsa(signature::ECDSA_P384_SHA384_FIXED_SIGNING, signature::ECDSA_P384_SHA384_FIXED);
    "ES512": P521;
    "EdDSA": Ed25519;
};

impl Key {
    /// A key for a method, from the contents of its files.
    ///
    /// # Errors
    /// Describes the invalid method or key, and the expected form.
    pub fn new(
        method: &str,
        private: Option<&[u8]>,
        public: Option<&[u8]>,
    ) -> Result<Self, String> {
        let method = METHODS.iter().find(|known| known.name == method).ok_or_else(|| {
            let names: Vec<_> = METHODS.iter().map(|method| method.name).collect();
            format!("sign-method {method:?} is not supported: expected one of {}", names.join(", "))
        })?;
        let material = match method.kind {
            Kind::Hmac(algorithm) => {
                let secret = private.ok_or("priv-key is missing: it is the secret")?;
                Material::Secret(hmac::Key::new(*algorithm, secret))
            }
            _ => {
                let private = private.map(|pem| private_key(&method.kind, pem)).transpose()?;
                let public = match (&private, public) {
                    (Some(Private::Rsa(pair)), _) => pair.public().as_ref().to_vec(),
                    (Some(Private::Ecdsa(pair)), _) => pair.public_key().as_ref().to_vec(),
                    (Some(Private::P521(key)), _) => key.public_key().to_sec1_bytes().into(),
                    (Some(Private::Ed25519(pair)), _) => pair.public_key().as_ref().to_vec(),
                    (None, Some(pem)) => public_key(pem).ok_or("pub-key holds no public key")?,
                    (None, None) => return Err("pub-key or priv-key must be given".to_owned()),
                };
                Material::Pair { private, public }
            }
        };
        Ok(Self { method, material })
    }

    /// Reads the public key in a JSON Web Key (RFC 7517), for an RSA or ECDSA method.
    pub fn from_jwk(method: &str, jwk: &Value) -> Option<Self> {
        let method = METHODS.iter().find(|known| known.name == method)?;
        let number = |name: &str| crate::decode(jwk[name].as_str()?);
        let material = match method.kind {
            Kind::Rsa(..) => {
                let mut n = number("n")?;
                n.drain(..n.iter().take_while(|byte| **byte == 0).count());
                Material::RsaNumbers(RsaPublicKeyComponents { n, e: number("e")? })
            }
            Kind::Ecdsa(..) | Kind::P521 => {
                // An uncompressed point is the byte 4, then both coordinates (SEC 1, section 2.3.3).
                let public = [vec![4], number("x")?, number("y")?].concat();
                Material::Pair { private: None, public }
            }
            // Else a published key would serve as the secret.
            Kind::Hmac(_) | Kind::Ed25519 => return None,
        };
        Some(Self { method, material })
    }

    /// Returns the `alg` of its signatures.
    pub(crate) fn method_name(&self) -> &'static str {
        self.method.name
    }

    /// None if the key can only check.
    pub(crate) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match (&self.material, &self.method.kind) {
            (Material::Secret(key), _) => Some(hmac::sign(key, message).as_ref().to_vec()),
            (Material::Pair { private: Some(Private::Rsa(pair)), .. }, Kind::Rsa(encoding, _)) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*encoding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            (Material::Pair { private: Some(Private::Ecdsa(pair)), .. }, _) => {
                Some(pair.sign(&random, message).ok()?.as_ref().to_vec())
            }
            (Material::Pair { private: Some(Private::P521(key)), .. }, _) => {
                let signature: p521::ecdsa::Signature =
                    p521::ecdsa::SigningKey::from(key).try_sign(message).ok()?;
                Some(signature.to_bytes().to_vec())
            }
            (Material::Pair { private: Some(Private::Ed25519(pair)), .. }, _) => {
                Some(pair.sign(message).as_ref().to_vec())
            }
            _ => None,
        }
    }

    pub(crate) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let (public, algorithm) = match (&self.material, &self.method.kind) {
            (Material::Secret(key), _) => return hmac::verify(key, message, signature).is_ok(),
            (Material::RsaNumbers(key), Kind::Rsa(_, parameters)) => {
                return key.verify(parameters, message, signature).is_ok();
            }
            (Material::Pair { public, .. }, Kind::Ecdsa(_, algorithm)) => (public, *algorithm),
            (Material::Pair { public, .. }, Kind::Rsa(_, parameters)) => (public, *parameters as _),
            (Material::Pair { public, .. }, Kind::Ed25519) => (public, &signature::ED25519 as _),
            (Material::Pair { public, .. }, Kind::P521) => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(public);
                let signature = p521::ecdsa::Signature::from_slice(signature);
                return key.and_then(|key| key.verify(message, &signature?)).is_ok();
            }
            (Material::Pair { .. }, Kind::Hmac(_)) | (Material::RsaNumbers(_), _) => return false,
        };
        UnparsedPublicKey::new(algorithm, public).verify(message, signature).is_ok()
    }
}

/// The sections of a PEM file.
fn sections(pem: &[u8]) -> impl Iterator<Item = (SectionKind, Vec<u8>)> + '_ {
    <(SectionKind, Vec<u8>)>::pem_slice_iter(pem).filter_map(Result::ok)
}

fn private_key(kind: &Kind, pem: &[u8]) -> Result<Private, String> {
    let rejected = |error: ring::error::KeyRejected| format!("priv-key: {error}");
    for (section, der) in sections(pem) {
        return match (kind, section) {
            (Kind::Rsa(..), SectionKind::PrivateKey) => {
                rsa::KeyPair::from_pkcs8(&der).map(Private::Rsa).map_err(rejected)
            }
            (Kind::Rsa(..), SectionKind::RsaPrivateKey) => {
                rsa::KeyPair::from_der(&der).map(Private::Rsa).map_err(rejected)
            }
            (Kind::Ecdsa(algorithm, _), SectionKind::PrivateKey) => {
                EcdsaKeyPair::from_pkcs8(algorithm, &der, &SystemRandom::new())
                    .map(Private::Ecdsa)
                    .map_err(rejected)
            }
            (Kind::Ecdsa(algorithm, _), SectionKind::EcPrivateKey) => {
                let (private, public) = sec1(&der).ok_or("priv-key has no public part")?;
                EcdsaKeyPair::from_private_key_and_public_key(
                    algorithm,
                    private,
                    public,
                    &SystemRandom::new(),
                )
                .map(Private::Ecdsa)
                .map_err(rejected)
            }
            (Kind::P521, SectionKind::PrivateKey | SectionKind::EcPrivateKey) => {
                let key = p521::SecretKey::from_pkcs8_der(&der).ok();
                let key = key.or_else(|| p521::SecretKey::from_sec1_der(&der).ok());
                key.map(Private::P521).ok_or_else(|| "priv-key is not a P-521 key".to_owned())
            }
            (Kind::Ed25519, SectionKind::PrivateKey) => {
                Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der)
                    .map(Private::Ed25519)
                    .map_err(rejected)
            }
            // Parameters of the curve may stand before the key.
            _ => continue,
        };
    }
    Err("priv-key holds no private key for this method".to_owned())
}

/// Private and public part of a key as openssl writes it (RFC 5915).
fn sec1(der: &[u8]) -> Option<(&[u8], &[u8])> {
    use x509_parser::der_parser::der::parse_der;
    let (_, key) = parse_der(der).ok()?;
    let parts = key.as_sequence().ok()?;
    let private = parts.get(1)?.as_slice().ok()?;
    let tagged = parts.iter().skip(2).find(|part| part.header.tag().0 == 1)?;
    let (_, public) = parse_der(tagged.as_slice().ok()?).ok()?;
    let length = public.as_bitstring().ok()?.data.len();
    // The point stands at the end of the key.
    Some((&der[offset(der, private)?..][..private.len()], &der[der.len() - length..]))
}

fn offset(whole: &[u8], part: &[u8]) -> Option<usize> {
    whole.windows(part.len()).position(|window| window == part)
}

/// The key itself of a public key or a certificate.
fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    sections(pem).find_map(|(section, der)| match section {
        SectionKind::PublicKey => {
            let (_, info) = SubjectPublicKeyInfo::from_der(&der).ok()?;
            Some(info.subject_public_key.data.to_vec())
        }
        SectionKind::Certificate => {
            let (_, certificate) = X509Certificate::from_der(&der).ok()?;
            Some(certificate.public_key().subject_public_key.data.to_vec())
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use isopod_testkit::{peer, skip};

    use super::*;

    /// The forms in which openssl writes keys: files and how they are made.
    const FORMS: [(&str, &str); 15] = [
        ("rsa", "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048"),
        ("rsa-old", "rsa -traditional -in rsa"),
        ("rsa-public", "pkey -pubout -in rsa"),
        ("rsa-certificate", "req -x509 -subj /CN=tokens -key rsa"),
        ("p256-old", "ecparam -name prime256v1 -genkey"),
        ("p256", "pkey -in p256-old"),
        ("p256-public", "pkey -pubout -in p256"),
        ("p384-old", "ecparam -name secp384r1 -genkey"),
        ("p384", "pkey -in p384-old"),
        ("p384-public", "pkey -pubout -in p384"),
        ("p521-old", "ecparam -name secp521r1 -genkey"),
        ("p521", "pkey -in p521-old"),
        ("p521-public", "pkey -pubout -in p521"),
        ("ed25519", "genpkey -algorithm ed25519"),
        ("ed25519-public", "pkey -pubout -in ed25519"),
    ];

    #[test]
    fn what_a_private_key_signs_its_public_key_accepts() {
        if peer("openssl").is_none() {
            return skip("keys of JSON Web Tokens", "openssl is not installed");
        }
        let folder = tempfile::tempdir().unwrap();
        let read = |name: &str| fs::read(folder.path().join(name)).unwrap();
        let openssl = |file: &str, line: &str| {
            let (command, rest) = line.split_once(' ').unwrap();
            let mut openssl = Command::new("openssl");
            openssl.current_dir(&folder).args([command, "-out", file]).args(rest.split(' '));
            assert!(openssl.output().unwrap().status.success(), "{line}");
        };
        FORMS.iter().for_each(|(file, line)| openssl(file, line));
        for (method, private, public) in [
            ("RS256", "rsa", "rsa-public"),
            ("RS512", "rsa-old", "rsa-certificate"),
            ("PS384", "rsa", "rsa-public"),
            ("ES256", "p256", "p256-public"),
            ("ES256", "p256-old", "p256-public"),
            ("ES384", "p384", "p384-public"),
            ("ES384", "p384-old", "p384-public"),
            ("ES512", "p521", "p521-public"),
            ("ES512", "p521-old", "p521-public"),
            ("EdDSA", "ed25519", "ed25519-public"),
        ] {
            let signer = Key::new(method, Some(&read(private)), None).unwrap();
            let checker = Key::new(method, None, Some(&read(public))).unwrap();
            let signature = signer.sign(b"message").unwrap();
            assert!(checker.verify(b"message", &signature), "{method} with {private}");
            assert!(!checker.verify(b"massage", &signature), "{method} with {private}");
            assert!(checker.sign(b"message").is_none());
        }
        fs::write(folder.path().join("message"), "message").unwrap();
        openssl("signature", "dgst -sha256 -sign rsa message");
        let signer = Key::new("RS256", Some(&read("rsa")), None).unwrap();
        assert_eq!(signer.sign(b"message"), Some(read("signature")));
    }
}
