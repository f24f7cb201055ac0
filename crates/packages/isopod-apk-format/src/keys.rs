//! Signing keys in PEM files: RSA, and ECDSA on P-256 for the v3 format.

use base64::Engine;
use p256::ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use ring::signature::{self as rsa, RsaKeyPair, UnparsedPublicKey};
use sha2::{Digest, Sha256, Sha512};

use crate::Error;

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;

/// The hash function of a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha1,
    Sha256,
    Sha512,
}

/// A public key.
#[derive(Debug, Clone)]
pub struct PublicKey {
    /// A PKCS #1 `RSAPublicKey`, or an uncompressed point.
    bytes: Vec<u8>,
}

/// The keys that are trusted, by file name.
#[derive(Debug, Clone, Default)]
pub struct Keyring {
    /// The keys. A v2 signature names the file of its key.
    pub keys: Vec<(String, PublicKey)>,
    /// Accept files without a valid signature.
    pub allow_untrusted: bool,
}

/// A private key.
pub struct SigningKey {
    /// The file name of the public key, which v2 signatures state.
    pub name: String,
    pair: Pair,
}

enum Pair {
    Rsa(Box<RsaKeyPair>),
    Ecdsa(p256::ecdsa::SigningKey),
}

impl PublicKey {
    /// Parses a `PUBLIC KEY` or `RSA PUBLIC KEY` block.
    pub fn from_pem(pem: &[u8]) -> Result<Self, Error> {
        let invalid = || Error::Key("expected an RSA or P-256 public key in PEM format");
        let der = pem_block(pem, "PUBLIC KEY").ok_or_else(invalid)?;
        let (fields, _) = element(&der, SEQUENCE).ok_or_else(invalid)?;
        let bytes = match element(fields, SEQUENCE) {
            Some((_algorithm, rest)) => {
                element(rest, BIT_STRING).and_then(|(bits, _)| bits.get(1..))
            }
            None => Some(&der[..]),
        };
        Ok(Self { bytes: bytes.ok_or_else(invalid)?.to_vec() })
    }

    /// Returns the id by which a v3 signature names the key.
    pub(crate) fn id(&self) -> Vec<u8> {
        Sha512::digest(&self.bytes)[..16].to_vec()
    }

    pub(crate) fn verifies(&self, hash: Hash, message: &[u8], signature: &[u8]) -> bool {
        if self.bytes.first() != Some(&SEQUENCE) {
            let key = p256::ecdsa::VerifyingKey::from_sec1_bytes(&self.bytes);
            return key.is_ok_and(|key| {
                p256::ecdsa::Signature::from_der(signature).is_ok_and(|signature| {
                    key.verify_prehash(&hash.of(message), &signature).is_ok()
                })
            });
        }
        let algorithm = match hash {
            Hash::Sha1 => &rsa::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
            Hash::Sha256 => &rsa::RSA_PKCS1_2048_8192_SHA256,
            Hash::Sha512 => &rsa::RSA_PKCS1_2048_8192_SHA512,
        };
        UnparsedPublicKey::new(algorithm, &self.bytes).verify(message, signature).is_ok()
    }
}

impl Keyring {
    /// Returns a keyring that accepts everything.
    #[must_use]
    pub fn untrusted() -> Self {
        Self { keys: Vec::new(), allow_untrusted: true }
    }

    /// Decides on a file, given for each signature by a known key whether it is valid.
    pub(crate) fn decide(&self, results: impl Iterator<Item = bool>) -> Result<(), Error> {
        match results.reduce(|a, b| a || b) {
            Some(true) => Ok(()),
            _ if self.allow_untrusted => Ok(()),
            Some(false) => Err(Error::BadSignature),
            None => Err(Error::Untrusted),
        }
    }
}

impl SigningKey {
    /// Parses an unencrypted key in PKCS #1, PKCS #8 or SEC 1 form. `file_name` is its own.
    pub fn from_pem(file_name: &str, pem: &[u8]) -> Result<Self, Error> {
        let pair = pem_block(pem, "PRIVATE KEY").and_then(|der| Pair::parse(&der)).ok_or(Error::Key(
            "expected an unencrypted RSA (2048 to 4096 bits) or P-256 private key in PEM format",
        ))?;
        Ok(Self { name: format!("{file_name}.pub"), pair })
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        let bytes = match &self.pair {
            Pair::Rsa(pair) => pair.public().as_ref().to_vec(),
            Pair::Ecdsa(key) => key.verifying_key().to_sec1_point(false).as_bytes().to_vec(),
        };
        PublicKey { bytes }
    }

    /// Signs deterministically, so that builds are reproducible.
    pub(crate) fn sign(&self, hash: Hash, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = match &self.pair {
            Pair::Rsa(pair) => {
                let padding = match hash {
                    Hash::Sha512 => &rsa::RSA_PKCS1_SHA512,
                    _ => &rsa::RSA_PKCS1_SHA256,
                };
                let mut signature = vec![0; pair.public().modulus_len()];
                let random = ring::rand::SystemRandom::new();
                pair.sign(padding, &random, message, &mut signature).ok().map(|()| signature)
            }
            Pair::Ecdsa(key) => key
                .sign_prehash(&hash.of(message))
                .ok()
                .map(|signature: p256::ecdsa::Signature| signature.to_der().as_bytes().to_vec()),
        };
        signature.ok_or(Error::Key("signing failed"))
    }
}

impl Pair {
    fn parse(der: &[u8]) -> Option<Self> {
        if let Ok(pair) = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)) {
            return Some(Self::Rsa(Box::new(pair)));
        }
        let after_version = |der| Some(element(element(der, SEQUENCE)?.0, INTEGER)?.1);
        let mut fields = after_version(der)?;
        // PKCS #8 wraps the SEC 1 structure.
        if let Some((_algorithm, rest)) = element(fields, SEQUENCE) {
            fields = after_version(element(rest, OCTET_STRING)?.0)?;
        }
        let scalar = element(fields, OCTET_STRING)?.0;
        p256::ecdsa::SigningKey::from_slice(scalar).ok().map(Self::Ecdsa)
    }
}

impl Hash {
    pub(crate) fn of(self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha1 => sha1::Sha1::digest(message).to_vec(),
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        }
    }
}

/// Decodes the first block whose label ends with `label`.
fn pem_block(pem: &[u8], label: &str) -> Option<Vec<u8>> {
    let (_, body) = str::from_utf8(pem).ok()?.split_once(&format!("{label}-----"))?;
    let body: String = body.split_once("-----END")?.0.split_whitespace().collect();
    base64::engine::general_purpose::STANDARD.decode(body).ok()
}

/// Returns the content of the DER element at the start of `der`, and the bytes after it.
fn element(der: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    match der.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => {
            rest.split_at_checked(usize::from(*length))
        }
        [0x82, high, low, rest @ ..] => {
            rest.split_at_checked(usize::from(u16::from_be_bytes([*high, *low])))
        }
        _ => None,
    }
}
