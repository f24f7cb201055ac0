//! The host's side of containers' networks: bridges, their ports, and the rules.
//!
//! Every operation is idempotent. So a call that a crash interrupted can be repeated, and what
//! another program has removed comes back.

mod modes;

use crate::conntrack::{self, Change};
use crate::error::{Error, Result};
use crate::firewall::{Firewall, Zone};
use crate::forwarding::{Forwarding, Guard};
use crate::home::Home;
use crate::host_firewall::{FirewallMode, HostFirewall, legacy};
use crate::links::{Link, Links, Pair};
use crate::mac::Mac;
use crate::namespace::{Namespace, Pool};
use crate::nft::Subnet;
use crate::ports::{Ports, Publication};
use crate::proxy::Proxy;
use crate::sysctl;
use isopod_announce::Announcer;
use isopod_base::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, OnceLock};

/// The default MTU of a bridge.
pub(crate) const USUAL_MTU: u32 = 1500;

/// The desired state of a network's bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bridge {
    /// The network's ID. It is put into the bridge's alias, which marks the bridge as ours.
    pub network_id: String,
    /// Addresses of the bridge, which are the containers' gateways.
    pub addresses: Vec<Subnet>,
    /// Its MTU, if the network sets one.
    pub mtu: Option<u32>,
    /// Whether its containers may reach each other (inter-container communication).
    pub icc: bool,
    /// The network's facts for the firewall rules, with the bridge's name.
    pub zone: Zone,
}

/// A macvlan's mode: which interfaces of one parent reach each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MacvlanMode {
    /// None reaches another.
    Private = 1,
    /// They reach each other through the external switch.
    Vepa = 2,
    /// They reach each other directly.
    #[default]
    Bridge = 4,
    /// A single interface has the parent to itself.
    Passthru = 8,
}

/// A container's interface in a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    /// Name of the host's end.
    pub host_name: String,
    /// Name in the container.
    pub name: String,
    /// Its MAC address.
    pub mac: Mac,
    /// Its addresses.
    pub addresses: Vec<Subnet>,
    /// Default gateways; an unspecified address makes the default route on-link.
    pub gateways: Vec<IpAddr>,
}

/// The networks of one engine on this host.
#[derive(Debug)]
pub struct HostNetwork {
    owner: String,
    state: Mutex<State>,
    /// The host's ports.
    pub ports: Ports,
    /// Prepared namespaces.
    pub pool: Pool,
    /// Holds the state that need not survive a reboot.
    state_directory: PathBuf,
    forwarding: Forwarding,
    /// Locked before `state` where both are needed.
    host_firewall: Mutex<HostFirewall>,
    proxy: Mutex<Proxy>,
    has_rules: bool,
    announcer: OnceLock<Announcer>,
    /// The bridge port that holds each announced address, by the bridge's index and the address.
    /// An entry stays until its port is detached.
    holders: Mutex<BTreeMap<(u32, IpAddr), String>>,
    /// The namespace that stands in for the host's in rootless mode.
    home: Option<Home>,
}

#[derive(Debug)]
struct State {
    firewall: Firewall,
    /// Whether our nftables table has been built, and so can be changed in place.
    built: bool,
    /// Whether the last attempt to enable forwarding has succeeded.
    is_forwarding: bool,
    /// By name of the bridge.
    zones: BTreeMap<String, Zone>,
    published: BTreeSet<Publication>,
}

impl State {
    fn zone_list(&self) -> Vec<Zone> {
        self.zones.values().cloned().collect()
    }

    fn rebuild(&mut self) -> Result<()> {
        let published = Vec::from_iter(self.published.iter().copied());
        tracing::debug!(zones = self.zones.len(), ports = published.len(), "rebuilding the rules");
        self.firewall.rebuild(&self.zone_list(), &published)?;
        self.built = true;
        conntrack::flush(&published, Change::Published);
        Ok(())
    }

    /// Applies changed zones, or a change of the [`Guard`] on forwarded packets.
    fn update_rules(&mut self) -> Result<()> {
        // The update fails if somebody has emptied the table. The rebuild reports any other fault.
        if self.built && self.firewall.set_zones(&self.zone_list()).is_ok() {
            return Ok(());
        }
        self.rebuild()
    }

    /// Enables forwarding. The guard's rules must be in place.
    fn enable_forwarding(&mut self) -> Result<()> {
        let outcome = Forwarding::enable(&self.firewall.guard);
        self.is_forwarding = outcome.is_ok();
        outcome
    }
}

impl HostNetwork {
    /// Creates the host network of the engine `owner`, with its rules in the nftables table `table`.
    /// `state_directory` holds the state that need not survive a reboot.
    #[must_use]
    pub fn new(owner: &str, table: &str, state_directory: PathBuf) -> Self {
        let firewall = Firewall::new(table.to_owned());
        let state = State {
            firewall,
            built: false,
            is_forwarding: false,
            zones: BTreeMap::new(),
            published: BTreeSet::new(),
        };
        Self {
            owner: owner.to_owned(),
            state: Mutex::new(state),
            ports: Ports::default(),
            pool: Pool::default(),
            forwarding: Forwarding::new(state_directory.clone()),
            state_directory,
            host_firewall: Mutex::default(),
            proxy: Mutex::default(),
            has_rules: true,
            announcer: OnceLock::new(),
            holders: Mutex::default(),
            home: None,
        }
    }

    /// Runs `work` in the network namespace of the bridges.
    fn at_home<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        match &self.home {
            Some(home) => home.namespace.run(work),
            None => work(),
        }
    }

    /// Undoes what only running containers need: the rootless uplink, and forwarding that was
    /// enabled for them alone. To be called when none runs.
    pub fn close(&self) {
        if let Some(home) = &self.home {
            home.unlink();
        } else if let Err(error) = self.restore_forwarding() {
            tracing::warn!(error = %isopod_base::chain(&error), "cannot restore IP forwarding");
        }
    }

    /// Restores the host's forwarding settings and removes the [`Guard`], unless another engine has
    /// a bridge. Otherwise the guard's rules would stay with no engine left to remove them.
    fn restore_forwarding(&self) -> Result<()> {
        let mut state = self.lock();
        let Guard::Ipv4 { except } = &state.firewall.guard else { return Ok(()) };
        if Links::open()?.has_other_engine(&self.alias_prefix())? {
            return Ok(());
        }
        self.forwarding.restore(except)?;
        state.is_forwarding = false;
        state.firewall.guard = Guard::Off;
        state.update_rules()?;
        // This keeps `repair` from enabling forwarding again. The next container enables it.
        state.built = false;
        Ok(())
    }

    /// Returns, once, advice on a program that containers need to reach the outside.
    pub fn advice(&self) -> Option<&'static str> {
        self.home.as_ref()?.advice()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The networks that this machine has addresses in or routes to.
    pub fn host_routes() -> Result<Vec<Subnet>> {
        let links = Links::open()?;
        let mut taken: Vec<_> = links.routes()?.into_iter().map(|(_, subnet)| subnet).collect();
        taken.extend(links.addresses()?.into_iter().map(|(_, subnet)| subnet.network()));
        Ok(taken)
    }

    /// Whether containers have a way out only by IPv6. A rootless engine's uplink is always IPv4.
    pub fn has_only_ipv6(&self) -> Result<bool> {
        Ok(self.home.is_none() && Links::open()?.has_only_ipv6()?)
    }

    /// Whether an interface of this name exists where the bridges are.
    pub fn has_interface(&self, name: &str) -> Result<bool> {
        self.at_home(|| Ok(Links::open()?.find(name)?.is_some()))
    }

    /// Returns the interface alias that marks a bridge as that of one of this engine's networks.
    fn alias(&self, network_id: &str) -> String {
        format!("isopod {} {network_id}", self.owner)
    }

    /// Returns the start that the aliases of all of this engine's bridges share.
    fn alias_prefix(&self) -> String {
        self.alias("")
    }

    /// Creates or repairs a bridge.
    pub fn ensure(&self, bridge: &Bridge) -> Result<()> {
        self.at_home(|| self.ensure_bridge(&Links::open()?, bridge).map(|_| ()))
    }

    fn ensure_bridge(&self, links: &Links, bridge: &Bridge) -> Result<Link> {
        let name = &bridge.zone.bridge;
        if bridge.zone.egress.is_some() && self.lock().firewall.is_off {
            let message =
                "a network's route out can be limited only by the engine's firewall, which is off";
            return Err(Error::Forbidden(message.to_owned()));
        }
        let known = |state: &State| state.built && state.zones.get(name) == Some(&bridge.zone);
        let is_ready = |state: &State| known(state) && state.is_forwarding;
        if let Some(link) = links.find(name)?
            && link.is_up
            && is_ready(&self.lock())
        {
            if legacy::families().next().is_some() {
                // The rules of iptables-legacy are polled, and may have changed since the last poll.
                self.update_host_firewall();
            } else {
                // The start of the bridge's first container may still be in `update_host_firewall`.
                // Taking the lock waits for that.
                drop(self.host_firewall.lock());
            }
            return Ok(link);
        }
        // One at a time from here: several containers may be the first ones of a network.
        let mut state = self.lock();
        let link = self.make_bridge(links, bridge)?;
        if !known(&state) {
            // Finding the guard may fail, so it comes first: a zone in `zones` counts as having its
            // rules.
            state.firewall.guard = self.forwarding.guard()?;
            state.zones.insert(name.clone(), bridge.zone.clone());
            if let Err(error) = state.update_rules() {
                state.built = false;
                return Err(error);
            }
        }
        state.enable_forwarding()?;
        self.enable_ipv6(&mut state, links, bridge)?;
        drop(state);
        self.update_host_firewall();
        Ok(link)
    }

    /// Enables IPv6 forwarding if a bridge needs it, once the guard is in place.
    fn enable_ipv6(&self, state: &mut State, links: &Links, bridge: &Bridge) -> Result<()> {
        if !bridge.addresses.iter().any(Subnet::is_v6) {
            return Ok(());
        }
        let mut enable = || {
            if !state.firewall.guards_ipv6 && self.forwarding.guards_ipv6(true) {
                state.firewall.guards_ipv6 = true;
                state.update_rules()?;
            }
            self.forwarding.enable_ipv6(links)
        };
        // The next container then starts over, with the rules.
        enable().inspect_err(|_| state.built = false)
    }

    /// Exempts our bridges from the default policy of the host's firewall.
    fn update_host_firewall(&self) {
        if self.home.is_none() && self.has_rules {
            let mut host = lock(&self.host_firewall);
            let zones = self.lock().zone_list();
            let cluster = self.lock().firewall.cluster.clone();
            host.update(&zones, cluster.as_deref(), self.forwarding.mode);
        }
    }

    fn proxy(&self) -> MutexGuard<'_, Proxy> {
        lock(&self.proxy)
    }

    /// Starts the user-space relays of ports that need one.
    fn relay(&self, published: &[Publication]) -> Result<()> {
        match &self.home {
            Some(home) => home.forward(published, &self.ports),
            None => self.proxy().serve(published, &self.ports),
        }
    }

    fn make_bridge(&self, links: &Links, bridge: &Bridge) -> Result<Link> {
        let name = &bridge.zone.bridge;
        let link = match links.find(name)? {
            Some(link) if link.kind == "bridge" => link,
            Some(_) => {
                return Err(Error::Conflict(format!(
                    "the interface {name} exists and is not a bridge: choose another name for the network's bridge"
                )));
            }
            None => {
                let mac = Mac::local(isopod_base::id::random_bytes());
                let mtu = bridge.mtu.unwrap_or(USUAL_MTU);
                tracing::debug!(
                    bridge = name,
                    network = bridge.network_id,
                    mtu,
                    "creating a bridge"
                );
                links.add_bridge(name, mac, mtu, &self.alias(&bridge.network_id))?;
                links.find(name)?.ok_or_else(|| {
                    Error::NotFound(format!(
                        "the bridge {name} was deleted right after it was created"
                    ))
                })?
            }
        };
        if !link.is_up {
            links.set_up(link.index)?;
        }
        if let Some(mtu) = bridge.mtu.filter(|&mtu| mtu != link.mtu) {
            links.set_mtu(link.index, mtu)?;
        }
        // Only our rules keep containers from using this to reach the host's loopback addresses.
        sysctl::set(
            &["ipv4", "conf", name, "route_localnet"],
            if self.has_rules { "1" } else { "0" },
        )?;
        // The setting is absent on a kernel without IPv6.
        if sysctl::read(&["ipv6", "conf", name, "accept_ra"]).is_some() {
            sysctl::set(&["ipv6", "conf", name, "accept_ra"], "0")?;
        }
        if bridge.addresses.iter().any(Subnet::is_v6) {
            sysctl::set(&["ipv6", "conf", name, "disable_ipv6"], "0")?;
        }
        for address in &bridge.addresses {
            links.add_address(link.index, *address)?;
        }
        Ok(link)
    }

    /// Removes a network's bridge, if it is ours, and its rules.
    pub fn remove(&self, bridge: &Bridge) -> Result<()> {
        self.at_home(|| self.remove_here(bridge))
    }

    fn remove_here(&self, bridge: &Bridge) -> Result<()> {
        let name = &bridge.zone.bridge;
        let links = Links::open()?;
        let mut state = self.lock();
        if state.zones.remove(name).is_some() && state.built {
            state.update_rules()?;
        }
        if links.find(name)?.is_some_and(|link| link.alias == self.alias(&bridge.network_id)) {
            tracing::debug!(bridge = name, network = bridge.network_id, "removing a bridge");
            links.remove(name)?;
        }
        drop(state);
        self.update_host_firewall();
        Ok(())
    }

    /// Gives a namespace an interface on a bridge, with addresses and routes.
    pub fn attach(
        &self,
        namespace: &Namespace,
        bridge: &Bridge,
        attachment: &Attachment,
    ) -> Result<()> {
        let Attachment { host_name, addresses, .. } = attachment;
        tracing::debug!(
            bridge = bridge.zone.bridge,
            host_name,
            ?addresses,
            "attaching an interface"
        );

        if !bridge.zone.internal
            && let Some(home) = &self.home
        {
            home.link();
        }
        self.at_home(|| {
            let links = Links::open()?;
            let port = self.ensure_bridge(&links, bridge)?;
            links.add_pair(&Pair {
                name: &attachment.host_name,
                bridge: port.index,
                peer_name: &attachment.name,
                peer_namespace: std::os::fd::AsFd::as_fd(namespace),
                peer_mac: attachment.mac,
                mtu: bridge.mtu.unwrap_or(port.mtu),
                isolated: !bridge.icc,
            })
        })?;
        configure(namespace, attachment)
    }

    /// Gives a namespace a macvlan interface on the host's interface `parent`.
    pub fn attach_macvlan(
        &self,
        namespace: &Namespace,
        parent: &str,
        mode: MacvlanMode,
        attachment: &Attachment,
    ) -> Result<()> {
        self.at_home(|| {
            let links = Links::open()?;
            let parent = links.index(parent)?;
            links.add_macvlan(
                parent,
                &attachment.name,
                attachment.mac,
                mode as u32,
                std::os::fd::AsFd::as_fd(namespace),
            )
        })?;
        configure(namespace, attachment)
    }

    /// Tells the host and the containers of a bridge that `addresses` are now at `mac`, behind the
    /// bridge port `host_name`.
    pub fn announce(
        &self,
        bridge: &Bridge,
        host_name: &str,
        mac: Mac,
        addresses: &[IpAddr],
    ) -> Result<()> {
        self.at_home(|| {
            let links = Links::open()?;
            let index = links.index(&bridge.zone.bridge)?;
            for &address in addresses {
                // An exited container's namespace lingers, and would answer for the address too.
                let earlier = lock(&self.holders).insert((index, address), host_name.to_owned());
                if let Some(port) = earlier.filter(|port| port != host_name) {
                    // This fails if the kernel has removed the port already, which is harmless.
                    if let Err(error) = links.disable_port(&port) {
                        let error = isopod_base::chain(&error);
                        tracing::debug!(port, %error, "the address's last port was not disabled");
                    }
                }
                links.forget_neighbour(index, address)?;
            }

            // The bridge sends, because the new port may not forward yet.
            let announcer = match self.announcer.get() {
                Some(announcer) => announcer,
                None => {
                    let opened =
                        Announcer::open().map_err(Error::system("open a packet socket"))?;
                    self.announcer.get_or_init(|| opened)
                }
            };
            announce_all(announcer, index, mac, addresses)
        })
    }

    /// Takes an interface away from its container.
    pub fn detach(&self, host_name: &str) -> Result<()> {
        tracing::debug!(host_name, "detaching an interface");
        self.at_home(|| Links::open()?.remove(host_name))?;
        lock(&self.holders).retain(|_, port| port != host_name);
        Ok(())
    }

    /// Publishes ports that the caller has reserved in [`Self::ports`].
    pub fn publish(&self, published: &[Publication]) -> Result<()> {
        tracing::debug!(?published, "publishing ports");
        self.at_home(|| self.publish_here(published))?;
        self.relay(published)
    }

    fn publish_here(&self, published: &[Publication]) -> Result<()> {
        let mut state = self.lock();
        state.published.extend(published.iter().copied());
        if !state.built {
            return state.rebuild();
        }
        // Somebody may have emptied the table: then it is rebuilt.
        state.firewall.publish(published).or_else(|_| state.rebuild())?;
        drop(state);
        conntrack::flush(published, Change::Published);
        Ok(())
    }

    /// Follows a change of the host's firewall or forwarding switch. Returns whether our own table
    /// had been removed and was created again.
    pub fn repair(&self) -> Result<bool> {
        crate::rehearsal::maintain()?;
        let mut state = self.lock();
        if !state.built {
            return Ok(false);
        }
        let was_removed = !state.firewall.exists()?;
        let mut guard = state.firewall.guard.clone();
        if self.forwarding.mode == FirewallMode::Cooperative {
            guard = self.forwarding.guard()?;
        }
        if was_removed || guard != state.firewall.guard {
            tracing::debug!(was_removed, ?guard, "the host's firewall or forwarding has changed");
            let previous = std::mem::replace(&mut state.firewall.guard, guard);
            let applied = if was_removed { state.rebuild() } else { state.update_rules() };
            if let Err(error) = applied {
                // The next call must still see the change, and not enable forwarding unguarded.
                state.firewall.guard = previous;
                return Err(error);
            }
        }
        if self.forwarding.mode == FirewallMode::Cooperative {
            state.enable_forwarding()?;
        }
        drop(state);
        self.update_host_firewall();
        Ok(was_removed)
    }

    /// Withdraws ports. Established TCP connections continue.
    pub fn withdraw(&self, published: &[Publication]) -> Result<()> {
        tracing::debug!(?published, "withdrawing ports");
        if let Some(home) = &self.home {
            home.withdraw(published);
        }
        self.proxy().withdraw(published);
        self.at_home(|| {
            self.withdraw_here(published)?;
            conntrack::flush(published, Change::Withdrawn);
            Ok(())
        })
    }

    /// Replaces the publications `from`, which must be all that one container has, with `to`.
    /// No connection is refused meanwhile, and established ones continue.
    pub fn redirect(&self, from: &[Publication], to: &[Publication]) -> Result<()> {
        if from.is_empty() {
            return Ok(());
        }

        tracing::debug!(?from, ?to, "redirecting ports");
        self.at_home(|| {
            let mut state = self.lock();
            state.published.retain(|one| !from.contains(one));
            state.published.extend(to.iter().copied());
            // Somebody may have emptied the table: then it is rebuilt.
            state.firewall.redirect(from, to).or_else(|_| state.rebuild())?;
            drop(state);
            conntrack::flush(to, Change::Published);
            Ok(())
        })?;

        // New connections wait in the backlog of the socket that reserves the port.
        if let Some(home) = &self.home {
            home.retire(from, &self.ports)?;
        }
        self.proxy().withdraw(from);
        self.relay(to)
    }

    /// Reserves the host ports of existing publications again, as after a restart of the engine.
    pub fn retake(&self, published: &[Publication]) {
        let is_served = |one: &_| self.home.as_ref().is_some_and(|home| home.forwards(one));
        self.ports.retake(published, is_served);
    }

    fn withdraw_here(&self, published: &[Publication]) -> Result<()> {
        let mut state = self.lock();
        let gone: Vec<_> =
            published.iter().copied().filter(|one| state.published.remove(one)).collect();
        let staying: Vec<_> = state
            .published
            .iter()
            .copied()
            .filter(|one| gone.iter().any(|other| other.container == one.container))
            .collect();
        if !state.built {
            return Ok(());
        }
        // Somebody may have emptied the table: then it is rebuilt.
        state.firewall.withdraw(&gone, &staying).or_else(|_| state.rebuild())
    }

    /// Brings bridges, interfaces and published ports to their desired state, and removes leftovers.
    ///
    /// `bridges` must exist afterwards. `known` are those of all networks, which may stay. `ports`
    /// maps the host's end of each running container's interface to the name of its bridge.
    pub fn reconcile(
        &self,
        bridges: &[Bridge],
        known: &[Bridge],
        ports: &BTreeMap<String, String>,
        published: &[Publication],
    ) -> Result<()> {
        self.at_home(|| self.reconcile_here(bridges, known, ports, published))?;
        self.update_host_firewall();
        if let Some(home) = &self.home {
            home.keep_only(published);
        }
        self.relay(published)
    }

    fn reconcile_here(
        &self,
        bridges: &[Bridge],
        known: &[Bridge],
        ports: &BTreeMap<String, String>,
        published: &[Publication],
    ) -> Result<()> {
        let links = Links::open()?;
        let present = links.list()?;
        self.remove_leftovers(&links, &present, known, ports)?;
        {
            let mut state = self.lock();
            state.zones = bridges.iter().map(|b| (b.zone.bridge.clone(), b.zone.clone())).collect();
            state.published = published.iter().copied().collect();
            state.firewall.guards_ipv6 = self.forwarding.guards_ipv6(false);
            if bridges.is_empty() && !state.firewall.guards_ipv6 {
                state.built = false;
                return state.firewall.remove();
            }
            // The guard comes first, so that nothing else is forwarded even for a moment.
            state.firewall.guard = self.forwarding.guard()?;
            state.rebuild()?;
            state.enable_forwarding()?;
        }
        for bridge in bridges {
            let index = self.make_bridge(&links, bridge)?.index;
            self.enable_ipv6(&mut self.lock(), &links, bridge)?;
            let own = |link: &&Link| ports.get(&link.name) == Some(&bridge.zone.bridge);
            for link in present.iter().filter(own).filter(|link| link.master != index) {
                links.set_master(link.index, index, !bridge.icc)?;
            }
        }
        Ok(())
    }

    fn remove_leftovers(
        &self,
        links: &Links,
        present: &[Link],
        known: &[Bridge],
        ports: &BTreeMap<String, String>,
    ) -> Result<()> {
        let ours = self.alias_prefix();
        let addresses = links.addresses()?;
        for bridge in present.iter().filter(|link| link.alias.starts_with(&ours)) {
            for link in present.iter().filter(|link| link.master == bridge.index) {
                if link.kind == "veth" && !ports.contains_key(&link.name) {
                    tracing::debug!(interface = link.name, "removing a leftover interface");
                    links.remove(&link.name)?;
                }
            }

            // After a change of `bip`, the bridge must go, and with it the route to the old subnet:
            // `bip` is usually changed because that route hides a network of the host. The bridge
            // stays as long as running containers use it.
            let has = |address: &Subnet| addresses.contains(&(bridge.index, *address));
            let is_current = |wanted: &Bridge| {
                wanted.addresses.iter().filter(|address| !address.is_v6()).all(has)
            };
            let is_in_use = present.iter().any(|link| {
                link.master == bridge.index
                    && (link.kind != "veth" || ports.contains_key(&link.name))
            });
            let wanted = known.iter().find(|other| self.alias(&other.network_id) == bridge.alias);
            let stays = wanted.is_some_and(|wanted| is_in_use || is_current(wanted));
            if !stays {
                tracing::debug!(bridge = bridge.name, "removing a leftover bridge");
                links.remove(&bridge.name)?;
            }
        }
        Ok(())
    }
}

/// Gives an interface inside `namespace` its addresses and default routes.
pub(crate) fn configure(namespace: &Namespace, attachment: &Attachment) -> Result<()> {
    let index = namespace.links.index(&attachment.name)?;
    namespace.links.configure(index, &attachment.addresses, &attachment.gateways)
}

impl Namespace {
    /// Replaces the default routes.
    pub fn set_gateways(&self, interface: &str, gateways: &[IpAddr]) -> Result<()> {
        for v6 in [false, true] {
            if let Some(gateway) = gateways.iter().find(|gateway| gateway.is_ipv6() == v6) {
                let index = self.links.index(interface)?;
                self.links.set_default_route(index, *gateway)?;
            } else {
                self.links.remove_default_routes(v6)?;
            }
        }
        Ok(())
    }

    /// Tells the neighbours of an interface inside that some addresses are at `mac`.
    pub fn announce(&self, interface: &str, mac: Mac, addresses: &[IpAddr]) -> Result<()> {
        let index = self.links.index(interface)?;
        self.run(|| {
            let announcer = Announcer::open().map_err(Error::system("open a packet socket"))?;
            announce_all(&announcer, index, mac, addresses)
        })
    }

    /// Names of the interfaces inside.
    pub fn interfaces(&self) -> Result<Vec<String>> {
        Ok(self.links.list()?.into_iter().map(|link| link.name).collect())
    }

    /// Removes an interface inside.
    pub fn remove_interface(&self, name: &str) -> Result<()> {
        self.links.remove(name)
    }
}

fn announce_all(announcer: &Announcer, index: u32, mac: Mac, addresses: &[IpAddr]) -> Result<()> {
    addresses.iter().try_for_each(|address| {
        let sent = announcer.announce(index, *address, mac.0);
        sent.map_err(Error::system(format!("announce the address {address}")))
    })
}
