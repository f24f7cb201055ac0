//! Login by password: the hashes of shadow(5), and the limit on guesses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use isopod_base::lock;
use isopod_base::times::Timestamp;
use tokio::sync::Semaphore;

use crate::config::inside;
use crate::error::Refusal;

const SHADOW: &str = "/etc/shadow";
/// OpenSSH's limit. The time that SHA-512 crypt takes grows with the square of the length.
const MAX_PASSWORD_BYTES: usize = 1024;
/// The hashes that are computed at once. With its usual costs, yescrypt takes 16 MiB for each.
const MAX_HASHES: usize = 2;
/// The wrong passwords that one address may send in each period, on all its connections.
const MAX_FAILURES: u32 = 10;
const FAILURE_PERIOD: Duration = Duration::from_secs(60);
/// The addresses whose failures are remembered. Beyond these, new ones must wait.
const MAX_CLIENTS: usize = 4096;
const DAY_SECONDS: i64 = 24 * 60 * 60;

/// The state of password checks that all connections share.
pub(crate) struct Passwords {
    failures: Mutex<HashMap<IpAddr, Failures>>,
    hashing: Semaphore,
}

/// One client's failures in its current period.
struct Failures {
    since: Instant,
    count: u32,
}

impl Passwords {
    pub(crate) fn new() -> Self {
        Self { failures: Mutex::default(), hashing: Semaphore::new(MAX_HASHES) }
    }

    /// Counts an attempt as a failure in advance, so that parallel ones cannot pass the limit.
    pub(crate) fn begin_attempt(&self, client: IpAddr, now: Instant) -> Result<(), Refusal> {
        let mut clients = lock(&self.failures);
        clients.retain(|_, failures| now.duration_since(failures.since) < FAILURE_PERIOD);
        if clients.len() >= MAX_CLIENTS && !clients.contains_key(&client) {
            return Err(Refusal::TooManyAttempts);
        }

        let failures = clients.entry(client).or_insert(Failures { since: now, count: 0 });
        if failures.count >= MAX_FAILURES {
            return Err(Refusal::TooManyAttempts);
        }
        failures.count += 1;
        Ok(())
    }

    /// Takes back the failure of an attempt that has succeeded. The client's other failures stay,
    /// or one known password would allow endless guesses at the others.
    pub(crate) fn record_success(&self, client: IpAddr) {
        if let Some(failures) = lock(&self.failures).get_mut(&client) {
            failures.count = failures.count.saturating_sub(1);
        }
    }

    /// Checks a user's password.
    pub(crate) async fn check(
        &self,
        root: &Path,
        user: &str,
        password: &str,
    ) -> Result<(), Refusal> {
        let shadow = std::fs::read_to_string(inside(root, SHADOW))
            .map_err(|source| Refusal::AccountFile { path: SHADOW, source })?;
        let today = Timestamp::now().seconds() / DAY_SECONDS;
        let hash = usable_hash(&shadow, user, today)?.to_owned();
        if password.is_empty() || password.len() > MAX_PASSWORD_BYTES {
            return Err(Refusal::WrongPassword);
        }

        // Hashing is slow by design, and must not hold up the sessions on this thread.
        let _permit = self.hashing.acquire().await.expect("the semaphore is never closed");
        let password = password.as_bytes().to_vec();
        let verify = move || isobox_accounts::password_matches(&password, &hash);
        match tokio::task::spawn_blocking(verify).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(Refusal::WrongPassword),
        }
    }
}

/// Returns a user's hash, unless the account is locked or has expired. `today` counts from 1970.
fn usable_hash<'a>(shadow: &'a str, user: &str, today: i64) -> Result<&'a str, Refusal> {
    let mut entries = shadow.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let entry = entries.find(|fields| fields[0] == user).ok_or(Refusal::NoPassword)?;
    let [_, hash, last_change, _, max_age, _, _, expiry, ..] = entry[..] else {
        return Err(Refusal::NoPassword);
    };

    // This refuses an empty field, the locks `*` and `!`, and DES, which reads only 8 characters.
    if !hash.starts_with('$') {
        return Err(Refusal::NoPassword);
    }

    // A last change on day 0 demands a new password, which this server cannot ask for.
    let days = |field: &str| field.parse::<i64>().ok().filter(|days| *days >= 0);
    let password_has_expired = match (days(last_change), days(max_age)) {
        (Some(0), _) => true,
        (Some(changed), Some(age)) => today > changed.saturating_add(age),
        _ => false,
    };
    if password_has_expired || days(expiry).is_some_and(|day| today >= day) {
        return Err(Refusal::Expired);
    }
    Ok(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_empty_and_expired_accounts_have_no_usable_hash() {
        for (entry, is_usable) in [
            ("a:$6$s$h:::::::", true),
            ("a:$6$s$h:90:0:10:7::101:", true),
            ("b:$6$s$h:::::::", false),
            ("a::::::::", false),
            ("a:*:::::::", false),
            ("a:!$6$s$h:::::::", false),
            ("a:12MnB3PqfVbMA:::::::", false),
            ("a:$6$s$h:0::::::", false),
            ("a:$6$s$h:90:0:9::::", false),
            ("a:$6$s$h::::::100:", false),
        ] {
            assert_eq!(usable_hash(entry, "a", 100).is_ok(), is_usable, "{entry}");
        }
    }

    #[test]
    fn a_client_has_a_few_guesses_in_each_period() {
        let passwords = Passwords::new();
        let client = IpAddr::from([192, 0, 2, 1]);
        let start = Instant::now();
        for _ in 0..MAX_FAILURES {
            passwords.begin_attempt(client, start).unwrap();
            passwords.record_success(client);
            passwords.begin_attempt(client, start).unwrap();
        }

        assert!(passwords.begin_attempt(client, start).is_err());
        assert!(passwords.begin_attempt([192, 0, 2, 2].into(), start).is_ok());
        assert!(passwords.begin_attempt(client, start + FAILURE_PERIOD).is_ok());
    }
}
