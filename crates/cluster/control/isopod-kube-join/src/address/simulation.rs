//! Three servers under seeded power cuts, with addresses and routes that are late, wrong or changed.
//!
//! The decisions are the real ones, and Raft is a model: a member that has connections in both
//! directions with a majority leads, and those that it reaches get its record of the addresses.

use isopod_store::Member;

use super::*;

const SERVERS: usize = 3;
const PEER_PORT: u16 = 2380;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % bound
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Route {
    Missing,
    Lan,
    /// Through a second interface, which the other servers cannot reach.
    Modem,
}

#[derive(Debug)]
struct Machine {
    /// The address that DHCP has for it, and whether it has got that.
    lease: IpAddr,
    has_lease: bool,
    route: Route,
    confirmed: Option<IpAddr>,
    /// The address with which the server has started, while it runs.
    running: Option<SocketAddr>,
    copy: Membership,
}

impl Machine {
    fn best_address(&self) -> SocketAddr {
        let lan = Some(self.lease).filter(|_| self.has_lease);
        let of_default_route = match self.route {
            Route::Missing => None,
            Route::Lan => lan,
            Route::Modem => Some([198, 51, 100, 1].into()),
        };
        let confirmed = self.confirmed.filter(|address| Some(*address) == lan);
        SocketAddr::new(choose_address(confirmed, of_default_route), PEER_PORT)
    }

    /// Returns whether others can connect to it, and find its address in its certificate.
    fn is_reachable(&self) -> bool {
        self.has_lease && self.running.is_some_and(|address| address.ip() == self.lease)
    }
}

#[derive(Debug)]
struct Group {
    machines: Vec<Machine>,
    record: Membership,
}

impl Group {
    fn new() -> Self {
        let lease = |index: usize| IpAddr::from([192, 0, 2, index as u8 + 1]);
        let mut record = Membership::default();
        for index in 0..SERVERS {
            let peer_urls = peer_urls(SocketAddr::new(lease(index), PEER_PORT));
            record.members.insert(index as u64, Member { peer_urls, ..Member::default() });
        }

        let machine = |index| Machine {
            lease: lease(index),
            has_lease: true,
            route: Route::Lan,
            confirmed: Some(lease(index)),
            running: Some(SocketAddr::new(lease(index), PEER_PORT)),
            copy: record.clone(),
        };
        Self { machines: (0..SERVERS).map(machine).collect(), record }
    }

    fn set_record(&mut self, index: usize, address: SocketAddr) {
        let urls = urls_to_record(index as u64, address, &self.record);
        // The store refuses a URL that it has already.
        if self.record.members.values().all(|member| member.peer_urls != urls) {
            self.record.members.get_mut(&(index as u64)).unwrap().peer_urls = urls;
        }
    }

    /// Returns whether a server reaches another at the address in its own copy.
    fn dials(&self, from: usize, to: usize) -> bool {
        let (caller, callee) = (&self.machines[from], &self.machines[to]);
        let known = &caller.copy.members[&(to as u64)].peer_urls;
        caller.running.is_some()
            && caller.has_lease
            && callee.is_reachable()
            && callee.running == peer_address(&known[0])
    }

    /// A server calls back at the address from which it was called.
    fn are_connected(&self, a: usize, b: usize) -> bool {
        let are_reachable = self.machines[a].is_reachable() && self.machines[b].is_reachable();
        are_reachable && (a == b || self.dials(a, b) || self.dials(b, a))
    }

    /// Returns the members that hear a leader, after giving them its record.
    fn replicate(&mut self, random: &mut Random) -> Vec<usize> {
        let first = random.below(SERVERS);
        let connected = |leader| {
            Vec::from_iter((0..SERVERS).filter(|other| self.are_connected(leader, *other)))
        };
        let mut candidates = (0..SERVERS).map(|offset| connected((first + offset) % SERVERS));
        let quorum = candidates.find(|members| members.len() > SERVERS / 2).unwrap_or_default();

        for index in &quorum {
            self.machines[*index].copy = self.record.clone();
        }
        quorum
    }

    /// Runs each server's loops once, and returns whether all have settled.
    fn step(&mut self, random: &mut Random) -> bool {
        let quorum = self.replicate(random);
        let mut settled = 0;
        for index in 0..SERVERS {
            let machine = &self.machines[index];
            let Some(address) = machine.running else { continue };
            let best = machine.best_address();
            if best != address && !best.ip().is_loopback() {
                self.machines[index].running = Some(best);
                continue;
            }

            let has_leader = quorum.contains(&index);
            match Standing::of(index as u64, address, &machine.copy, has_leader) {
                Standing::Recorded => {
                    self.machines[index].confirmed = Some(address.ip());
                    settled += 1;
                }
                Standing::Unroutable => {}
                Standing::Moved | Standing::Unheard => {
                    if has_leader || quorum.iter().any(|other| self.dials(index, *other)) {
                        // An earlier release records whatever it is told.
                        assert!(!address.ip().is_loopback(), "loopback is announced");
                        self.set_record(index, address);
                    }
                }
            }
        }
        settled == SERVERS
    }

    /// The first server keeps its lease: three that all move cannot find each other.
    fn disturb(&mut self, random: &mut Random, new_lease: IpAddr) {
        let index = random.below(SERVERS);
        let machine = &mut self.machines[index];
        match random.below(6) {
            0 => machine.running = None,
            1 => machine.running = Some(machine.best_address()),
            2 => machine.has_lease = !machine.has_lease,
            3 => machine.route = [Route::Missing, Route::Lan, Route::Modem][random.below(3)],
            4 if index > 0 => machine.lease = new_lease,
            _ => {}
        }
    }

    fn end_faults(&mut self) {
        for machine in &mut self.machines {
            machine.has_lease = true;
            machine.route = Route::Lan;
            machine.running = machine.running.or(Some(machine.best_address()));
        }
    }

    fn converges(&mut self, random: &mut Random) -> bool {
        (0..20).any(|_| self.step(random))
            && self.machines.iter().all(|it| it.is_reachable() && it.copy == self.record)
    }
}

#[test]
fn a_group_converges_after_any_history_of_boots() {
    for seed in 0..500 {
        let mut random = Random(seed);
        let mut group = Group::new();
        for round in 0..60 {
            group.disturb(&mut random, [192, 0, 2, 10 + round].into());
            for _ in 0..random.below(3) {
                group.step(&mut random);
            }
        }

        group.end_faults();
        assert!(group.converges(&mut random), "seed {seed}: {group:#?}");
    }
}

#[test]
fn a_server_keeps_its_address_while_the_default_route_is_missing_or_wrong() {
    for route in [Route::Missing, Route::Modem] {
        let mut group = Group::new();
        for machine in &mut group.machines {
            machine.route = route;
            machine.running = Some(machine.best_address());
        }
        assert!(group.converges(&mut Random(0)), "{route:?}");
    }
}

#[test]
fn a_member_that_was_recorded_at_loopback_announces_itself_although_its_copy_is_right() {
    let mut group = Group::new();
    let right = group.machines[2].best_address();
    let loopback = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), PEER_PORT);
    assert_eq!(Standing::of(2, right, &group.record, false), Standing::Unheard);

    group.set_record(2, loopback);
    assert_eq!(Standing::of(2, loopback, &group.record, false), Standing::Unroutable);
    assert!(group.converges(&mut Random(0)));
}

#[test]
fn only_a_group_on_one_machine_records_loopback() {
    let mut group = Group::new();
    let loopback = |port| SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port);
    assert!(!may_record(loopback(9), &group.record));
    group.set_record(0, loopback(PEER_PORT));
    assert!(!may_record(loopback(9), &group.record));

    // The last member has the machine's address on the LAN.
    group.set_record(0, loopback(1));
    group.set_record(1, loopback(2));
    assert_eq!(Standing::of(0, loopback(1), &group.record, true), Standing::Recorded);
    assert_eq!(Standing::of(2, loopback(3), &group.record, true), Standing::Moved);
}

#[test]
fn two_members_swap_addresses() {
    let mut group = Group::new();
    let [_, b, c] = &mut group.machines[..] else { unreachable!() };
    std::mem::swap(&mut b.lease, &mut c.lease);

    assert!(group.converges(&mut Random(0)));
    for (machine, member) in group.machines.iter().zip(group.record.members.values()) {
        assert_eq!(member.peer_urls, peer_urls(machine.best_address()));
    }
}
