//! The rate limit of sign-in.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Mutex;

use isopod_app_api::{Code, Problem};
use isopod_base::lock;
use isopod_base::times::Timestamp;

const CALLS_PER_MINUTE_MAX: u32 = 30;
const SENDERS_MAX: usize = 10_000;
/// One subscriber has a whole /64.
const IPV6_NETWORK_MASK: u128 = u128::MAX << 64;

/// The present minute, and each sender's calls in it.
#[derive(Default)]
pub struct Throttle(Mutex<(i64, HashMap<Option<IpAddr>, u32>)>);

impl Throttle {
    /// Counts a call, and refuses it if its sender has made too many. Unknown senders count as one.
    pub fn admit(&self, address: Option<IpAddr>, now: Timestamp) -> Result<(), Problem> {
        let sender = address.map(|it| match it.to_canonical() {
            IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() & IPV6_NETWORK_MASK).into(),
            v4 @ IpAddr::V4(_) => v4,
        });

        let (minute, calls) = &mut *lock(&self.0);
        if *minute != now.seconds() / 60 {
            *minute = now.seconds() / 60;
            calls.clear();
        }

        let refusal = || Problem::new(Code::Busy, "too many attempts to sign in: wait a minute");
        if calls.len() >= SENDERS_MAX && !calls.contains_key(&sender) {
            return Err(refusal());
        }
        let count = calls.entry(sender).or_default();
        *count = count.saturating_add(1);
        if *count > CALLS_PER_MINUTE_MAX { Err(refusal()) } else { Ok(()) }
    }
}
