//! restic's encryption: AES-256 in counter mode, authenticated with Poly1305-AES.

use aes256ctr_poly1305aes::Aes256CtrPoly1305Aes;
use aes256ctr_poly1305aes::aead::Aead;
use rustic_core::repofile::MasterKey;

const NONCE_BYTES: usize = 16;
/// The size of the nonce and the authentication code.
pub(crate) const OVERHEAD_BYTES: u32 = 32;

/// The key of a repository.
pub(crate) struct Cipher(Aes256CtrPoly1305Aes);

impl Cipher {
    pub(crate) fn new(key: &MasterKey) -> Self {
        let key = [&key.encrypt[..], &key.mac.k, &key.mac.r].concat();
        let key: [u8; 64] = key.try_into().expect("the library has opened the repository with it");
        Self(Aes256CtrPoly1305Aes::new(&key.into()))
    }

    /// Returns a random nonce, followed by the ciphertext and its authentication code.
    pub(crate) fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let nonce = isopod_base::id::random_bytes::<NONCE_BYTES>();
        let sealed = self.0.encrypt(&nonce.into(), plain).expect("the input fits in memory");
        [&nonce[..], &sealed].concat()
    }

    /// Returns the plain text, unless the content is damaged.
    pub(crate) fn decrypt(&self, content: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = content.split_first_chunk::<NONCE_BYTES>()?;
        self.0.decrypt(&(*nonce).into(), sealed).ok()
    }
}
