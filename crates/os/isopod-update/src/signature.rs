//! Ed25519 signatures, with keys in the PEM forms that OpenSSL writes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

use crate::{Result, refuse};

/// The DER before the 32 bytes of a key: PKCS #8 and SubjectPublicKeyInfo, RFC 8410.
const PRIVATE_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const PUBLIC_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// Returns a new private key and its public key.
pub fn generate_key() -> Result<(String, String)> {
    let seed = isopod_base::id::random_bytes::<32>();
    let pair = Ed25519KeyPair::from_seed_unchecked(&seed).map_err(refuse)?;
    let pem = |kind: &str, prefix: &[u8], key: &[u8]| {
        let body = STANDARD.encode([prefix, key].concat());
        format!("-----BEGIN {kind} KEY-----\n{body}\n-----END {kind} KEY-----\n")
    };
    Ok((
        pem("PRIVATE", PRIVATE_PREFIX, &seed),
        pem("PUBLIC", PUBLIC_PREFIX, pair.public_key().as_ref()),
    ))
}

/// Returns the signature of a message, in base64.
pub fn sign(private_key: &str, message: &[u8]) -> Result<String> {
    let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der(private_key))
        .map_err(|_| refuse("the key is not an unencrypted Ed25519 private key in PEM form"))?;
    Ok(STANDARD.encode(pair.sign(message)))
}

/// Tells whether one of the keys has signed a message.
pub fn verify(public_keys: &[String], message: &[u8], signature: &str) -> bool {
    let signature = STANDARD.decode(signature).unwrap_or_default();
    public_keys.iter().any(|key| {
        let check = |key| UnparsedPublicKey::new(&ED25519, key).verify(message, &signature).is_ok();
        der(key).strip_prefix(PUBLIC_PREFIX).is_some_and(check)
    })
}

fn der(pem: &str) -> Vec<u8> {
    let body: String = pem.lines().map(str::trim).filter(|line| !line.contains("-----")).collect();
    STANDARD.decode(body).unwrap_or_default()
}
