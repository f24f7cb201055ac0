//! Verifies a detached OpenPGP signature (RFC 4880, version 4) made with an RSA or Ed25519 key.
//! The registry names the keys to trust, so there is no web of trust to evaluate.

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{self, SHA256, SHA384, SHA512};
use ring::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey};

use crate::InstallError;

const SIGNATURE: u8 = 2;
const PUBLIC_KEY: u8 = 6;
const PUBLIC_SUBKEY: u8 = 14;
const RSA: u8 = 1;
const EDDSA: u8 = 22;

/// Checks `signature` over `message` against the keys and subkeys in `keyring`, which may be armored.
pub fn check_signature(
    message: &[u8],
    signature: &[u8],
    keyring: &[u8],
) -> Result<(), InstallError> {
    let signature = dearmor(signature);
    let keyring = dearmor(keyring);
    let keys: Vec<&[u8]> = packets(&keyring)
        .filter(|(tag, _)| matches!(*tag, PUBLIC_KEY | PUBLIC_SUBKEY))
        .map(|(_, body)| body)
        .collect();
    let valid = packets(&signature).any(|(tag, body)| {
        tag == SIGNATURE && keys.iter().any(|key| verify(message, body, key).is_some())
    });
    if valid {
        Ok(())
    } else {
        Err(InstallError::Verification(
            "the signature of the checksums is not valid for any of the provider's keys (RSA and \
             Ed25519 with SHA-2 are supported)",
        ))
    }
}

fn dearmor(bytes: &[u8]) -> Vec<u8> {
    let Some(text) = std::str::from_utf8(bytes).ok().filter(|text| text.contains("-----BEGIN PGP"))
    else {
        return bytes.to_vec();
    };
    let decode = |block: &str| {
        let lines = block
            .lines()
            .skip(1)
            .map(str::trim)
            .filter(|line| !line.contains(':'))
            .take_while(|line| !line.starts_with(['=', '-']));
        BASE64_STANDARD.decode(lines.collect::<String>()).unwrap_or_default()
    };
    text.split("-----BEGIN PGP").skip(1).flat_map(decode).collect()
}

fn number(bytes: &mut &[u8], width: usize) -> Option<usize> {
    Some(bytes.split_off(..width)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}

fn packets(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let header = *bytes.split_off_first()?;
        let (tag, length) = if header & 0x40 == 0 {
            (header >> 2 & 0x0f, number(&mut bytes, 1 << (header & 3).min(2))?)
        } else {
            (
                header & 0x3f,
                match number(&mut bytes, 1)? {
                    short @ ..192 => short,
                    high @ 192..224 => ((high - 192) << 8) + number(&mut bytes, 1)? + 192,
                    255 => number(&mut bytes, 4)?,
                    _ => return None,
                },
            )
        };
        Some((tag, bytes.split_off(..length)?))
    })
}

/// Reads a multiprecision integer and pads it with zeros to `width` bytes.
fn integer(bytes: &mut &[u8], width: usize) -> Option<Vec<u8>> {
    let length = number(bytes, 2)?.div_ceil(8);
    Some([&vec![0; width.saturating_sub(length)], bytes.split_off(..length)?].concat())
}

fn verify(message: &[u8], signature: &[u8], key: &[u8]) -> Option<()> {
    // Type 0 is a signature over a binary document.
    let ([4, 0, algorithm, hash, rest @ ..], [4, _, _, _, _, key_algorithm, material @ ..]) =
        (signature, key)
    else {
        return None;
    };
    let mut rest = rest;
    let mut material = material;
    let hashed_length = number(&mut rest, 2)?;
    rest.split_off(..hashed_length)?;
    let hashed = &signature[..6 + hashed_length];
    let unhashed_length = number(&mut rest, 2)?;
    rest.split_off(..unhashed_length + 2)?;
    let signed = [message, hashed, &[4, 0xff], &(hashed.len() as u32).to_be_bytes()].concat();
    let (hash, padding) = match hash {
        8 => (&SHA256, &algorithms::RSA_PKCS1_2048_8192_SHA256),
        9 => (&SHA384, &algorithms::RSA_PKCS1_2048_8192_SHA384),
        10 => (&SHA512, &algorithms::RSA_PKCS1_2048_8192_SHA512),
        _ => return None,
    };
    match (*algorithm, *key_algorithm) {
        (RSA, RSA) => {
            let key = RsaPublicKeyComponents {
                n: integer(&mut material, 0)?,
                e: integer(&mut material, 0)?,
            };
            key.verify(padding, &signed, &integer(&mut rest, key.n.len())?).ok()
        }
        (EDDSA, EDDSA) => {
            let curve_length = number(&mut material, 1)?;
            material.split_off(..curve_length)?;
            let point = integer(&mut material, 0)?;
            let value = [integer(&mut rest, 32)?, integer(&mut rest, 32)?].concat();
            UnparsedPublicKey::new(&algorithms::ED25519, point.strip_prefix(&[0x40])?)
                .verify(digest::digest(hash, &signed).as_ref(), &value)
                .ok()
        }
        _ => None,
    }
}
