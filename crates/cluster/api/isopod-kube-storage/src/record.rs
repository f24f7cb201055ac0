//! The stored form of a value: a header with the time and the user, then the payload.
//! `DESIGN.md` draws the layout.

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::{Result, StorageError};

const MAGIC: &[u8; 3] = b"ipk";
const VERSION: u8 = 1;
const PLAIN: u8 = 0;
const AES_GCM: u8 = 1;
const ID_LENGTH: usize = 16;

/// The AES-256-GCM key that encrypts Secrets.
#[derive(Debug, Clone)]
pub struct EncryptionKey {
    cipher: LessSafeKey,
    id: String,
}

impl EncryptionKey {
    /// Wraps 32 random bytes.
    pub fn new(bytes: &[u8; 32]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, bytes).expect("the length is right");
        let digest = isopod_base::Digest::sha256(&[b"isopod key id ".as_slice(), bytes].concat());
        Self { cipher: LessSafeKey::new(key), id: digest.hex()[..ID_LENGTH].to_owned() }
    }

    /// Returns a name of the key, which reveals nothing about it.
    pub fn id(&self) -> &str {
        &self.id
    }
}

/// A decoded value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) time_s: i64,
    pub(crate) user: String,
    pub(crate) payload: Bytes,
}

impl Record {
    /// Encodes the record. The cipher authenticates `key`, so a value cannot be moved to another.
    pub(crate) fn encode(&self, key: &[u8], cipher: Option<&EncryptionKey>) -> Bytes {
        let user = &self.user.as_bytes()[..self.user.len().min(u8::MAX.into())];
        let mut out = Vec::with_capacity(self.payload.len() + user.len() + 48);
        out.extend(MAGIC);
        out.extend([VERSION, if cipher.is_some() { AES_GCM } else { PLAIN }]);
        out.extend(self.time_s.to_be_bytes());
        out.push(user.len() as u8);
        out.extend(user);
        match cipher {
            None => out.extend_from_slice(&self.payload),
            Some(EncryptionKey { cipher, .. }) => {
                let nonce: [u8; NONCE_LEN] = isopod_base::id::random_bytes();
                let mut sealed = self.payload.to_vec();
                cipher
                    .seal_in_place_append_tag(
                        Nonce::assume_unique_for_key(nonce),
                        Aad::from(key),
                        &mut sealed,
                    )
                    .expect("an object is far below AES-GCM's limit");
                out.extend(nonce);
                out.extend(sealed);
            }
        }
        out.into()
    }

    /// Returns whether a stored value is encrypted, and with this key.
    pub(crate) fn is_encrypted_with(key: &[u8], value: &Bytes, cipher: &EncryptionKey) -> bool {
        matches!(value.strip_prefix(MAGIC), Some([VERSION, AES_GCM, ..]))
            && Self::decode(key, value, std::slice::from_ref(cipher)).is_ok()
    }

    /// Returns a stored value's payload as a slice of it, unless it is encrypted.
    pub(crate) fn plain_payload(value: &Bytes) -> Option<Bytes> {
        let [VERSION, PLAIN, ..] = value.strip_prefix(MAGIC)? else { return None };
        Self::decode(&[], value, &[]).ok().map(|record| record.payload)
    }

    /// Decodes a value. It does not name its key, but only the right one authenticates it.
    pub(crate) fn decode(key: &[u8], value: &Bytes, ciphers: &[EncryptionKey]) -> Result<Self> {
        let fail = |reason| unreadable(key, reason);
        let damaged = || fail("the value was not written by isopod, or is damaged");
        let Some(&[version, encoding, ref rest @ ..]) = value.strip_prefix(MAGIC) else {
            return Err(damaged());
        };
        if version != VERSION || encoding > AES_GCM {
            return Err(fail("it was written by a newer isopod; upgrade this one"));
        }
        let (time, rest) = rest.split_first_chunk().ok_or_else(damaged)?;
        let (length, rest) = rest.split_first().ok_or_else(damaged)?;
        let (user, rest) = rest.split_at_checked((*length).into()).ok_or_else(damaged)?;
        let payload = match encoding {
            PLAIN => value.slice_ref(rest),
            _ => ciphers.iter().find_map(|cipher| decrypt(cipher, key, rest)).ok_or_else(|| {
                fail("it is encrypted with a key that this server lacks; restore server/cred/encryption.key")
            })?,
        };
        Ok(Self {
            time_s: i64::from_be_bytes(*time),
            user: String::from_utf8_lossy(user).into(),
            payload,
        })
    }
}

/// Returns the time at which a stored value was written. It needs no key.
pub fn write_time_s(value: &[u8]) -> Option<i64> {
    let [VERSION, _encoding, rest @ ..] = value.strip_prefix(MAGIC)? else { return None };
    Some(i64::from_be_bytes(*rest.first_chunk()?))
}

/// Returns a stored value with the payload that `edit` makes of its own, encrypted with the last of
/// `ciphers`. A value stays as it is if `edit` returns `None`.
pub fn edit_stored(
    key: &[u8],
    value: &Bytes,
    ciphers: &[EncryptionKey],
    edit: impl FnOnce(&[u8]) -> Option<Vec<u8>>,
) -> Result<Bytes> {
    let record = Record::decode(key, value, ciphers)?;
    let Some(payload) = edit(&record.payload) else { return Ok(value.clone()) };
    Ok(Record { payload: payload.into(), ..record }.encode(key, ciphers.last()))
}

fn decrypt(cipher: &EncryptionKey, key: &[u8], sealed: &[u8]) -> Option<Bytes> {
    let (nonce, sealed) = sealed.split_first_chunk()?;
    let mut buffer = sealed.to_vec();
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let length = cipher.cipher.open_in_place(nonce, Aad::from(key), &mut buffer).ok()?.len();
    buffer.truncate(length);
    Some(buffer.into())
}

pub(crate) fn unreadable(key: &[u8], reason: &'static str) -> StorageError {
    StorageError::Unreadable { key: String::from_utf8_lossy(key).into(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        Record { time_s: 258, user: "bo".into(), payload: "hunter2".into() }
    }

    #[test]
    fn version_1_keeps_its_layout() {
        let bytes = Bytes::from_static(b"ipk\x01\0\0\0\0\0\0\0\x01\x02\x02bohunter2");
        assert_eq!(record().encode(b"k", None), bytes);
        assert_eq!(Record::decode(b"k", &bytes, &[]), Ok(record()));
        assert!(Record::decode(b"k", &Bytes::from_static(b"ipk\x02\0"), &[]).is_err());
    }

    #[test]
    fn an_encrypted_value_opens_only_whole_under_its_own_key() {
        let right = EncryptionKey::new(&[1; 32]);
        let wrong = EncryptionKey::new(&[2; 32]);
        let sealed = record().encode(b"k", Some(&right));
        assert!(!sealed.windows(7).any(|window| window == b"hunter2"));
        let both = [wrong.clone(), right];
        assert_eq!(Record::decode(b"k", &sealed, &both), Ok(record()));
        assert!(Record::decode(b"other", &sealed, &both).is_err());
        assert!(Record::decode(b"k", &sealed, &[wrong]).is_err());
        assert!(Record::decode(b"k", &sealed, &[]).is_err());
        assert!(
            (0..sealed.len()).all(|end| Record::decode(b"k", &sealed.slice(..end), &both).is_err())
        );
    }
}
