//! Stable IPv4 addresses for the replicas of compose services.
//!
//! nginx and others resolve a name once. So the first address of a replica is reserved for it, and
//! its later containers get that address again. A start-first successor cannot, since its predecessor
//! still has it. Then DNS goes on answering with the reserved address, and each member of the network
//! redirects it to the successor.
//!
//! Only the reservations are durable. The redirects follow from them and the running containers.

use super::{Entry, NetworkService};
use crate::background::cleanup;
use crate::container_store::Record;
use crate::error::Result;
use crate::{ActiveEndpoint, Endpoint, Network, NetworkDriver};
use isopod_base::lock;
use isopod_journal::{Batch, Journal};
use isopod_network::{Addresses, Namespace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

const VERSION: u32 = 1;

/// The end of the name of a container that has not taken over yet, or has been replaced.
const STANDBY_SUFFIX: &str = ".standby";

/// The address at which each redirected reservation is served.
type Redirects = BTreeMap<Ipv4Addr, Ipv4Addr>;

/// The addresses of each replica's running containers, by `PROJECT/SERVICE/NUMBER`.
type Replicas = BTreeMap<String, Vec<Ipv4Addr>>;

/// The redirects that each container's namespace has, by the container's ID.
pub(super) type Installed = HashMap<String, Redirects>;

/// A network's reserved addresses, in the journal under `service-addresses/NETWORK-ID`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Reservations {
    version: u32,
    /// By `PROJECT/SERVICE/NUMBER`.
    addresses: BTreeMap<String, Ipv4Addr>,
    #[serde(skip)]
    is_unsaved: bool,
}

pub(super) fn key(network: &Network) -> String {
    format!("service-addresses/{}", network.id)
}

impl Reservations {
    /// Reads them. Without them, the running containers reserve the addresses that they have.
    pub(super) fn load(journal: &Journal, network: &Network) -> Self {
        let Some(bytes) = journal.get(&key(network)) else { return Self::default() };
        match serde_json::from_slice::<Self>(&bytes) {
            Ok(reservations) if reservations.version == VERSION => reservations,
            _ => {
                tracing::warn!(network = %network.name, "the services' addresses are damaged or from a newer isopod; reserving them again");
                Self::default()
            }
        }
    }

    /// Takes an address for a container of `replica`, or of none: its own if that is free, and
    /// another's only if the pool has no other.
    pub(super) fn take_from(
        &self,
        pool: &mut Addresses,
        replica: Option<&str>,
    ) -> isopod_network::Result<IpAddr> {
        let own = replica.and_then(|replica| self.addresses.get(replica)).copied().map(IpAddr::V4);
        if let Some(own) = own.filter(|own| pool.take(*own).is_ok()) {
            return Ok(own);
        }

        let reserved = self.addresses.values().copied().map(IpAddr::V4);
        let skipped = Vec::from_iter(reserved.filter(|address| pool.take(*address).is_ok()));
        let taken = pool.take_any();
        skipped.into_iter().for_each(|address| pool.release(address));
        taken.or_else(|_| pool.take_any())
    }

    /// Ends another replica's reservation of an address that was given to `replica`, or to none.
    pub(super) fn cede(&mut self, address: IpAddr, replica: Option<&str>) {
        let before = self.addresses.len();
        self.addresses.retain(|owner, own| *own != address || Some(owner.as_str()) == replica);
        self.is_unsaved |= self.addresses.len() != before;
    }
}

/// Returns the replica that a container serves at an endpoint.
pub(super) fn replica_of(record: &Record, endpoint: &Endpoint) -> Option<String> {
    let label = |name: &str| record.config.labels.get(&format!("com.docker.compose.{name}"));
    let is_one_off = label("oneoff").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if is_one_off || endpoint.settings.ipv4.is_some() || record.name.ends_with(STANDBY_SUFFIX) {
        return None;
    }
    Some(format!("{}/{}/{}", label("project")?, label("service")?, label("container-number")?))
}

fn ipv4_of(endpoint: &ActiveEndpoint) -> Option<Ipv4Addr> {
    match endpoint.address(false)?.address() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}

impl Entry {
    /// Reserves the addresses of new replicas, and works out the redirects. `running` has the
    /// addresses of each replica's containers.
    fn update_services(&mut self, running: Replicas) {
        self.redirects.clear();
        if self.network.driver != NetworkDriver::Bridge || self.network.is_predefined() {
            return;
        }

        for (replica, addresses) in running {
            let Some(&actual) = addresses.iter().min() else { continue };
            match self.reservations.addresses.get(&replica) {
                Some(reserved) if addresses.contains(reserved) => {}
                Some(reserved) => _ = self.redirects.insert(*reserved, actual),
                None => {
                    self.reservations.cede(actual.into(), None);
                    self.reservations.addresses.insert(replica, actual);
                    self.reservations.is_unsaved = true;
                }
            }
        }
    }
}

impl NetworkService {
    /// Returns the address by which other containers are to know the one at `address`.
    pub(super) fn service_address(&self, network_id: &str, address: IpAddr) -> IpAddr {
        let index = self.lock();
        let entry = index.by_id.get(network_id).into_iter();
        let mut redirects = entry.flat_map(|entry| entry.redirects.iter().chain(&entry.handovers));
        redirects
            .find(|(_, actual)| **actual == address)
            .map_or(address, |(from, _)| (*from).into())
    }

    /// Makes DNS give the predecessor's reserved addresses for its successor, before that has the
    /// service's names.
    ///
    /// The redirect is then the only switch. If DNS gave the successor's own address in between, a
    /// client could get the new release and then the old one, and nginx could keep that address.
    pub(super) fn begin_handover(&self, predecessor: &Record, successor: &Record) {
        for endpoint in predecessor.networks.endpoints.values() {
            let mut others = successor.networks.endpoints.values();
            let other = others.find(|other| other.network_id == endpoint.network_id);
            let address = other.and_then(|other| ipv4_of(other.active.as_ref()?));

            if let Some(address) = address
                && let Some(replica) = replica_of(predecessor, endpoint)
                && let Some(entry) = self.lock().by_id.get_mut(&endpoint.network_id)
                && let Some(&reserved) = entry.reservations.addresses.get(&replica)
            {
                entry.handovers.insert(reserved, address);
            }
        }
    }

    /// Installs the redirects to a successor, which then need no handover.
    pub(super) async fn finish_handover(self: &Arc<Self>, successor: &Record) {
        self.update_services().await;

        for endpoint in successor.networks.endpoints.values() {
            let address = endpoint.active.as_ref().and_then(ipv4_of);
            if let Some(entry) = self.lock().by_id.get_mut(&endpoint.network_id) {
                entry.handovers.retain(|_, actual| Some(*actual) != address);
            }
        }
    }

    /// Forgets the redirects of a container whose namespace is gone.
    pub(super) fn forget_redirects(&self, container_id: &str) {
        lock(&self.installed).remove(container_id);
    }
}

/// A container with addresses.
struct Member {
    id: String,
    network_ids: Vec<String>,
}

impl NetworkService {
    /// Like [`Self::update_services_now`], off the runtime's threads.
    pub(super) async fn update_services(self: &Arc<Self>) {
        let service = Arc::clone(self);
        cleanup(move || service.update_services_now()).await;
    }

    /// Brings the reservations and all containers' redirects in line with the running containers.
    /// A failure is logged, and the next call tries again.
    pub(super) fn update_services_now(&self) {
        let _guard = lock(&self.services_lock);
        let (members, mut running) = self.service_members();

        let mut redirects = HashMap::new();
        let mut unsaved = Vec::new();
        for (id, entry) in &mut self.lock().by_id {
            entry.update_services(running.remove(id).unwrap_or_default());
            redirects.insert(id.clone(), entry.redirects.clone());
            if std::mem::take(&mut entry.reservations.is_unsaved) {
                entry.reservations.version = VERSION;
                let bytes = serde_json::to_vec(&entry.reservations).expect("plain data");
                unsaved.push((key(&entry.network), bytes));
            }
        }

        for member in members {
            let of_networks = member.network_ids.iter().filter_map(|id| redirects.get(id));
            let wanted = of_networks.flatten().map(|(from, to)| (*from, *to)).collect();
            if let Err(error) = self.install_redirects(&member, wanted) {
                tracing::warn!(container = %member.id, error = %error.full_message(), "the container may not reach a replaced service at its old address");
            }
        }

        for (key, bytes) in unsaved {
            if let Err(error) = self.journal.commit(Batch::new().put(key, bytes)) {
                tracing::warn!(error = %isopod_base::chain(&error), "cannot record the services' addresses");
            }
        }
    }

    /// Returns the containers with addresses, and those of each replica by network ID.
    fn service_members(&self) -> (Vec<Member>, HashMap<String, Replicas>) {
        let mut members = Vec::new();
        let mut running: HashMap<String, Replicas> = HashMap::new();
        for container in self.containers.all() {
            container.look(|record| {
                let mut network_ids = Vec::new();
                for endpoint in record.networks.endpoints.values() {
                    let Some(address) = endpoint.active.as_ref().and_then(ipv4_of) else {
                        continue;
                    };
                    network_ids.push(endpoint.network_id.clone());
                    if let Some(replica) = replica_of(record, endpoint) {
                        let replicas = running.entry(endpoint.network_id.clone()).or_default();
                        replicas.entry(replica).or_default().push(address);
                    }
                }
                if !network_ids.is_empty() {
                    members.push(Member { id: record.id.clone(), network_ids });
                }
            });
        }
        (members, running)
    }

    fn install_redirects(&self, member: &Member, wanted: Redirects) -> Result<()> {
        let earlier = lock(&self.installed).get(&member.id).cloned().unwrap_or_default();
        if earlier == wanted {
            return Ok(());
        }

        // The sandbox is forgotten only after the process is on record.
        let sandbox = self.sandbox(&member.id);
        let namespace =
            match (sandbox, self.containers.find(&member.id)?.look(|record| record.state.pid)) {
                (Some(sandbox), _) => sandbox,
                // It is about to start, and then comes here itself.
                (None, 0) => return Ok(()),
                (None, pid) => Arc::new(Namespace::of_process(pid)?),
            };

        let addresses = earlier.keys().chain(wanted.keys()).copied();
        let moved =
            Vec::from_iter(addresses.filter(|address| earlier.get(address) != wanted.get(address)));
        tracing::debug!(container = %member.id, redirects = ?wanted, "redirecting services' addresses");
        namespace.redirect(&wanted, &moved)?;
        lock(&self.installed).insert(member.id.clone(), wanted);
        Ok(())
    }

    /// Replaces the redirects that an earlier engine may have left in running containers.
    pub(super) fn resume_services(&self) {
        // No real set of redirects equals this, so each of these containers gets its rules again.
        let unknown = Redirects::from([(Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED)]);
        for member in self.service_members().0 {
            let index = self.lock();
            let mut entries = member.network_ids.iter().filter_map(|id| index.by_id.get(id));
            if entries.any(|entry| !entry.reservations.addresses.is_empty()) {
                lock(&self.installed).insert(member.id.clone(), unknown.clone());
            }
        }
        self.update_services_now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_address_goes_to_its_replica_or_last() {
        let address = |host| Ipv4Addr::new(10, 0, 0, host);
        let addresses = [("a".to_owned(), address(1)), ("b".to_owned(), address(2))].into();
        let reservations = Reservations { addresses, ..Reservations::default() };
        let mut pool = Addresses::new("10.0.0.0/29".parse().unwrap(), None);

        // The second container of `b` finds its address taken.
        for (replica, host) in
            [(None, 3), (Some("b"), 2), (Some("b"), 4), (Some("c"), 5), (None, 6), (None, 1)]
        {
            assert_eq!(reservations.take_from(&mut pool, replica).unwrap(), address(host));
        }
        assert!(reservations.take_from(&mut pool, Some("a")).is_err());
    }
}
