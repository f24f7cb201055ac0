//! The one policy for failures that may pass: which those are, and how long to wait.

use std::time::{Duration, SystemTime};

use http::HeaderMap;
use http::header::{DATE, RETRY_AFTER};
use isopod_base::id::random_bytes;

use crate::error::{RequestError, is_transient_status};

/// The longest wait for a server that has never answered. The likely cause is a mistyped name or a
/// machine that is offline, and the user should hear of it soon.
const UNREACHED_WAIT_MAX: Duration = Duration::from_secs(1);

/// The number of attempts, and the waits between them.
#[derive(Debug, Clone)]
pub struct RetryPolicy {
    /// Attempts in all, at least 1. Progress within a transfer resets the count.
    pub attempts: u32,
    /// The first wait.
    pub first_wait: Duration,
    /// The factor from each wait to the next.
    pub growth: u32,
    /// The longest wait, unless the server asks for more.
    pub longest_wait: Duration,
    /// The longest `Retry-After` that is waited for. A quota that returns in hours is better reported.
    pub longest_retry_after: Duration,
}

impl RetryPolicy {
    /// One attempt, for a caller that has rules of its own.
    pub const NEVER: Self = Self { attempts: 1, ..Self::USUAL };

    /// Five attempts in about 45 seconds, as dockerd makes. That outlasts the restart of a server,
    /// while a single failure costs half a second.
    pub const USUAL: Self = Self {
        attempts: 5,
        first_wait: Duration::from_millis(500),
        growth: 4,
        longest_wait: Duration::from_secs(30),
        longest_retry_after: Duration::from_secs(30),
    };
}

/// A failure that may pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// The server has not answered at all so far.
    Unreached,
    /// The connection broke, or the server failed.
    Failure,
    /// The server has asked for this wait.
    RetryAfter(Duration),
}

impl Setback {
    /// Judges a response. `None` means that it is final.
    pub fn of_response(status: u16, headers: &HeaderMap) -> Option<Self> {
        is_transient_status(status)
            .then(|| retry_after(headers).map_or(Self::Failure, Self::RetryAfter))
    }

    /// Judges an error. `None` means that it is final.
    ///
    /// `has_answered` tells whether the server has answered earlier in this operation. If so, a
    /// refused connection means that it is restarting, and otherwise that the address is wrong.
    pub fn of_error(error: &RequestError, has_answered: bool) -> Option<Self> {
        match (error.is_unreachable(), has_answered) {
            (true, true) => Some(Self::Failure),
            (true, false) => error.is_transient().then_some(Self::Unreached),
            (false, _) => error.is_transient().then_some(Self::Failure),
        }
    }
}

/// The attempts of one request.
#[derive(Debug)]
pub struct Retries {
    policy: RetryPolicy,
    failures: u32,
}

impl Retries {
    /// Starts to count.
    pub fn new(policy: &RetryPolicy) -> Self {
        Self { policy: policy.clone(), failures: 0 }
    }

    /// Notes that a transfer has made progress, which gives back all attempts.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// Counts a setback, and returns the wait before the next attempt, or `None` to give up.
    pub fn next_wait(&mut self, setback: Setback) -> Option<Duration> {
        let RetryPolicy { attempts, first_wait, growth, longest_wait, longest_retry_after } =
            self.policy;
        let wait = first_wait.saturating_mul(growth.saturating_pow(self.failures));
        self.failures = self.failures.saturating_add(1);
        if self.failures >= attempts {
            return None;
        }

        // Up to a quarter is added, so that many clients do not come back at once.
        let [jitter] = random_bytes();
        let wait = wait.saturating_add(wait / 1024 * u32::from(jitter)).min(longest_wait);
        match setback {
            Setback::Unreached => Some(wait.min(UNREACHED_WAIT_MAX)),
            Setback::Failure => Some(wait),
            Setback::RetryAfter(asked) => (asked <= longest_retry_after).then(|| asked.max(wait)),
        }
    }

    /// Waits after a setback, and returns whether to try again.
    pub async fn again(&mut self, setback: Setback) -> bool {
        let Some(wait) = self.next_wait(setback) else { return false };
        tracing::debug!(?setback, ?wait, "trying a request again");
        tokio::time::sleep(wait).await;
        true
    }
}

/// Reads `Retry-After`, which is a number of seconds or a date (RFC 9110, section 10.2.3). A date
/// counts from the response's own, since clocks differ.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok().map(str::trim);
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    if let Ok(seconds) = text(RETRY_AFTER)?.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let now = date(DATE).unwrap_or_else(SystemTime::now);
    Some(date(RETRY_AFTER)?.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ConnectError;

    fn total_wait(setback: Setback) -> Duration {
        let mut retries = Retries::new(&RetryPolicy::USUAL);
        std::iter::from_fn(|| retries.next_wait(setback)).sum()
    }

    #[test]
    fn only_a_server_that_has_answered_is_waited_for() {
        assert!((40..50).contains(&total_wait(Setback::Failure).as_secs()));
        assert!(total_wait(Setback::Unreached) < Duration::from_secs(4));
        assert_eq!(total_wait(Setback::RetryAfter(Duration::from_secs(31))), Duration::ZERO);

        let source = ConnectError(std::io::ErrorKind::ConnectionRefused.into());
        let refused = RequestError::Dial { address: String::new(), source };
        assert_eq!(Setback::of_error(&refused, false), None);
        assert_eq!(Setback::of_error(&refused, true), Some(Setback::Failure));
        assert_eq!(Setback::of_error(&RequestError::PlainHttp, true), None);
    }

    #[test]
    fn responses_are_judged_by_status_and_retry_after() {
        let after = |seconds| Some(Setback::RetryAfter(Duration::from_secs(seconds)));
        for (status, asked, expected) in [
            (404, "1", None),
            (501, "", None),
            (522, "", Some(Setback::Failure)),
            (503, "soon", Some(Setback::Failure)),
            (429, "7", after(7)),
            (503, "Sun, 06 Nov 1994 08:49:37 GMT", after(30)),
            (503, "Sun, 06 Nov 1994 08:00:00 GMT", after(0)),
        ] {
            let headers = [(DATE, "Sun, 06 Nov 1994 08:49:07 GMT"), (RETRY_AFTER, asked)];
            let headers =
                HeaderMap::from_iter(headers.map(|(name, it)| (name, it.parse().unwrap())));
            assert_eq!(Setback::of_response(status, &headers), expected, "{status} {asked}");
        }
    }
}
