//! Released signatures whose errors are boxed.

/// The reason for which a download or a check failed.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Checks `signature` over `message` against the keys and subkeys in `keyring`, which may be armored.
#[deprecated(note = "use `check_signature`, whose error has a type")]
pub fn verify_signature(message: &[u8], signature: &[u8], keyring: &[u8]) -> Result<(), Failure> {
    Ok(crate::check_signature(message, signature, keyring)?)
}
