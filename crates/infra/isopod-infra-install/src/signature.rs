//! Verifies the detached OpenPGP signature of a provider's checksums.
//!
//! The registry names the keys to trust, so there is no web of trust to evaluate. As in OpenTofu, a
//! revoked key is refused and an expired one is not: many providers were signed long ago.

use pgp::composed::{Deserializable, DetachedSignature, SignedPublicKey, SignedPublicSubKey};
use pgp::crypto::hash::HashAlgorithm;
use pgp::packet::SignatureType;

use crate::InstallError;

/// Checks `signature` over `message` against the keys and subkeys in `keyring`, which may be armored.
pub fn check_signature(
    message: &[u8],
    signature: &[u8],
    keyring: &[u8],
) -> Result<(), InstallError> {
    let signatures: Vec<DetachedSignature> = parse(signature, "the signature of the checksums")?;
    let keys: Vec<SignedPublicKey> = parse(keyring, "the provider's signing key")?;

    let mut signatures = signatures.iter().filter(|signature| has_strong_hash(signature));
    if signatures.any(|signature| keys.iter().any(|key| has_signed(key, signature, message))) {
        return Ok(());
    }
    Err(InstallError::Verification(
        "the signature of the checksums is not valid for any of the provider's keys (revoked keys, \
         MD5, SHA-1 and RIPEMD-160 do not count)",
    ))
}

fn parse<T: Deserializable>(bytes: &[u8], what: &'static str) -> Result<Vec<T>, InstallError> {
    let items = T::from_reader_many(bytes).and_then(|(items, _headers)| items.collect());
    items.map_err(|cause| InstallError::OpenPgp { what, cause: cause.into() })
}

fn has_strong_hash(signature: &DetachedSignature) -> bool {
    use HashAlgorithm::{Md5, Ripemd160, Sha1};
    !matches!(signature.signature.hash_alg(), None | Some(Md5 | Sha1 | Ripemd160))
}

fn has_signed(key: &SignedPublicKey, signature: &DetachedSignature, message: &[u8]) -> bool {
    if !key.details.revocation_signatures.is_empty() {
        return false;
    }
    let mut subkeys = key.public_subkeys.iter().filter(|subkey| !is_revoked(subkey));
    signature.verify(key, message).is_ok()
        || subkeys.any(|subkey| signature.verify(subkey, message).is_ok())
}

fn is_revoked(subkey: &SignedPublicSubKey) -> bool {
    subkey.signatures.iter().any(|it| it.typ() == Some(SignatureType::SubkeyRevocation))
}
