//! Limits the rate of each visitor's requests, by the generic cell rate algorithm. It does no IO.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;
use std::time::Duration;

use crate::lock;

/// The visitors that one route tells apart. Further ones share one allowance.
const VISITORS_MAX: usize = 1 << 16;
const OTHERS: IpAddr = IpAddr::V6(Ipv6Addr::from_bits(u128::MAX));
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct RateLimiter(Mutex<Visitors>);

#[derive(Default)]
struct Visitors {
    /// The time at which each has its whole allowance again.
    restored: HashMap<IpAddr, Duration>,
    swept: Duration,
}

impl RateLimiter {
    /// Counts a request against `requests` in each `period`. A refusal has the time to wait.
    pub(crate) fn admit(
        &self,
        visitor: IpAddr,
        requests: u32,
        period: Duration,
        now: Duration,
    ) -> Result<(), Duration> {
        let mut visitors = lock(&self.0);
        if visitors.swept + SWEEP_INTERVAL <= now {
            visitors.restored.retain(|_, restored| *restored > now);
            visitors.swept = now;
        }

        let mut key = match visitor {
            // One subscriber has a whole /64.
            IpAddr::V6(address) => {
                Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into()
            }
            IpAddr::V4(_) => visitor,
        };
        if visitors.restored.len() >= VISITORS_MAX && !visitors.restored.contains_key(&key) {
            key = OTHERS;
        }

        let restored = visitors.restored.entry(key).or_default();
        let later = now.max(*restored) + period / requests.max(1);
        if later > now + period {
            return Err(later - now - period);
        }
        *restored = later;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_visitor_gets_a_burst_and_then_the_rate() {
        let limiter = RateLimiter::default();
        for (visitor, second, wait_s) in [
            ("10.0.0.1", 100, None),
            ("10.0.0.1", 100, None),
            ("10.0.0.1", 100, Some(30)),
            ("10.0.0.2", 100, None),
            ("10.0.0.1", 129, Some(1)),
            ("10.0.0.1", 130, None),
            ("10.0.0.1", 130, Some(30)),
            ("2001:db8::1", 130, None),
            ("2001:db8::2", 130, None),
            ("2001:db8::3", 130, Some(30)),
            ("2001:db8:0:1::1", 130, None),
        ] {
            let [minute, now] = [60, second].map(Duration::from_secs);
            let result = limiter.admit(visitor.parse().unwrap(), 2, minute, now);
            assert_eq!(result.err().map(|wait| wait.as_secs()), wait_s, "{visitor} at {second}");
        }
    }
}
