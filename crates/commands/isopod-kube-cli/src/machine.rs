//! The work that the supervisor of every server and joined agent does for its machine.

use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, Result};
use isopod_command::Parsed;
use isopod_kube_client::{Client, Informer, Key, Patch, Query, Resource};
use isopod_kube_join::Role;
use isopod_kube_operations::{failover, upgrade};
use isopod_kube_replicas::shutdown;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::{component, host, identity};

const ADDRESS_POLL: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A machine of the cluster.
pub(crate) struct Machine<'a> {
    /// A client of the cluster: the administrator on a server, and the node on an agent.
    pub(crate) client: &'a Client,
    pub(crate) flags: &'a Parsed,
    pub(crate) data: &'a Path,
    pub(crate) role: Role,
    /// A server's member of the embedded store.
    pub(crate) store: Option<&'a isopod_store::Store>,
    /// The node's addresses when the supervisor started.
    pub(crate) addresses: Vec<IpAddr>,
}

impl Machine<'_> {
    /// Runs until something fails that the supervisor cannot go on without.
    pub(crate) async fn run(&self) -> Error {
        // Each caller up to `main` copies this future, and unoptimised they would fill its stack.
        Box::pin(self.run_loops()).await
    }

    /// Awaits the supervisor's `end`. If the whole machine shuts down, hands its duties over then.
    pub(crate) async fn leave_after(&self, end: impl Future<Output = Result<()>>) -> Result<()> {
        Box::pin(end).await?;
        if !host::is_shutting_down().await {
            return Ok(());
        }

        let name = component::machine_name(self.flags)?;
        // The controllers move the volumes, so they leave last.
        if crate::children::has_node(self.flags) {
            Box::pin(failover::hand_over_volumes(self.client, &name)).await;
        }
        if self.store.is_some_and(|store| store.members().len() > 1) {
            Box::pin(failover::release_leases(self.client, &name)).await;
        }
        Ok(())
    }

    async fn run_loops(&self) -> Error {
        let kubeconfig = self.data.join("server").join(crate::credentials::OWN_KUBECONFIG);
        tokio::select! {
            error = follow_address(self.flags, &self.addresses) => error,
            Err(error) = self.follow_upgrades() => error,
            never = crate::image_holds::maintain(self), if self.has_engine() => match never {},
            never = crate::image_imports::maintain(self.flags, self.data), if crate::children::has_node(self.flags) => match never {},
            never = self.run_moves(), if self.role == Role::Server && self.has_engine() => match never {},
            Err(error) = self.run_releases(&kubeconfig), if self.role == Role::Server => error,
            Err(error) = self.run_migrations(), if self.role == Role::Server => error,
            Err(error) = self.run_upkeep(), if self.role == Role::Server => error,
            never = isopod_app_cluster::timeline::attend(self.client, crate::agent::engine_data_root()), if self.role == Role::Server => match never {},
            Err(error) = self.detect_losses() => error,
            Err(error) = crate::floating_address::maintain(self.client, self.flags), if self.role == Role::Server => error,
            never = isopod_app_cluster::visitors::run_dns_failover(self.client, || self.is_leader() && host::is_production()), if self.role == Role::Server => match never {},
            Err(error) = self.describe_node(), if crate::children::has_node(self.flags) => error,
        }
    }

    /// Returns whether it runs pods on isopod's own engine.
    fn has_engine(&self) -> bool {
        crate::children::has_node(self.flags) && !self.flags.given("container-runtime-endpoint")
    }

    /// Returns whether it leads the store. On an external datastore, every server acts as if it did.
    fn is_leader(&self) -> bool {
        self.store.map(isopod_store::Store::status).is_none_or(|it| it.leader == it.member_id)
    }

    async fn run_releases(&self, kubeconfig: &Path) -> Result<()> {
        let name = &component::machine_name(self.flags)?;
        let server = isopod_app_cluster::Server { name, data_dir: self.data, kubeconfig };
        match isopod_app_cluster::run_releases(self.client, server).await {}
    }

    async fn run_migrations(&self) -> Result<()> {
        let name = component::machine_name(self.flags)?;
        match isopod_app_cluster::run_migrations(self.client, &name, self.data).await {}
    }

    async fn run_upkeep(&self) -> Result<()> {
        let name = component::machine_name(self.flags)?;
        match isopod_app_cluster::run_upkeep(self.client, &name).await {}
    }

    /// Returns at once on a machine that is no member of the embedded store.
    async fn detect_losses(&self) -> Result<()> {
        let Some(store) = self.store else { return Ok(()) };
        // A server without a valid node name runs no controllers.
        let Ok(identity) = crate::children::control_identity(self.flags, self.data) else {
            return Ok(());
        };
        let leases = [
            (failover::CONTROLLERS_LEASE, "disable-controller-manager"),
            (failover::SCHEDULER_LEASE, "disable-scheduler"),
        ];
        let leases = leases.into_iter().filter(|(_, flag)| !self.flags.on(flag));
        let options = failover::DetectorOptions {
            name: component::machine_name(self.flags)?,
            store,
            identity,
            leases: leases.map(|(lease, _)| lease).collect(),
        };
        match Box::pin(failover::detect_losses(self.client, &options)).await {}
    }

    async fn run_moves(&self) -> std::convert::Infallible {
        // `describe_node` reports an invalid name.
        let Ok(node) = component::node_name(self.flags) else {
            return std::future::pending().await;
        };
        isopod_app_cluster::run_moves(self.client, &node, self.flags.given("acme-server")).await
    }

    async fn follow_upgrades(&self) -> Result<()> {
        let flags = self.flags;
        let options = upgrade::MachineOptions {
            name: component::machine_name(flags)?,
            directory: self.data.join("upgrade"),
            has_engine: self.has_engine(),
            store: self.store.cloned(),
        };
        upgrade::follow(self.client.clone(), options).await;
        Ok(())
    }

    /// Keeps the machine's version and role on its Node, and removes the mark of its last shutdown.
    async fn describe_node(&self) -> Result<()> {
        let key = Key::new("", &component::node_name(self.flags)?);
        let mut metadata = json!({"labels": {}, "annotations": {
            "isopod.io/version": isopod_base::version::current(), "isopod.io/role": self.role,
            shutdown::ANNOTATION: null}});
        if self.role == Role::Server {
            metadata["labels"]["node-role.kubernetes.io/control-plane"] = "true".into();
        }
        let nodes = Informer::start(self.client, &Resource::NODES, Query::named(&key));
        let changed = Arc::new(Notify::new());
        let notifier = Arc::clone(&changed);
        nodes.on_change(move |_| notifier.notify_one());
        loop {
            let is_stale = nodes.get(&key).is_some_and(|node| {
                ["labels", "annotations"].iter().any(|part| {
                    let mut wanted = metadata[part].as_object().into_iter().flatten();
                    wanted.any(|(name, value)| node["metadata"][part][name] != *value)
                })
            });
            if !is_stale {
                changed.notified().await;
                continue;
            }
            let (path, patch) = (Resource::NODES.path(&key), json!({"metadata": metadata}));
            if let Err(error) = self.client.patch(&path, Patch::Merge, &patch).await {
                tracing::debug!(%error, "cannot annotate the node");
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Restarts the supervisor once the machine has a better address than those that it started with.
pub(crate) async fn follow_address(flags: &Parsed, addresses: &[IpAddr]) -> Error {
    loop {
        sleep(ADDRESS_POLL).await;
        if let Some(error) = restart_if_moved(flags, addresses) {
            return error;
        }
    }
}

/// Awaits a step of the start that needs other machines, and follows the address meanwhile.
pub(crate) async fn following_address<T>(
    flags: &Parsed,
    addresses: &[IpAddr],
    step: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        // The network may have come up a moment ago, and the old address have been refused.
        outcome = step => outcome.map_err(|error| restart_if_moved(flags, addresses).unwrap_or(error)),
        error = follow_address(flags, addresses) => Err(error),
    }
}

/// Returns only if the addresses are still the best, or with the failure of the restart.
fn restart_if_moved(flags: &Parsed, addresses: &[IpAddr]) -> Option<Error> {
    let is_held = addresses.iter().copied().all(host::has_address);
    // An address that is still unconfirmed gives way to a better one.
    let is_final = || {
        flags.given("flannel-iface")
            || identity::confirmed_address(flags).ok().flatten() == addresses.first().copied()
    };
    if flags.given("node-ip") || is_held && is_final() {
        return None;
    }

    // An interface that is missing may come later.
    let present = component::node_ips(flags).ok()?;
    let first = *present.first()?;
    if present == addresses || !host::has_address(first) {
        return None;
    }
    tracing::info!("the machine's address is now {first}; restarting");
    Some(restart())
}

/// Replaces this process with a new run of the same command, and returns only if that fails. The
/// store survives that as it does a crash, and the new run adopts or replaces the children.
pub(crate) fn restart() -> Error {
    let mut words = std::env::args_os();
    let mut command = Command::new("/proc/self/exe");
    Error::new(command.arg0(words.next().unwrap_or_default()).args(words).exec())
        .context("cannot restart")
}
