//! Simple tokens: random words that each member remembers for some time after their last use.
//!
//! The member that issues one announces it through the log, so that it is valid on every member.
//! The announcement holds only hashes, so the log gives away no token:
//!
//! ```text
//! SHA-256 of the word (32) | SHA-256 of the password hash (32) | seconds since 1970 (8, BE) | user
//! ```

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use isopod_base::lock;
use isopod_mvcc::Auth;
use ring::digest::{SHA256, digest};

/// Characters of a token before its index, as etcd has them.
const LENGTH: usize = 16;
/// Tokens at once; when there are more, the one longest unused goes.
const MAX_TOKENS: usize = 100_000;
/// The difference between members' clocks that shortens no token's life.
const CLOCK_SKEW: Duration = Duration::from_secs(120);

/// The announcement that invalidates every token.
pub(crate) const REVOKE_ALL: &[u8] = b"revoke";

type Hash = [u8; 32];

/// The tokens that this member knows, by the hash of their word.
#[derive(Debug)]
pub(crate) struct SimpleTokens {
    life: Duration,
    known: Mutex<HashMap<Hash, Token>>,
}

#[derive(Debug)]
struct Token {
    user: String,
    /// Identifies the password that was checked: changing it invalidates the token.
    password: Hash,
    expires: Instant,
}

impl SimpleTokens {
    /// Tokens live for `life` after each use.
    pub(crate) fn new(life: Duration) -> Self {
        Self { life, known: Mutex::default() }
    }

    /// Returns a new word, valid on this member, and its announcement for the others.
    pub(crate) fn issue(&self, user: &str, auth: &Auth) -> (String, Vec<u8>) {
        let letters = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
        let letter = |byte: u8| char::from(letters[usize::from(byte) % letters.len()]);
        let word = String::from_iter(isopod_base::id::random_bytes::<LENGTH>().map(letter));
        let password = password_of(user, auth).unwrap_or_default();
        let issued = since_epoch().as_secs().to_be_bytes();
        let announcement =
            [&hash(word.as_bytes())[..], &password, &issued, user.as_bytes()].concat();
        self.learn(&announcement);
        (word, announcement)
    }

    /// Remembers an announced token, unless it is an old one from a log that is being replayed.
    pub(crate) fn learn(&self, announcement: &[u8]) -> Option<()> {
        if announcement == REVOKE_ALL {
            self.lock().clear();
        }
        let (word, rest) = announcement.split_first_chunk()?;
        let (password, rest) = rest.split_first_chunk()?;
        let (issued, user) = rest.split_first_chunk()?;
        let age = since_epoch().saturating_sub(Duration::from_secs(u64::from_be_bytes(*issued)));
        let life = self.life.checked_sub(age.saturating_sub(CLOCK_SKEW))?;
        let now = Instant::now();
        let user = String::from_utf8(user.to_vec()).ok()?;
        let mut known = self.lock();
        if known.len() >= MAX_TOKENS {
            known.retain(|_, token| token.expires > now);
        }
        if known.len() >= MAX_TOKENS {
            let oldest = known.iter().min_by_key(|(_, token)| token.expires).map(|(key, _)| *key);
            oldest.and_then(|oldest| known.remove(&oldest));
        }
        known.insert(*word, Token { user, password: *password, expires: now + life });
        Some(())
    }

    /// Returns the user of a token that is valid, and extends its life.
    pub(crate) fn user(&self, text: &str, auth: &Auth) -> Option<String> {
        let key = hash(split(text)?.0.as_bytes());
        let now = Instant::now();
        let mut known = self.lock();
        let token = known.get_mut(&key)?;
        if token.expires <= now || password_of(&token.user, auth) != Some(token.password) {
            known.remove(&key);
            return None;
        }
        token.expires = now + self.life;
        Some(token.user.clone())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Hash, Token>> {
        lock(&self.known)
    }
}

/// Splits `WORD.INDEX`, where the index is that of the token's announcement in the log.
pub(crate) fn split(token: &str) -> Option<(&str, u64)> {
    let (word, index) = token.split_once('.')?;
    Some((word, index.parse().ok()?))
}

fn password_of(user: &str, auth: &Auth) -> Option<Hash> {
    auth.user(user).map(|user| hash(&user.password))
}

fn hash(bytes: &[u8]) -> Hash {
    digest(&SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use isopod_mvcc::User;

    use super::*;

    fn auth(password: &'static str) -> Auth {
        let user = User { password: password.into(), ..User::default() };
        Auth::new(true, 1, [("ann".to_owned(), user)], [])
    }

    fn member() -> SimpleTokens {
        SimpleTokens::new(Duration::from_secs(300))
    }

    #[test]
    fn an_announced_token_is_valid_until_the_password_changes() {
        let (word, announcement) = member().issue("ann", &auth("a"));
        assert!(!announcement.windows(LENGTH).any(|part| part == word.as_bytes()));
        let other = member();
        let token = format!("{word}.7");
        assert_eq!(other.user(&token, &auth("a")), None);
        other.learn(&announcement);
        assert_eq!(other.user(&token, &auth("a")).as_deref(), Some("ann"));
        assert_eq!(other.user(&token, &auth("b")), None);
    }

    #[test]
    fn replaying_an_old_log_revives_no_token() {
        let (_, mut announcement) = member().issue("ann", &auth("a"));
        announcement[64..72].copy_from_slice(&(since_epoch().as_secs() - 3600).to_be_bytes());
        assert_eq!(member().learn(&announcement), None);
        assert_eq!(member().learn(&announcement[..70]), None);
    }
}
