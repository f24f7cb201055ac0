//! The addresses of a swarm's sandboxes in the subnets of their overlay networks.
//!
//! The swarm's leader leases them, and this node's member process copies its table to a file. A thread
//! follows that file while any sandbox has such a network, and keeps each one's [`Translation`] current.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant, SystemTime};

use isopod_base::lock;
use isopod_engine::{Engine, Error, ErrorKind, Result, SubnetAddress};
use isopod_network::{Namespace, Subnet, TranslatedNetwork, Translation};
use serde::{Deserialize, Serialize};

use crate::Sandbox;

const TABLE_VERSION: u32 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const LEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time in which a refusal may still be lifted, since a removed container's lease ends late.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(12);
/// The time that other nodes get to learn of a new sandbox before it may connect to them.
const HEAD_START: Duration = Duration::from_millis(500);

/// A sandbox's need for subnet addresses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// Its name in the table.
    holder: String,
    networks: Vec<ClaimedNetwork>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ClaimedNetwork {
    id: String,
    /// The address that the user chose.
    fixed: Option<Ipv4Addr>,
}

/// The content of `swarm/leases.json`, which `isopod-swarm-model` defines.
#[derive(Debug, Default, Deserialize)]
struct Table {
    version: u32,
    networks: Vec<NetworkLeases>,
}

#[derive(Debug, Deserialize)]
struct NetworkLeases {
    id: String,
    subnets: Vec<Subnet>,
    leases: BTreeMap<String, Lease>,
    refusals: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
struct Lease {
    address: Ipv4Addr,
    prefix: u8,
    target: Option<Ipv4Addr>,
}

/// The sandboxes that have subnet addresses.
#[derive(Debug)]
pub(crate) struct Subnets {
    engine: Weak<Engine>,
    path: PathBuf,
    cache: Mutex<Cache>,
    members: Mutex<Members>,
    /// Held while rules are written, so that older ones never replace newer ones.
    writing: Mutex<()>,
}

#[derive(Debug, Default)]
struct Cache {
    /// The last table that could be read.
    table: Arc<Table>,
    /// The inode and the modification time of the file that was last tried.
    stamp: Option<(u64, SystemTime)>,
}

#[derive(Debug, Default)]
struct Members {
    by_sandbox: BTreeMap<String, Member>,
    is_followed: bool,
}

#[derive(Clone, Debug)]
struct Member {
    claim: Claim,
    pod_address: Ipv4Addr,
    place: Place,
    /// The time from which its peers are taken to know it.
    announced: Option<Instant>,
    installed: Option<Installed>,
}

/// The namespace that has a sandbox's interface.
#[derive(Clone, Debug)]
enum Place {
    /// Its own, which is pinned at this path.
    Pinned(PathBuf, Vec<SubnetAddress>),
    /// That of the container with this ID, while it runs.
    Container(String),
}

#[derive(Clone, Debug)]
struct Installed {
    translation: Arc<Translation>,
    table: Arc<Table>,
}

impl Subnets {
    pub(crate) fn new(engine: &Arc<Engine>) -> Arc<Self> {
        Arc::new(Self {
            engine: Arc::downgrade(engine),
            path: engine.config().data_root.join("swarm/leases.json"),
            cache: Mutex::default(),
            members: Mutex::default(),
            writing: Mutex::default(),
        })
    }

    /// Waits until the leader has leased an address on each network of a claim.
    pub(crate) fn await_leases(&self, claim: &Claim) -> Result<Vec<SubnetAddress>> {
        let began = Instant::now();
        loop {
            let table = self.table();
            let leased = claim.networks.iter().map(|network| table.address(&claim.holder, network));
            if let Some(addresses) = leased.collect() {
                return Ok(addresses);
            }

            let mut refusals = table.networks.iter().map(|network| &network.refusals);
            let message = match refusals.find_map(|refusals| refusals.get(&claim.holder)) {
                Some(reason) if began.elapsed() > REFUSAL_TIMEOUT => reason,
                _ if began.elapsed() > LEASE_TIMEOUT => {
                    "the swarm's leader gave no address in the overlay network's subnet: \
                     check that the managers have a quorum, and are all upgraded"
                }
                _ => {
                    std::thread::sleep(POLL_INTERVAL);
                    continue;
                }
            };
            return Err(Error::new(ErrorKind::Conflict, message));
        }
    }

    /// Returns the subnets of a claim's networks.
    pub(crate) fn ranges(&self, claim: &Claim) -> Vec<Subnet> {
        let table = self.table();
        let networks = claim.networks.iter().filter_map(|claimed| table.network(&claimed.id));
        networks.flat_map(|network| network.subnets.clone()).collect()
    }

    /// Follows a sandbox if it has a claim. One that is `ready` has outlived an earlier engine.
    pub(crate) fn add(self: &Arc<Self>, sandbox: &Sandbox, directory: &Path) {
        let pod_address = sandbox.addresses.first().map(Subnet::address);
        let (Some(claim), Some(IpAddr::V4(pod_address))) = (&sandbox.swarm.claim, pod_address)
        else {
            return;
        };
        let place = match &sandbox.swarm.loan {
            Some(loan) => Place::Container(loan.container_id.clone()),
            None => Place::Pinned(directory.join("net"), sandbox.swarm.addresses.clone()),
        };
        let announced = sandbox.ready.then(Instant::now);
        let member =
            Member { claim: claim.clone(), pod_address, place, announced, installed: None };

        let mut members = lock(&self.members);
        members.by_sandbox.insert(sandbox.id.clone(), member);
        if !std::mem::replace(&mut members.is_followed, true) {
            let this = Arc::downgrade(self);
            std::thread::spawn(move || {
                while let Some(pause) = this.upgrade().and_then(|this| this.refresh_all()) {
                    std::thread::sleep(pause);
                }
            });
        }
    }

    pub(crate) fn remove(&self, sandbox_id: &str) {
        lock(&self.members).by_sandbox.remove(sandbox_id);
    }

    /// Writes the rules of a sandbox that is followed into a namespace that has its interface.
    pub(crate) fn install(
        &self,
        sandbox_id: &str,
        namespace: &Namespace,
        addresses: &[SubnetAddress],
    ) -> Result<()> {
        let _alone = lock(&self.writing);
        let table = self.table();
        let Some(member) = self.observe(sandbox_id, &table) else { return Ok(()) };
        let translation = member.translation(&table, addresses);
        translation.install(namespace, None)?;
        self.note(sandbox_id, translation, table);
        Ok(())
    }

    /// Removes the rules from a container that has lost its interface.
    pub(crate) fn uninstall(&self, namespace: &Namespace) -> Result<()> {
        let _alone = lock(&self.writing);
        Ok(Translation::remove(namespace)?)
    }

    /// Returns the translation that a sandbox's rules carry out.
    pub(crate) fn translation(&self, sandbox_id: &str) -> Option<Arc<Translation>> {
        let members = lock(&self.members);
        Some(Arc::clone(&members.by_sandbox.get(sandbox_id)?.installed.as_ref()?.translation))
    }

    /// Returns the time until the next round, or `None` once no sandbox is left.
    fn refresh_all(&self) -> Option<Duration> {
        let mut members = lock(&self.members);
        let ids = Vec::from_iter(members.by_sandbox.keys().cloned());
        if ids.is_empty() {
            members.is_followed = false;
            return None;
        }
        drop(members);

        let table = self.table();
        let mut pause = POLL_INTERVAL;
        for id in ids {
            if let Err(error) = self.refresh(&id, &table) {
                let error = error.full_message();
                tracing::error!(sandbox = id, error, "cannot update the overlay networks' rules");
                pause = RETRY_INTERVAL;
            }
        }
        Some(pause)
    }

    fn refresh(&self, sandbox_id: &str, table: &Arc<Table>) -> Result<()> {
        let _alone = lock(&self.writing);
        let Some(member) = self.observe(sandbox_id, table) else { return Ok(()) };
        let is_current = |installed: &Installed| {
            Arc::ptr_eq(&installed.table, table)
                && installed.translation.is_announced == member.is_announced()
        };
        if member.installed.as_ref().is_some_and(is_current) {
            return Ok(());
        }

        let Some((path, addresses)) = self.locate(sandbox_id, &member.place) else { return Ok(()) };
        let translation = member.translation(table, &addresses);
        let earlier = member.installed.as_ref().map(|installed| &*installed.translation);
        if earlier != Some(&translation) {
            let Some(namespace) = Namespace::mounted_at(&path)? else { return Ok(()) };
            translation.install(&namespace, earlier)?;
        }
        self.note(sandbox_id, translation, Arc::clone(table));
        Ok(())
    }

    /// Returns the file of the namespace that has a sandbox's interface now, and its addresses.
    fn locate(&self, sandbox_id: &str, place: &Place) -> Option<(PathBuf, Vec<SubnetAddress>)> {
        match place {
            Place::Pinned(path, addresses) => Some((path.clone(), addresses.clone())),
            Place::Container(id) => {
                let (pid, link) = self.engine.upgrade()?.networks.running_overlay_link(id)?;
                let path = format!("/proc/{pid}/ns/net").into();
                (link.interface.id == sandbox_id).then_some((path, link.subnet_addresses))
            }
        }
    }

    /// Returns a member, after noting whether a table announces it.
    fn observe(&self, sandbox_id: &str, table: &Table) -> Option<Member> {
        let mut members = lock(&self.members);
        let member = members.by_sandbox.get_mut(sandbox_id)?;
        let is_listed = |network: &ClaimedNetwork| {
            let lease = table.lease(&member.claim.holder, &network.id);
            lease.is_some_and(|lease| lease.target == Some(member.pod_address))
        };
        if member.announced.is_none() && member.claim.networks.iter().all(is_listed) {
            member.announced = Some(Instant::now() + HEAD_START);
        }
        Some(member.clone())
    }

    fn note(&self, sandbox_id: &str, translation: Translation, table: Arc<Table>) {
        if let Some(member) = lock(&self.members).by_sandbox.get_mut(sandbox_id) {
            member.installed = Some(Installed { translation: Arc::new(translation), table });
        }
    }

    /// Returns the newest table. One that cannot be read leaves the last in force.
    fn table(&self) -> Arc<Table> {
        let mut cached = lock(&self.cache);
        let metadata = std::fs::metadata(&self.path).ok();
        let stamp = metadata.and_then(|file| Some((file.ino(), file.modified().ok()?)));
        if stamp.is_some() && stamp != cached.stamp {
            cached.stamp = stamp;
            match Table::read(&self.path) {
                Ok(table) => cached.table = Arc::new(table),
                Err(error) => tracing::error!(%error, "cannot read {}", self.path.display()),
            }
        }
        Arc::clone(&cached.table)
    }
}

impl Member {
    fn is_announced(&self) -> bool {
        self.announced.is_some_and(|time| time <= Instant::now())
    }

    fn translation(&self, table: &Table, addresses: &[SubnetAddress]) -> Translation {
        let translate = |network: &NetworkLeases| {
            let own = addresses.iter().find(|own| own.network_id == network.id)?;
            let IpAddr::V4(own) = own.address.address() else { return None };
            let others = network.leases.iter().filter(|(holder, _)| **holder != self.claim.holder);
            let peers = others.filter_map(|(_, lease)| Some((lease.address, lease.target?)));
            // After a long absence of this node, its addresses may have been leased again.
            let peers = peers.filter(|&(address, to)| address != own && to != self.pod_address);
            Some(TranslatedNetwork {
                subnets: network.subnets.clone(),
                own,
                peers: peers.collect(),
            })
        };
        Translation {
            pod_address: self.pod_address,
            networks: table.networks.iter().filter_map(translate).collect(),
            is_announced: self.is_announced(),
        }
    }
}

impl Table {
    fn read(path: &Path) -> std::io::Result<Self> {
        let table: Self = serde_json::from_slice(&std::fs::read(path)?)?;
        if table.version > TABLE_VERSION {
            return Err(std::io::Error::other("it needs a newer isopod on this node"));
        }
        Ok(table)
    }

    fn network(&self, id: &str) -> Option<&NetworkLeases> {
        self.networks.iter().find(|network| network.id == id)
    }

    fn lease(&self, holder: &str, network_id: &str) -> Option<&Lease> {
        self.network(network_id)?.leases.get(holder)
    }

    fn address(&self, holder: &str, network: &ClaimedNetwork) -> Option<SubnetAddress> {
        let lease = self.lease(holder, &network.id)?;
        let address = Subnet::new(lease.address.into(), lease.prefix)?;
        let is_right = network.fixed.is_none_or(|fixed| fixed == lease.address);
        is_right.then(|| SubnetAddress { network_id: network.id.clone(), address })
    }
}
