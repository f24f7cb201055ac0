//! Creating containers.
//!
//! Order of writes: directory, snapshot, record. A crash before the record leaves a directory and
//! a snapshot that no record names, which the next start of the engine removes.

use super::{Container, Record, merge};
use crate::engine::{blocking, make_directory};
use crate::error::{Error, Result};
use crate::{
    CgroupNamespace, ContainerConfig, ContainerState, CreateContainer, CreatedContainer, Engine,
    IpcMode, MountKind, NetworkMode, PidMode, RestartPolicy, names, signal, spec,
};
use isopod_base::times::Timestamp;
use isopod_images::{Disk, Image};
use isopod_journal::Batch;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Engine {
    /// Makes a container; nothing of it runs yet.
    pub async fn create_container(
        self: &Arc<Self>,
        request: CreateContainer,
    ) -> Result<CreatedContainer> {
        self.create_container_with_memo(request, String::new()).await
    }

    /// Like [`Self::create_container`], and stores a text for [`Self::container_memo`].
    #[doc(hidden)]
    pub async fn create_container_with_memo(
        self: &Arc<Self>,
        request: CreateContainer,
        memo: String,
    ) -> Result<CreatedContainer> {
        self.create(request, None, None, memo).await
    }

    /// Returns the text that was stored when a container was created.
    #[doc(hidden)]
    pub fn container_memo(&self, name: &str) -> Result<String> {
        Ok(self.containers.find(name)?.look(|record| record.memo.clone()))
    }

    /// Creates a container, in a pod or outside of any.
    pub(crate) async fn create(
        self: &Arc<Self>,
        mut request: CreateContainer,
        pod: Option<Arc<crate::PodMember>>,
        task: Option<crate::TaskContainer>,
        memo: String,
    ) -> Result<CreatedContainer> {
        let mut warnings = self.check(&mut request)?;
        let image = self.find_image(&request.config.image, request.platform.as_deref()).await?;
        merge::merge(&mut request.config, &image.config.config);
        if let NetworkMode::Container(other) = &request.host.network_mode
            && request.name.as_ref() == Some(other)
        {
            return Err(Error::invalid("cannot join own network namespace"));
        }
        for link in &mut request.host.links {
            *link = self.resolve_link(link, &request.host.network_mode)?;
        }
        let overlay = crate::Overlay::take_from(&mut request.networks, &request.host.network_mode)?;
        let mut networks = self.plan_endpoints(
            &request.host.network_mode,
            std::mem::take(&mut request.networks),
            &request.host.links,
        )?;
        networks.endpoints.retain(|name, _| overlay.networks.iter().all(|it| it.name != *name));
        self.pin_joined(&mut request.host);
        let shallow_read_only = request.shallow_read_only;
        let chosen = task.as_ref().map(|task| task.id.clone());
        let chosen = chosen.filter(|id| self.containers.find(id).is_err());
        let id = chosen.unwrap_or_else(isopod_base::id::full);
        let name = self.take_name(request.name.take(), &id)?;
        let record = Record {
            id: id.clone(),
            name: name.clone(),
            created: Some(Timestamp::now()),
            image_id: image.id.to_string(),
            config: request.config,
            host: request.host,
            mounts: Vec::new(),
            inherited_volumes: Vec::new(),
            networks,
            state: ContainerState::default(),
            pod,
            overlay: task.map_or(overlay, |task| task.overlay),
            memo,
        };
        match self.build(record, &image, shallow_read_only, &mut warnings).await {
            Ok(container) => {
                self.containers.insert(Arc::clone(&container));
                self.container_event(&container, "create", &[]);
                Ok(CreatedContainer { id, warnings })
            }
            Err(error) => {
                self.containers.release_name(&name);
                self.unbuild(&id).await;
                Err(error)
            }
        }
    }

    /// Names by their ids the containers whose namespaces are joined, since they may be renamed.
    fn pin_joined(&self, host: &mut crate::HostConfig) {
        let pin = |name: &mut String| {
            // A pod's container is replaced under its name.
            if let Ok(other) = self.containers.find(name)
                && other.look(|record| record.pod.as_ref().is_none_or(|pod| pod.is_task))
            {
                name.clone_from(&other.id);
            }
        };
        if let NetworkMode::Container(name) = &mut host.network_mode {
            pin(name);
        }
        if let IpcMode::Container(name) = &mut host.ipc_mode {
            pin(name);
        }
        if let PidMode::Container(name) = &mut host.pid_mode {
            pin(name);
        }
    }

    /// Makes everything that a container stands on.
    async fn build(
        self: &Arc<Self>,
        mut record: Record,
        image: &Arc<Image>,
        shallow_read_only: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Arc<Container>> {
        if record.command_line().is_empty() {
            return Err(Error::invalid("no command specified"));
        }
        let id = record.id.clone();
        let size = root_size(&record.host.storage_opt)?;
        make_directory(&self.data_dir(&id), 0o710)?;
        crate::failpoint::reach("create.directory");
        record.mounts = self.resolve_mounts(&record).await?;
        record.inherited_volumes = self.inherited_volumes(&record);
        for mount in record.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind) {
            mount.read_only_non_recursive |= shallow_read_only;
        }
        let prepared = {
            let store = Arc::clone(&self.store);
            let image = Arc::clone(image);
            let id = id.clone();
            blocking(move || {
                store.prepare_sized(&id, &image, size).map_err(|source| {
                    Error::internal(format_args!("prepare the root file system of {id}"))
                        .because(source)
                })
            })
        };
        let mounts = match prepared.await {
            Ok(mounts) => mounts,
            Err(error) => {
                self.discard_new_volumes(&record).await;
                return Err(error);
            }
        };
        crate::failpoint::reach("create.snapshot");
        let outcome = async {
            self.fill_volumes(&record, mounts).await?;
            // Whatever cannot be started is refused now, as far as that can be known.
            crate::networks::wanted_ports(&record)?;
            warnings.extend(spec::check(self, &record)?);
            let batch = Batch::new().put(record.key(), record.to_bytes());
            self.commit(self.volumes.record(&anonymous_volumes(&record), batch)).await
        }
        .await;
        if let Err(error) = outcome {
            self.discard_new_volumes(&record).await;
            return Err(error);
        }
        crate::failpoint::reach("create.recorded");
        Ok(Container::new(record))
    }

    async fn discard_new_volumes(&self, record: &Record) {
        if let Err(error) = self.discard_volumes(anonymous_volumes(record), Batch::new()).await {
            tracing::warn!(container = %record.id, error = %error.full_message(), "failed to remove the volumes of a container that was not created");
        }
    }

    /// Removes what a creation that failed has made.
    async fn unbuild(&self, id: &str) {
        let store = Arc::clone(&self.store);
        let directory = self.data_dir(id);
        let id = id.to_owned();
        let _ = blocking(move || {
            if matches!(store.snapshots().stat(&id), Ok(Some(_)))
                && let Err(error) = store.snapshots().remove(&id) {
                    tracing::warn!(container = %id, error = %isopod_base::chain(&error), "failed to remove the snapshot of a container that was not created");
                }
            let _ = std::fs::remove_dir_all(&directory);
            Ok(())
        })
        .await;
    }

    fn take_name(&self, name: Option<String>, id: &str) -> Result<String> {
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            let plain = name.strip_prefix('/').unwrap_or(&name).to_owned();
            check_name(&plain)?;
            self.containers.reserve_name(&plain, id)?;
            return Ok(plain);
        }
        loop {
            let name = names::choose(|name| self.containers.has_name(name));
            if self.containers.reserve_name(&name, id).is_ok() {
                return Ok(name);
            }
        }
    }

    /// Checks what can be told from the request alone, and fills in defaults.
    fn check(&self, request: &mut CreateContainer) -> Result<Vec<String>> {
        let config = &mut request.config;
        let host = &mut request.host;
        if config.image.is_empty() {
            return Err(Error::invalid("no image given"));
        }
        if let PidMode::Container(name) = &host.pid_mode {
            self.containers.find(name).map_err(Error::invalid)?;
        }
        if host.network_mode == NetworkMode::Default {
            host.network_mode = self.config.default_network.clone();
        }
        if config.network_disabled {
            host.network_mode = NetworkMode::None;
        }
        if let NetworkMode::Named(name) = &mut host.network_mode
            && let Ok(network) = self.networks.find(name)
        {
            // An id or a part of it becomes the name, by which it is shown.
            *name = network.name;
        }
        if host.auto_remove && host.restart_policy != RestartPolicy::No {
            return Err(Error::invalid("can't create 'AutoRemove' container with restart policy"));
        }
        if !config.stop_signal.is_empty() {
            signal::parse(&config.stop_signal)?;
        }
        if !config.working_dir.is_empty() && !config.working_dir.starts_with('/') {
            return Err(Error::invalid(format_args!(
                "the working directory '{}' is invalid, it needs to be an absolute path",
                config.working_dir
            )));
        }
        for entry in &config.env {
            if entry.is_empty() || entry.starts_with('=') {
                return Err(Error::invalid(format_args!("invalid environment variable: {entry}")));
            }
        }
        check_health(config.healthcheck.as_ref())?;
        if !host.runtime.is_empty()
            && !["isopod", "runc", "io.containerd.runc.v2"].contains(&host.runtime.as_str())
        {
            return Err(Error::invalid(format_args!(
                "unknown or invalid runtime name: {}",
                host.runtime
            )));
        }
        if let Some(request) = host.resources.device_requests.first() {
            let sets: Vec<String> =
                request.capabilities.iter().map(|set| format!("[{}]", set.join(" "))).collect();
            return Err(Error::invalid(format_args!(
                "could not select device driver {:?} with capabilities: [{}]",
                request.driver,
                sets.join(" ")
            )));
        }
        if config.hostname.len() > HOSTNAME_BYTES {
            return Err(Error::invalid(format_args!(
                "hostname {:?} is too long (maximum {HOSTNAME_BYTES} bytes)",
                config.hostname
            )));
        }
        super::host_names::check(config, host)?;
        check_shared_network(config, host)?;
        self.fill_namespaces(host);
        if host.log.driver.is_empty() {
            host.log.driver.clone_from(&self.config.log_driver);
        }
        if host.log.driver == self.config.log_driver {
            for (key, value) in &self.config.log_options {
                host.log.options.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        super::log_options::Settings::read(&host.log)?;
        if root_size(&host.storage_opt)?.is_some() && self.config.rootless {
            return Err(Error::invalid("--storage-opt size is not supported in rootless mode"));
        }
        check_hosts(host)?;
        if host.shm_size_bytes == 0 {
            host.shm_size_bytes = self.config.shm_size_bytes;
        }
        spec::fill_hidden_paths(self, host)?;
        let mut warnings = spec::discard_unsupported(&mut host.resources, &self.host)?;
        let limits = &mut host.resources;
        if limits.memory_bytes > 0 && limits.memory_swap_bytes == 0 && self.host.swap_limit {
            limits.memory_swap_bytes = limits.memory_bytes.saturating_mul(2);
        }
        warnings.extend(spec::check_resources(&host.resources)?);
        let publishes = !host.port_bindings.is_empty() || host.publish_all_ports;
        if publishes && !matches!(host.network_mode, NetworkMode::Named(_)) {
            warnings.push(format!(
                "Published ports are discarded when using {} network mode",
                host.network_mode
            ));
        }
        if matches!(host.network_mode, NetworkMode::Named(_)) {
            warnings.extend(self.networks.fabric.advice().map(str::to_owned));
        }
        Ok(warnings)
    }

    /// Writes into the configuration which namespaces the engine chooses, so that its user sees it.
    fn fill_namespaces(&self, host: &mut crate::HostConfig) {
        if host.cgroupns_mode == CgroupNamespace::Default {
            let unified = self.host.cgroup_version == 2;
            host.cgroupns_mode = match &self.config.cgroup_namespace {
                CgroupNamespace::Default if unified => CgroupNamespace::Private,
                CgroupNamespace::Default => CgroupNamespace::Host,
                _ if host.privileged && !unified => CgroupNamespace::Host,
                given => given.clone(),
            };
        }
        if host.ipc_mode == IpcMode::Default {
            host.ipc_mode = self.config.ipc_mode.clone();
        }
    }
}

/// The size limit of a container's root file system in bytes, from `--storage-opt`.
fn root_size(options: &BTreeMap<String, String>) -> Result<Option<u64>> {
    let mut size = None;
    for (name, value) in options {
        let invalid =
            |why: &str| Error::invalid(format_args!("--storage-opt {name}={value}: {why}"));
        if !name.eq_ignore_ascii_case("size") {
            return Err(invalid("unknown option, expected size"));
        }
        // Zero is docker's word for no bound.
        if value != "0" {
            size = Some(Disk::parse_size(value).map_err(|why| invalid(&why))?);
        }
    }
    Ok(size)
}

/// Longest name of a host that the kernel takes.
const HOSTNAME_BYTES: usize = 64;

/// Refuses network settings for a container that shares another's network, since they belong to the
/// owner.
fn check_shared_network(config: &ContainerConfig, host: &crate::HostConfig) -> Result<()> {
    let publishes = !host.port_bindings.is_empty() || host.publish_all_ports;
    let conflicts: &[(bool, &str)] = match &host.network_mode {
        NetworkMode::Container(_) => &[
            (!config.hostname.is_empty(), "hostname and the network mode"),
            (
                !host.links.is_empty(),
                "container type network can't be used with links. This would result in undefined behavior",
            ),
            (!host.dns.is_empty(), "dns and the network mode"),
            (!host.extra_hosts.is_empty(), "custom host-to-IP mapping and the network mode"),
            (publishes, "port publishing and the container type network mode"),
            (!config.exposed_ports.is_empty(), "port exposing and the container type network mode"),
        ],
        NetworkMode::Host => &[(
            !host.links.is_empty(),
            "host type networking can't be used with links. This would result in undefined behavior",
        )],
        _ => &[],
    };
    match conflicts.iter().find(|(asked, _)| *asked) {
        Some((_, what)) => Err(Error::invalid(format_args!("conflicting options: {what}"))),
        None => Ok(()),
    }
}

/// Checks the addresses of hosts and name servers.
fn check_hosts(host: &crate::HostConfig) -> Result<()> {
    let is_address = |text: &str| text.parse::<std::net::IpAddr>().is_ok();
    for entry in &host.extra_hosts {
        let Some((_, address)) = entry.split_once(['=', ':']).filter(|(name, _)| !name.is_empty())
        else {
            return Err(Error::invalid(format_args!("bad format for add-host: {entry:?}")));
        };
        let plain = address.trim_start_matches('[').trim_end_matches(']');
        if address != "host-gateway" && !is_address(plain) {
            return Err(Error::invalid(format_args!(
                "invalid IP address in add-host: {address:?}"
            )));
        }
    }
    match host.dns.iter().find(|server| !is_address(server)) {
        Some(server) => Err(Error::invalid(format_args!("invalid IP address for DNS: {server:?}"))),
        None => Ok(()),
    }
}

fn anonymous_volumes(record: &Record) -> Vec<String> {
    let own =
        record.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && mount.anonymous);
    own.map(|mount| mount.name.clone()).collect()
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    let mut characters = name.chars();
    let valid = characters.next().is_some_and(|c| c.is_ascii_alphanumeric())
        && name.len() >= 2
        && name.len() <= 255
        && characters.all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    if valid {
        Ok(())
    } else {
        Err(Error::invalid(format_args!(
            "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
        )))
    }
}

fn check_health(check: Option<&crate::Healthcheck>) -> Result<()> {
    let Some(check) = check else {
        return Ok(());
    };
    let durations = BTreeMap::from([
        ("Interval", check.interval_ns),
        ("Timeout", check.timeout_ns),
        ("StartPeriod", check.start_period_ns),
        ("StartInterval", check.start_interval_ns),
    ]);
    for (name, nanos) in durations {
        if nanos != 0 && nanos < 1_000_000 {
            return Err(Error::invalid(format_args!(
                "{name} in Healthcheck cannot be less than 1ms"
            )));
        }
    }
    if check.retries < 0 {
        return Err(Error::invalid("Retries in Healthcheck cannot be negative"));
    }
    match check.test.first().map(String::as_str) {
        None | Some("" | "NONE" | "CMD" | "CMD-SHELL") => Ok(()),
        Some(other) => {
            Err(Error::invalid(format_args!("Unknown healthcheck type '{other}' (expected 'CMD')")))
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_are_checked() {
        for name in ["ab", "a.b-c_d", "0x"] {
            assert!(super::check_name(name).is_ok(), "{name}");
        }
        for name in ["", "a", "-ab", "a b", "a/b", "é1"] {
            assert!(super::check_name(name).is_err(), "{name}");
        }
    }
}
