//! The sandboxes of an engine: creation, teardown and recovery.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_engine::{Engine, Error, ErrorKind, IdMappings, Result};
use isopod_journal::Batch;
use isopod_network::{Namespace, Subnet};

use crate::network::{Network, NetworkConfig};
use crate::resolver::Resolvers;
use crate::subnets::Subnets;
use crate::{
    Sandbox, SandboxConfig, SwarmOptions, cni, failed, groups, namespaces, user_namespace,
};

const PREFIX: &str = "sandbox/";
const NETWORK_KEY: &str = "pod-network";
const FORMATS: &[(&str, u32)] = &[("sandbox", 1)];

/// The sandboxes of an engine. The caller runs one operation at a time on each sandbox.
#[derive(Debug)]
pub struct Pods {
    engine: Arc<Engine>,
    state: Mutex<State>,
    resolvers: Resolvers,
    pub(crate) subnets: Arc<Subnets>,
    /// Held while a sandbox of a pod group starts or stops, so that each finds the others complete.
    grouping: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    sandboxes: BTreeMap<String, Arc<Sandbox>>,
    /// Sandboxes that are being created. They hold their names and addresses, but are not listed.
    pending: BTreeMap<String, Arc<Sandbox>>,
    config: NetworkConfig,
    network: Option<Arc<Network>>,
    /// The starting point of the search for a free address.
    cursor: u128,
}

impl State {
    fn all(&self) -> Vec<Arc<Sandbox>> {
        self.sandboxes.values().chain(self.pending.values()).cloned().collect()
    }

    fn network(&mut self, engine: &Engine) -> Result<Arc<Network>> {
        if let Some(network) = &self.network {
            return Ok(Arc::clone(network));
        }
        if self.config.node.is_empty() {
            return Err(Error::new(ErrorKind::Conflict, "the node has no pod CIDR yet"));
        }
        Ok(Arc::clone(self.network.insert(Network::open(engine, &self.config, &self.all())?)))
    }
}

impl Pods {
    /// Loads the records. A sandbox that a crash or a reboot left incomplete is not ready.
    pub fn open(engine: Arc<Engine>) -> Result<Self> {
        let journal = Arc::clone(engine.journal());
        journal.declare_formats(FORMATS)?;
        let pods = Self {
            subnets: Subnets::new(&engine),
            engine,
            state: Mutex::default(),
            resolvers: Resolvers::default(),
            grouping: Mutex::default(),
        };
        let mut state = pods.lock();
        if let Some(bytes) = journal.get(NETWORK_KEY) {
            state.config =
                serde_json::from_slice(&bytes).map_err(failed("read the pod network's record"))?;
        }
        for (key, bytes) in journal.scan(PREFIX) {
            let mut sandbox: Sandbox =
                serde_json::from_slice(&bytes).map_err(failed(format!("read the record {key}")))?;
            let directory = pods.directory(&sandbox.id);
            sandbox.ready = !sandbox.stopped && namespaces::is_intact(&directory, &sandbox);
            sandbox.init = namespaces::running_init(&directory);
            tracing::debug!(sandbox = sandbox.id, is_ready = sandbox.ready, "recovered a sandbox");
            if sandbox.ready {
                pods.subnets.add(&sandbox, &directory);
                let started =
                    pods.resolvers.start(&pods.engine, &pods.subnets, &sandbox, &directory);
                if let Err(error) = started {
                    tracing::error!(sandbox = sandbox.id, error = %error.full_message(), "no DNS");
                }
            } else {
                // Another sandbox may have these ports by the time this one is stopped.
                sandbox.published.clear();
            }
            state.sandboxes.insert(sandbox.id.clone(), Arc::new(sandbox));
        }
        if state.sandboxes.values().any(is_on_bridge)
            && let Err(error) = state.network(&pods.engine)
        {
            tracing::error!(error = %error.full_message(), "failed to restore the pod network");
        }
        drop(state);
        Ok(pods)
    }

    /// Sets up the network of new pods, and creates the bridge unless a CNI plugin replaces it.
    pub fn configure_network(&self, mut config: NetworkConfig) -> Result<()> {
        if let Some(small) = config.node.iter().find(|cidr| cidr.last() - cidr.first() < 3) {
            let message = format!("the pod CIDR {small} has no room for a pod");
            return Err(Error::new(ErrorKind::InvalidParameter, message));
        }
        config.node = config.node.iter().map(Subnet::network).collect();
        let mut state = self.lock();
        if state.config != config {
            tracing::debug!(cidrs = ?config.node, "the pod network's configuration has changed");
            let bytes = serde_json::to_vec(&config).expect("plain data");
            self.engine.journal().commit(Batch::new().put(NETWORK_KEY, bytes))?;
            if state.config.node != config.node {
                // Their addresses lead nowhere now, so the agent has to create them again.
                for one in state.sandboxes.values_mut() {
                    Arc::make_mut(one).ready &= one.cni.is_some() || one.addresses.is_empty();
                }
            }
            (state.config, state.network) = (config, None);
        }
        let has_plugin = state.config.requires_cni || cni::configured(false)?.is_some();
        if !has_plugin || state.sandboxes.values().any(is_on_bridge) {
            state.network(&self.engine)?;
        }
        Ok(())
    }

    /// Fails unless a pod can be given a network.
    pub fn check_network(&self) -> Result<()> {
        if self.cni()?.is_none() && self.lock().config.node.is_empty() {
            let message = "the node has neither a pod CIDR nor a CNI configuration";
            return Err(Error::new(ErrorKind::Conflict, message));
        }
        Ok(())
    }

    /// Returns the pod network, and the pod CIDRs of the whole cluster.
    pub(crate) fn network_and_ranges(&self) -> Result<(Arc<Network>, Vec<Subnet>)> {
        let mut state = self.lock();
        let mut ranges = state.config.cluster.clone();
        // The node's own range is on the link.
        ranges.retain(|range| !state.config.node.contains(range));
        Ok((state.network(&self.engine)?, ranges))
    }

    fn cni(&self) -> Result<Option<cni::Attachment>> {
        let is_required = self.lock().config.requires_cni;
        cni::configured(is_required)
    }

    /// Creates a sandbox that has a user namespace if there are mappings, and returns its id.
    pub fn run(
        &self,
        config: SandboxConfig,
        mut swarm: SwarmOptions,
        id_mappings: Option<IdMappings>,
    ) -> Result<String> {
        if let Some(mappings) = &id_mappings {
            user_namespace::check(mappings, &config)?;
        }
        for name in config.sysctls.keys() {
            namespaces::sysctl_path(name, &config)?;
        }
        if let Some(claim) = swarm.claim.as_ref().filter(|_| swarm.loan.is_none()) {
            if self.cni()?.is_some() {
                let message = "an overlay network with a subnet cannot be used with a CNI plugin";
                return Err(Error::new(ErrorKind::Conflict, message));
            }
            swarm.addresses = self.subnets.await_leases(claim)?;
        }
        let _alone = groups::group_of(&config).map(|_| lock(&self.grouping));
        let (mut sandbox, member) = self.reserve(config)?;
        sandbox.swarm = swarm;
        sandbox.id_mappings = id_mappings;

        let pod = format!("{}/{}", sandbox.config.namespace, sandbox.config.name);
        let _span = tracing::info_span!("sandbox", pod, sandbox = sandbox.id).entered();
        let outcome = self.set_up(&mut sandbox, member.as_deref());
        match &outcome {
            Ok(()) => tracing::debug!(addresses = ?sandbox.addresses, "the sandbox is ready"),
            Err(error) => tracing::warn!(error = error.full_message(), "cannot set up the sandbox"),
        }

        // The record of a failed teardown stays, so that the client can stop and remove it.
        let undone = outcome.is_err()
            && self
                .tear_down(&sandbox)
                .and_then(|()| self.delete_record(&sandbox.id))
                .inspect_err(|error| {
                    tracing::warn!(error = error.full_message(), "cannot undo the sandbox");
                })
                .is_ok();
        let id = sandbox.id.clone();
        let mut state = self.lock();
        state.pending.remove(&id);
        if !undone {
            state.sandboxes.insert(id.clone(), Arc::new(sandbox));
        }
        outcome.map(|()| id)
    }

    /// Takes the sandbox's name, addresses and host ports, in memory. Also returns the ID of the
    /// sandbox whose network it joins.
    fn reserve(&self, config: SandboxConfig) -> Result<(Sandbox, Option<String>)> {
        // The node tries again, so the pod starts once the server has taken over.
        if config.host_network && isopod_network::is_rehearsal()? {
            let message = "this server is a rehearsal, so no pod gets the host's network";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        let mut sandbox = Sandbox {
            id: isopod_base::id::full(),
            created_at_ns: i64::try_from(Timestamp::now().nanos()).unwrap_or(i64::MAX),
            cni: if config.host_network { None } else { self.cni()? },
            config,
            ..Sandbox::default()
        };
        let name = |Sandbox { config, .. }: &Sandbox| {
            format!("{}_{}_{}_{}", config.name, config.namespace, config.uid, config.attempt)
        };
        let mut state = self.lock();
        let all = state.all();
        let own = name(&sandbox);
        if let Some(other) = all.iter().find(|other| name(other) == own) {
            let message = format!("sandbox name {own:?} is reserved for {:?}", other.id);
            return Err(Error::new(ErrorKind::Conflict, message));
        }
        let member = groups::join(&mut sandbox, &all)?;
        if !sandbox.config.host_network && sandbox.cni.is_none() {
            let network = state.network(&self.engine)?;
            if member.is_none() {
                sandbox.addresses = network.allocate(&all, &mut state.cursor)?;
            }
            sandbox.published = network.take_ports(&sandbox)?;
        }
        state.pending.insert(sandbox.id.clone(), Arc::new(sandbox.clone()));
        Ok((sandbox, member))
    }

    fn set_up(&self, sandbox: &mut Sandbox, member: Option<&str>) -> Result<()> {
        self.commit(sandbox)?;
        let directory = self.directory(&sandbox.id);
        let program = self.engine.sealed_program();
        let joined = member.map(|id| self.network_namespace(id)).transpose()?;
        let namespace = namespaces::create(&directory, sandbox, &program, joined.as_ref())?;
        if let Some(namespace) = namespace.as_ref().filter(|_| sandbox.is_kept_from_metadata()) {
            namespace.close_metadata()?;
        }
        if let Some(mut attachment) = sandbox.cni.clone().filter(|_| joined.is_none()) {
            sandbox.addresses = attachment.add(sandbox, &directory.join("net"))?;
            sandbox.cni = Some(attachment);
            self.commit(sandbox)?;
        } else if let Some(namespace) = namespace.filter(|_| sandbox.cni.is_none()) {
            let network = self.lock().network(&self.engine)?;
            network.attach(sandbox, &namespace)?;
            self.subnets.add(sandbox, &directory);
            if sandbox.swarm.loan.is_none() {
                self.subnets.install(&sandbox.id, &namespace, &sandbox.swarm.addresses)?;
            }
        }
        self.resolvers.start(&self.engine, &self.subnets, sandbox, &directory)?;
        namespaces::mark_ready(&directory)?;
        sandbox.init = namespaces::running_init(&directory);
        sandbox.ready = true;
        Ok(())
    }

    fn network_namespace(&self, id: &str) -> Result<Namespace> {
        let namespace = Namespace::mounted_at(&self.directory(id).join("net"))?;
        let message = || format!("the sandbox {id} has lost its network namespace");
        namespace.ok_or_else(|| Error::new(ErrorKind::Conflict, message()))
    }

    /// Releases a sandbox's network and namespaces. Its containers must have stopped.
    pub fn stop(&self, id: &str) -> Result<()> {
        let mut sandbox = Sandbox::clone(&*self.find(id)?);
        if sandbox.stopped {
            return Ok(());
        }
        let _alone = groups::group_of(&sandbox.config).map(|_| lock(&self.grouping));
        tracing::debug!(sandbox = sandbox.id, "stopping a sandbox");
        sandbox.ready = false;
        self.lock().sandboxes.insert(sandbox.id.clone(), Arc::new(sandbox.clone()));
        self.tear_down(&sandbox)?;
        sandbox.stopped = true;
        sandbox.addresses.clear();
        sandbox.published.clear();
        self.commit(&sandbox)?;
        self.lock().sandboxes.insert(sandbox.id.clone(), Arc::new(sandbox));
        Ok(())
    }

    /// Stops and forgets a sandbox. Its containers must have been removed.
    pub fn remove(&self, id: &str) -> Result<()> {
        let id = self.find(id)?.id.clone();
        self.stop(&id)?;
        tracing::debug!(sandbox = id, "removing a sandbox");
        self.delete_record(&id)?;
        self.lock().sandboxes.remove(&id);
        Ok(())
    }

    fn tear_down(&self, sandbox: &Sandbox) -> Result<()> {
        let directory = self.directory(&sandbox.id);
        let network = self.lock().network.clone();
        self.resolvers.stop(sandbox);
        self.subnets.remove(&sandbox.id);
        let is_shared = groups::group_of(&sandbox.config).is_some()
            && groups::is_network_shared(sandbox, &self.lock().all());
        match &sandbox.cni {
            Some(_) if is_shared => {}
            Some(attachment) => {
                let pin = directory.join("net");
                let netns = Namespace::mounted_at(&pin)?.map(|_| pin).unwrap_or_default();
                attachment.delete(sandbox.network_owner(), &netns)?;
            }
            None => {
                if let Some(network) = network.filter(|_| !sandbox.config.host_network) {
                    network.release_ports(sandbox)?;
                    if !is_shared {
                        network.detach(sandbox)?;
                    }
                }
            }
        }
        namespaces::remove(&directory)
    }

    /// Finds a sandbox by its id or a unique prefix of it.
    pub fn find(&self, id: &str) -> Result<Arc<Sandbox>> {
        let state = self.lock();
        let mut matches =
            state.sandboxes.range(id.to_owned()..).take_while(|(key, _)| key.starts_with(id));
        match (matches.next(), matches.next()) {
            (Some((_, sandbox)), None) if !id.is_empty() => Ok(observed(sandbox)),
            _ => Err(Error::new(ErrorKind::NotFound, format!("sandbox {id:?} not found"))),
        }
    }

    /// Lists the sandboxes.
    pub fn list(&self) -> Vec<Arc<Sandbox>> {
        self.lock().sandboxes.values().map(observed).collect()
    }

    /// The directory that holds `net`, `uts`, `ipc`, `pid`, `user`, `shm`, `hostname`, `hosts`
    /// and `resolv.conf` of a ready sandbox.
    pub fn directory(&self, id: &str) -> PathBuf {
        self.engine.config().exec_root.join("pods").join(id)
    }

    fn commit(&self, sandbox: &Sandbox) -> Result<()> {
        let bytes = serde_json::to_vec(sandbox).expect("plain data");
        Ok(self
            .engine
            .journal()
            .commit(Batch::new().put(format!("{PREFIX}{}", sandbox.id), bytes))?)
    }

    fn delete_record(&self, id: &str) -> Result<()> {
        Ok(self.engine.journal().commit(Batch::new().delete(format!("{PREFIX}{id}")))?)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

fn is_on_bridge(sandbox: &Arc<Sandbox>) -> bool {
    sandbox.ready && sandbox.cni.is_none() && !sandbox.addresses.is_empty()
}

/// A sandbox whose init has died is not ready: no process can join its PID namespace.
fn observed(sandbox: &Arc<Sandbox>) -> Arc<Sandbox> {
    let has_died = |(pid, ticks)| isopod_supervisor::start_ticks(pid) != Some(ticks);
    if sandbox.ready && sandbox.init.is_some_and(has_died) {
        return Arc::new(Sandbox { ready: false, ..Sandbox::clone(sandbox) });
    }
    Arc::clone(sandbox)
}
