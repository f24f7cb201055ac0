//! New keys.

use russh::keys::ssh_key::LineEnding;
use russh::keys::{Algorithm, PrivateKey};

use crate::Error;

/// A key pair in OpenSSH's formats.
pub struct KeyPair {
    /// The contents of the private key's file.
    pub private: String,
    /// The line for `authorized_keys`, without a newline.
    pub public: String,
}

impl KeyPair {
    /// Generates an Ed25519 key.
    pub fn generate() -> Result<Self, Error> {
        let key = PrivateKey::random(&mut russh::keys::key::safe_rng(), Algorithm::Ed25519);
        Self::encode(&key.map_err(Error::key("private key"))?)
    }

    /// Reads a private key in any format that OpenSSH reads, and derives the public one.
    pub fn parse(private: &str) -> Result<Self, Error> {
        Self::encode(&decode(private)?)
    }

    fn encode(key: &PrivateKey) -> Result<Self, Error> {
        let private = key.to_openssh(LineEnding::LF).map_err(Error::key("private key"))?;
        let public = key.public_key().to_openssh().map_err(Error::key("public key"))?;
        Ok(Self { private: private.to_string(), public })
    }
}

pub(crate) fn decode(private: &str) -> Result<PrivateKey, Error> {
    russh::keys::decode_secret_key(private.trim(), None).map_err(Error::key("private key"))
}
