//! The private keys of pod certificates, and the requests that prove their possession.

use std::convert::Infallible;

use isopod_base::id::random_bytes;
use rsa::pkcs8::EncodePrivateKey;
use rsa::rand_core::{TryCryptoRng, TryRng};
use rustls::SignatureScheme;
use rustls::pki_types::{AlgorithmIdentifier, PrivateKeyDer, alg_id};

use super::pem;

/// The bytes before the seed in an Ed25519 key of PKCS#8 version 1 (RFC 8410, section 7). `ring`
/// writes version 2, which OpenSSL 3.0 cannot read.
const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;
const ATTRIBUTES: u8 = 0xa0;

/// The signature for each type of key.
const SIGNATURES: [(SignatureScheme, AlgorithmIdentifier); 5] = [
    (SignatureScheme::RSA_PKCS1_SHA256, alg_id::RSA_PKCS1_SHA256),
    (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_SHA256),
    (SignatureScheme::ECDSA_NISTP384_SHA384, alg_id::ECDSA_SHA384),
    (SignatureScheme::ECDSA_NISTP521_SHA512, alg_id::ECDSA_SHA512),
    (SignatureScheme::ED25519, alg_id::ED25519),
];

pub(super) struct PodKey {
    /// The private key as PKCS#8.
    pub(super) pem: String,
    /// A PKCS#10 request in DER that holds only the public key.
    pub(super) stub_request: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("unknown key type {0:?}")]
    UnknownType(String),
    #[error("the key cannot sign a request")]
    CannotSign,
    #[error(transparent)]
    Rsa(#[from] rsa::Error),
    #[error(transparent)]
    Ecdsa(#[from] rcgen::Error),
    #[error(transparent)]
    P521(#[from] p521::elliptic_curve::Error),
    #[error(transparent)]
    Encoding(#[from] rsa::pkcs8::Error),
    #[error(transparent)]
    Signature(#[from] rustls::Error),
    #[error(transparent)]
    Panicked(#[from] tokio::task::JoinError),
}

impl PodKey {
    /// Generates a key of a projection's `keyType`, on another thread: RSA takes seconds.
    pub(super) async fn generate(key_type: String) -> Result<Self, KeyError> {
        let der = tokio::task::spawn_blocking(move || generate_pkcs8(&key_type)).await??;
        let pem = pem::encode("PRIVATE KEY", &der);
        Ok(Self { pem, stub_request: stub_request(der)? })
    }
}

fn generate_pkcs8(key_type: &str) -> Result<Vec<u8>, KeyError> {
    let ecdsa = |curve| Ok(rcgen::KeyPair::generate_for(curve)?.serialize_der());
    let rsa = |bits| {
        let key = rsa::PrivateKey::new(&mut SystemRandom, bits)?;
        Ok(key.to_pkcs8_der()?.as_bytes().to_vec())
    };

    match key_type {
        "RSA3072" => rsa(3072),
        "RSA4096" => rsa(4096),
        "ECDSAP256" => ecdsa(&rcgen::PKCS_ECDSA_P256_SHA256),
        "ECDSAP384" => ecdsa(&rcgen::PKCS_ECDSA_P384_SHA384),
        "ECDSAP521" => {
            // 521 random bits are a valid scalar except with a probability of 2^-260.
            let mut scalar = random_bytes::<66>();
            scalar[0] &= 1;
            let key = p521::SecretKey::from_slice(&scalar)?;
            Ok(key.to_pkcs8_der()?.as_bytes().to_vec())
        }
        "ED25519" => Ok([ED25519_PREFIX, &random_bytes::<32>()].concat()),
        other => Err(KeyError::UnknownType(other.to_owned())),
    }
}

/// Returns a CertificationRequest (RFC 2986, section 4). `rcgen` cannot write one for P-521.
fn stub_request(pkcs8: Vec<u8>) -> Result<Vec<u8>, KeyError> {
    let keys = isopod_tls::provider().key_provider;
    let key = keys.load_private_key(PrivateKeyDer::Pkcs8(pkcs8.into()))?;
    let public_key = key.public_key().ok_or(KeyError::CannotSign)?;
    let signer = |(scheme, algorithm)| Some((key.choose_scheme(&[scheme])?, algorithm));
    let (signer, algorithm) =
        SIGNATURES.into_iter().find_map(signer).ok_or(KeyError::CannotSign)?;

    let version = der(INTEGER, &[&[0]]);
    let subject = der(SEQUENCE, &[]);
    let info = der(SEQUENCE, &[&version, &subject, &public_key, &der(ATTRIBUTES, &[])]);

    // A bit string begins with its number of unused bits.
    let signature = der(BIT_STRING, &[&[0], &signer.sign(&info)?]);
    Ok(der(SEQUENCE, &[&info, &der(SEQUENCE, &[&algorithm]), &signature]))
}

/// Encodes a value that consists of `parts`.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = u16::try_from(content.len()).expect("the largest request has about 1 KiB");
    let header = match length.to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

/// The kernel's random numbers, for the `rsa` crate.
struct SystemRandom;

impl TryRng for SystemRandom {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::from_ne_bytes(random_bytes()))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(u64::from_ne_bytes(random_bytes()))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(32) {
            chunk.copy_from_slice(&random_bytes::<32>()[..chunk.len()]);
        }
        Ok(())
    }
}

impl TryCryptoRng for SystemRandom {}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::{FromDer, X509CertificationRequest};

    use super::*;

    #[test]
    fn each_type_of_key_signs_its_request() {
        let verifiers = isopod_tls::provider().signature_verification_algorithms.all;
        for key_type in ["RSA3072", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"] {
            let der = stub_request(generate_pkcs8(key_type).unwrap()).unwrap();
            let (_, request) = X509CertificationRequest::from_der(&der).unwrap();
            let info = &request.certification_request_info;
            let key = &info.subject_pki.subject_public_key.data;
            let signature = &request.signature_value.data;

            let is_signed =
                verifiers.iter().any(|it| it.verify_signature(key, info.raw, signature).is_ok());
            assert!(is_signed, "{key_type}");
            // This also reads the algorithm's identifier, but lacks one curve.
            assert!(request.verify_signature().is_ok() || key_type == "ECDSAP521", "{key_type}");
        }
        assert!(matches!(generate_pkcs8("DSA"), Err(KeyError::UnknownType(_))));
    }
}
