//! Checks a request to create a container, and fills in the engine's defaults.

use super::ContainerCreator;
use crate::error::{Error, Result};
use crate::{ContainerConfig, CreateContainer, NetworkMode, PidMode, RestartPolicy, signal, spec};
use isopod_images::Disk;
use std::collections::BTreeMap;

/// Longest name of a host that the kernel takes.
const HOSTNAME_BYTES: usize = 64;

impl ContainerCreator {
    /// Checks the request by itself, and fills in defaults. Returns warnings for the user.
    pub(super) fn check(&self, request: &mut CreateContainer) -> Result<Vec<String>> {
        let config = &mut request.config;
        let host = &mut request.host;
        if config.image.is_empty() {
            return Err(Error::invalid("no image given"));
        }
        if let PidMode::Container(name) = &host.pid_mode {
            self.containers.find(name).map_err(Error::invalid)?;
        }

        // Choose the network.
        if host.network_mode == NetworkMode::Default {
            host.network_mode = self.config.default_network.clone();
        }
        let lacks_bridge = self.networks.is_disabled(&host.network_mode);
        if lacks_bridge {
            request.networks.remove("bridge");
        }
        if config.network_disabled || lacks_bridge {
            host.network_mode = NetworkMode::None;
        }
        if let NetworkMode::Named(name) = &mut host.network_mode
            && let Ok(network) = self.networks.find(name)
        {
            // An id or a part of it becomes the name, by which it is shown.
            *name = network.name;
        }

        // Check the settings of the process.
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
        crate::networks::check_host_names(config, host)?;
        check_shared_network(config, host)?;
        self.specs.fill_namespaces(host);

        // The engine's log options belong to its default driver, and apply to no other.
        if host.log.driver.is_empty() {
            host.log.driver.clone_from(&self.config.log_driver);
        }
        if host.log.driver == self.config.log_driver {
            for (key, value) in &self.config.log_options {
                host.log.options.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        if crate::logs::Settings::read(&host.log)?.driver == crate::logs::Driver::Plugin {
            self.plugins.log_driver(&host.log.driver)?;
        }

        if root_size(&host.storage_opt)?.is_some() && self.config.rootless {
            return Err(Error::invalid("--storage-opt size is not supported in rootless mode"));
        }
        check_hosts(host)?;
        if host.shm_size_bytes == 0 {
            host.shm_size_bytes = self.settings.shm_size_bytes();
        }
        self.specs.fill_hidden_paths(host)?;

        // Fit the limits to what this host supports.
        let mut warnings = spec::discard_unsupported(&mut host.resources, &self.host)?;
        let limits = &mut host.resources;

        // As in Docker, a container may swap as much again as its memory limit by default.
        if limits.memory_bytes > 0 && limits.memory_swap_bytes == 0 && self.host.swap_limit {
            limits.memory_swap_bytes = limits.memory_bytes.saturating_mul(2);
        }
        warnings.extend(spec::check_resources(&host.resources)?);

        if lacks_bridge {
            warnings
                .push("The default bridge is disabled, so the container has no network.".into());
        }
        let publishes = !host.port_bindings.is_empty() || host.publish_all_ports;
        if publishes && !matches!(host.network_mode, NetworkMode::Named(_)) {
            warnings.push(format!(
                "Published ports are discarded when using {} network mode",
                host.network_mode
            ));
        }
        if matches!(host.network_mode, NetworkMode::Named(_)) {
            warnings.extend(self.networks.advice().map(str::to_owned));
        }
        Ok(warnings)
    }
}

/// The size limit of a container's root file system in bytes, from `--storage-opt`.
pub(super) fn root_size(options: &BTreeMap<String, String>) -> Result<Option<u64>> {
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
