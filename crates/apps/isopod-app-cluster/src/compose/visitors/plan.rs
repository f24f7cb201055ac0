//! The decision which of the machines' addresses a name should have. It does no IO.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// The silence after which a machine is down. It outlasts a restart of its proxy.
const DOWN_AFTER: Duration = Duration::from_secs(4);
/// The time for which a machine must answer before its address returns.
const SOUND_AFTER: Duration = Duration::from_secs(30);

/// A machine's ability to serve visitors, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    Down,
    /// The probes and the node's condition disagree. Its address is left as it is.
    Unknown,
    /// It answers, and is probably about to be stopped.
    Cordoned,
    Recovering,
    Sound,
}

/// The results of a machine's probes.
#[derive(Clone, Copy)]
pub(super) struct Probes {
    /// The start of its present run of answers, which a short silence does not end.
    answers_since: Option<Instant>,
    /// The start of the first of the probes that have failed since its last answer.
    silent_since: Option<Instant>,
}

/// The changes of one name.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) add: BTreeSet<IpAddr>,
    pub(super) remove: BTreeSet<IpAddr>,
    /// The addresses that may return later.
    pub(super) withdrawn: BTreeSet<IpAddr>,
}

impl Probes {
    pub(super) const NONE: Self = Self { answers_since: None, silent_since: None };

    pub(super) fn note(&mut self, has_answered: bool, began: Instant) {
        if !has_answered {
            self.silent_since.get_or_insert(began);
            return;
        }
        if self.answers_since.is_none() || self.is_lost(began) {
            self.answers_since = Some(began);
        }
        self.silent_since = None;
    }

    pub(super) fn judge(self, is_ready: bool, is_cordoned: bool, now: Instant) -> Fitness {
        match self.answers_since {
            // A firewall may admit only a CDN, so the silence of one that never answered proves nothing.
            None if is_ready => Fitness::Unknown,
            _ if self.is_lost(now) => Fitness::Down,
            Some(_) if is_ready && is_cordoned => Fitness::Cordoned,
            Some(since) if is_ready && now - since < SOUND_AFTER => Fitness::Recovering,
            Some(_) if is_ready => Fitness::Sound,
            _ => Fitness::Unknown,
        }
    }

    fn is_lost(self, now: Instant) -> bool {
        self.silent_since.is_some_and(|since| now - since >= DOWN_AFTER)
    }
}

impl Plan {
    /// Keeps the fittest of the addresses that the name has or has had, in each IP family.
    pub(super) fn new(
        published: &[IpAddr],
        withdrawn: &BTreeSet<IpAddr>,
        fitness: &BTreeMap<IpAddr, Fitness>,
    ) -> Self {
        let mut plan = Self::default();
        for is_ipv4 in [true, false] {
            let mut ranks = fitness.clone();
            ranks.retain(|it, _| {
                it.is_ipv4() == is_ipv4 && (published.contains(it) || withdrawn.contains(it))
            });
            // Somebody has pointed the name elsewhere, and nothing may return to it.
            if !ranks.keys().any(|it| published.contains(it)) {
                continue;
            }
            // Only a return waits for the recovery.
            for (address, rank) in &mut ranks {
                if *rank == Fitness::Recovering && published.contains(address) {
                    *rank = Fitness::Sound;
                }
            }

            let best = ranks.values().copied().max().filter(|it| *it > Fitness::Unknown);
            for (address, rank) in ranks {
                let was_published = published.contains(&address);
                let is_published = match best {
                    Some(best) if rank != Fitness::Unknown => rank == best,
                    _ => was_published,
                };
                plan.add.extend((is_published && !was_published).then_some(address));
                plan.remove.extend((was_published && !is_published).then_some(address));
                plan.withdrawn.extend((!is_published).then_some(address));
            }
        }
        plan
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.add.is_empty() || !self.remove.is_empty()
    }
}

/// Returns the names from which a host may have its addresses: its own, the wildcards above it, and the
/// zone's apex, which is the usual target of a CNAME.
pub(super) fn names_of(host: &str, zone: &str) -> BTreeSet<String> {
    let parents = std::iter::successors(Some(host), |name| Some(name.split_once('.')?.1)).skip(1);
    let wildcards = parents.take_while(|it| it.len() >= zone.len()).map(|it| format!("*.{it}"));
    wildcards.chain([host, zone].map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use Fitness::{Cordoned, Down, Recovering, Sound, Unknown};

    use super::*;

    const ALL: [Fitness; 5] = [Down, Unknown, Cordoned, Recovering, Sound];

    /// The machines are `a`, `b` and `c`, and `A` is the IPv6 address of `a`. `x` is a stranger.
    fn address(letter: char) -> IpAddr {
        match letter.is_lowercase() {
            true => [192, 0, 2, letter as u8].into(),
            false => [0x2001, 0xdb8, 0, 0, 0, 0, 0, letter as u16].into(),
        }
    }

    fn set(letters: &str) -> BTreeSet<IpAddr> {
        letters.chars().map(address).collect()
    }

    /// Returns the addresses that are published and withdrawn afterwards.
    fn after(published: &str, withdrawn: &str, machines: [Fitness; 3]) -> [BTreeSet<IpAddr>; 2] {
        let fitness = "abcABC".chars().map(address).zip(machines.into_iter().cycle()).collect();
        let plan = Plan::new(&Vec::from_iter(set(published)), &set(withdrawn), &fitness);
        [&(&set(published) | &plan.add) - &plan.remove, plan.withdrawn]
    }

    #[test]
    fn a_name_keeps_its_fittest_addresses() {
        for (published, withdrawn, machines, expected) in [
            ("abc", "", [Down, Sound, Recovering], ["bc", "a"]),
            ("abc", "", [Unknown, Sound, Cordoned], ["ab", "c"]),
            ("abx", "", [Down, Sound, Sound], ["bx", "a"]),
            ("bc", "a", [Recovering, Sound, Sound], ["bc", "a"]),
            ("bc", "a", [Sound, Sound, Sound], ["abc", ""]),
            ("bc", "a", [Recovering, Down, Cordoned], ["a", "bc"]),
            ("b", "a", [Cordoned, Down, Sound], ["a", "b"]),
            ("a", "", [Down, Sound, Sound], ["a", ""]),
            ("ab", "", [Down, Unknown, Sound], ["ab", ""]),
            ("abA", "", [Down, Sound, Sound], ["bA", "a"]),
            ("x", "a", [Sound, Sound, Sound], ["x", ""]),
            ("b", "x", [Sound, Sound, Sound], ["b", ""]),
        ] {
            let found = after(published, withdrawn, machines);
            assert_eq!(found, expected.map(set), "{published} without {withdrawn}: {machines:?}");
        }
    }

    #[test]
    fn no_plan_removes_the_last_address_forgets_one_or_publishes_a_new_one() {
        for number in 0..125 {
            let machines = [1, 5, 25].map(|step| ALL[number / step % 5]);
            for (published, withdrawn) in [("a", "b"), ("ab", ""), ("ab", "c"), ("a", "bc")] {
                let [kept, absent] = after(published, withdrawn, machines);
                assert!(!kept.is_empty() && kept.is_disjoint(&absent), "{published} {machines:?}");
                assert_eq!(&kept | &absent, &set(published) | &set(withdrawn));
            }
        }
    }

    #[test]
    fn a_short_silence_is_no_loss_and_a_short_answer_no_recovery() {
        let long = "+".repeat(30);
        // One character for each second: an answer, or silence.
        for (results, is_ready, expected) in [
            (format!("{long}---"), true, Sound),
            (format!("{long}---+"), true, Sound),
            (format!("{long}----"), true, Down),
            (format!("{long}----{}", &long[1..]), true, Recovering),
            (format!("----{long}"), true, Sound),
            (long.clone(), false, Unknown),
            ("-".repeat(30), true, Unknown),
            ("-".repeat(4), false, Down),
        ] {
            let (mut probes, mut now) = (Probes::NONE, Instant::now());
            for result in results.chars() {
                probes.note(result == '+', now);
                now += Duration::from_secs(1);
            }
            assert_eq!(probes.judge(is_ready, false, now), expected, "{results}");
        }
    }

    #[test]
    fn a_host_has_its_addresses_from_its_own_zone() {
        let names = |host| Vec::from_iter(names_of(host, "b.test")).join(" ");
        assert_eq!(names("b.test"), "b.test");
        assert_eq!(names("x.a.b.test"), "*.a.b.test *.b.test b.test x.a.b.test");
        assert_eq!(names("*.b.test"), "*.b.test b.test");
    }
}
