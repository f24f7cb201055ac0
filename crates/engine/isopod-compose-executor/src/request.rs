//! From a service to the engine's request for a container.

use std::collections::BTreeMap;

use isopod_compose::{Node, Project, Service, config_hash, labels};
use isopod_docker_types::{
    CommandLine, ContainerConfig, ContainerCreateRequest, DeviceMapping, EndpointIpamConfig,
    EndpointSettings, Healthcheck, HostConfig, LogConfig, MountPoint, NetworkingConfig,
    PortBinding, Present, Resources, RestartPolicy, ThrottleDevice, Ulimit, WeightDevice,
};

use crate::error::{Error, Result};
use crate::mounts;

/// The details of existing containers that a new one needs.
#[derive(Debug, Default)]
pub(crate) struct Surroundings {
    /// Ids of the first containers of services.
    pub(crate) containers: BTreeMap<String, String>,
    /// Id of the image.
    pub(crate) image: String,
    /// The paths that the image declares as volumes.
    pub(crate) image_volumes: Vec<String>,
    /// The mounts of the container that is replaced.
    pub(crate) previous_mounts: Vec<MountPoint>,
}

/// The request for one container of a service.
pub(crate) fn request(
    project: &Project,
    service: &Service,
    number: u32,
    around: &Surroundings,
) -> Result<ContainerCreateRequest> {
    let mut config = config(project, service, number, around);
    config.labels.extend(crate::routes::labels(service)?);
    let mut host = host(project, service, around)?;
    crate::jobs::mark(service, &mut config, &mut host);
    resources(service, &mut host.resources);
    host.resources.device_requests = crate::devices::requests(service)?;
    mounts::add(project, service, around, &mut host)?;
    ports(service, &mut config, &mut host);
    let networking = networks(project, service, number, around, &mut host)?;
    Ok(ContainerCreateRequest { config, host_config: Some(host), networking_config: networking })
}

fn config(
    project: &Project,
    service: &Service,
    number: u32,
    around: &Surroundings,
) -> ContainerConfig {
    let text = |path: &str| service.text(path).unwrap_or_default().to_owned();
    let command = |path: &str| service.at(path).map(|_| CommandLine::from(service.words(path)));
    let mut all = service.labels("labels");
    let depends: Vec<String> = service
        .dependencies()
        .iter()
        .map(|dependency| {
            let condition = match dependency.condition {
                isopod_compose::Condition::Started => "service_started",
                isopod_compose::Condition::Healthy => "service_healthy",
                isopod_compose::Condition::Completed => "service_completed_successfully",
            };
            format!("{}:{condition}:{}", dependency.service, dependency.restart)
        })
        .collect();
    let files: Vec<String> = project.files.iter().map(|file| file.display().to_string()).collect();
    for (name, value) in [
        (labels::PROJECT, project.name.clone()),
        (labels::SERVICE, service.name.clone()),
        (labels::NUMBER, number.to_string()),
        (labels::ONE_OFF, "False".to_owned()),
        (labels::CONFIG_HASH, config_hash(project, service)),
        (labels::IMAGE, around.image.clone()),
        (labels::CONFIG_FILES, files.join(",")),
        (labels::WORKING_DIR, project.directory.display().to_string()),
        (labels::DEPENDS_ON, depends.join(",")),
        (labels::VERSION, env!("CARGO_PKG_VERSION").to_owned()),
    ] {
        all.insert(name.to_owned(), value);
    }
    let environment = service.at("environment").map(Node::entries).unwrap_or_default();
    ContainerConfig {
        hostname: text("hostname"),
        domainname: text("domainname"),
        user: text("user"),
        attach_stdout: true,
        attach_stderr: true,
        tty: flag(service, "tty"),
        open_stdin: flag(service, "stdin_open"),
        env: environment
            .iter()
            // A name without a value unsets the image's variable.
            .map(|(name, value)| {
                value.as_str().map_or_else(|| name.clone(), |value| format!("{name}={value}"))
            })
            .collect(),
        cmd: command("command"),
        entrypoint: command("entrypoint"),
        healthcheck: healthcheck(service),
        image: project.image_of(service),
        working_dir: text("working_dir"),
        mac_address: text("mac_address"),
        labels: all,
        stop_signal: text("stop_signal"),
        stop_timeout: service
            .duration("stop_grace_period")
            .map(|time| i64::try_from(time.as_secs()).unwrap_or(i64::MAX)),
        exposed_ports: service
            .words("expose")
            .iter()
            .flat_map(|ports| exposed(ports))
            .map(|port| (port, Present {}))
            .collect(),
        ..ContainerConfig::default()
    }
}

/// Expands `PORT[-PORT][/PROTOCOL]`. The engine reports anything else.
fn exposed(entry: &str) -> Vec<String> {
    let (ports, protocol) = entry.split_once('/').unwrap_or((entry, "tcp"));
    match ports.split_once('-').map(|(first, last)| (first.parse::<u16>(), last.parse::<u16>())) {
        Some((Ok(first), Ok(last))) => {
            (first..=last).map(|port| format!("{port}/{protocol}")).collect()
        }
        _ => vec![format!("{ports}/{protocol}")],
    }
}

fn healthcheck(service: &Service) -> Option<Healthcheck> {
    let check = service.at("healthcheck")?;
    if check.get("disable").and_then(Node::as_bool) == Some(true) {
        return Some(Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() });
    }
    let nanos = |name: &str| {
        i64::try_from(service.duration(&format!("healthcheck.{name}"))?.as_nanos()).ok()
    };
    Some(Healthcheck {
        test: service.words("healthcheck.test"),
        interval: nanos("interval").unwrap_or(0),
        timeout: nanos("timeout").unwrap_or(0),
        start_period: nanos("start_period").unwrap_or(0),
        start_interval: nanos("start_interval").unwrap_or(0),
        retries: check.get("retries").and_then(Node::as_int).unwrap_or(0),
    })
}

fn flag(service: &Service, path: &str) -> bool {
    service.at(path).and_then(Node::as_bool).unwrap_or(false)
}

/// Translates `service:x` into the engine's `container:ID`. `kind` names the namespace in errors.
fn shared(mode: &str, kind: &str, around: &Surroundings) -> Result<String> {
    let Some(service) = mode.strip_prefix("service:") else { return Ok(mode.to_owned()) };
    Ok(format!("container:{}", container_of(service, &format!("{kind} namespace"), around)?))
}

fn container_of<'a>(service: &str, what: &str, around: &'a Surroundings) -> Result<&'a String> {
    around.containers.get(service).ok_or_else(|| {
        Error::Failed(format!("cannot share {what} with service {service}: container missing"))
    })
}

/// Replaces the path of a seccomp profile by its content, which is what the engine expects.
fn security_options(project: &Project, service: &Service) -> Result<Vec<String>> {
    let inline = |option: String| match option.split_once(['=', ':']) {
        Some(("seccomp", path))
            if !matches!(path, "unconfined" | "builtin") && !path.starts_with('{') =>
        {
            let path = project.directory.join(path);
            let profile = isopod_base::text::read(&path)
                .map_err(Error::io(format!("read the seccomp profile {}", path.display())))?;
            Ok(format!("seccomp={profile}"))
        }
        _ => Ok(option),
    };
    service.words("security_opt").into_iter().map(inline).collect()
}

fn host(project: &Project, service: &Service, around: &Surroundings) -> Result<HostConfig> {
    let text = |path: &str| service.text(path).unwrap_or_default().to_owned();
    let mode = |path: &str| shared(service.text(path).unwrap_or_default(), path, around);
    let mut volumes_from = Vec::new();
    for entry in service.words("volumes_from") {
        volumes_from.push(match entry.strip_prefix("container:") {
            Some(container) => container.to_owned(),
            None => {
                let (name, rest) = entry.split_once(':').unwrap_or((&entry, "rw"));
                format!("{}:{rest}", container_of(name, "volume", around)?)
            }
        });
    }
    Ok(HostConfig {
        log_config: LogConfig {
            driver: text("logging.driver"),
            config: service.pairs("logging.options"),
        },
        restart_policy: restart(service),
        volumes_from,
        annotations: service.labels("annotations"),
        cap_add: service.words("cap_add"),
        cap_drop: service.words("cap_drop"),
        cgroupns_mode: text("cgroup"),
        dns: service.words("dns"),
        dns_options: service.words("dns_opt"),
        dns_search: service.words("dns_search"),
        extra_hosts: service
            .words("extra_hosts")
            .into_iter()
            .map(|entry| entry.replacen('=', ":", 1))
            .collect(),
        group_add: service.words("group_add"),
        ipc_mode: mode("ipc")?,
        pid_mode: mode("pid")?,
        links: match service.text("network_mode") {
            // The default network has no DNS, so only a link makes a service known there.
            Some("bridge") => links(project, service),
            Some(_) => service.words("external_links"),
            None => Vec::new(),
        },
        oom_score_adj: int(service, "oom_score_adj").unwrap_or(0),
        privileged: flag(service, "privileged"),
        publish_all_ports: flag(service, "x-isopod-publish-all"),
        readonly_rootfs: flag(service, "read_only"),
        security_opt: security_options(project, service)?,
        storage_opt: service.pairs("storage_opt"),
        uts_mode: text("uts"),
        userns_mode: text("userns_mode"),
        shm_size: int(service, "shm_size").unwrap_or(0),
        sysctls: service.pairs("sysctls"),
        runtime: text("runtime"),
        init: service.at("init").and_then(Node::as_bool),
        ..HostConfig::default()
    })
}

fn int(service: &Service, path: &str) -> Option<i64> {
    service.at(path).and_then(Node::as_int)
}

/// Returns the restart policy. That of `deploy` has precedence, as in docker compose.
fn restart(service: &Service) -> RestartPolicy {
    let (name, attempts) = match (service.at("deploy.restart_policy"), service.text("restart")) {
        (Some(_), _) => (
            service.text("deploy.restart_policy.condition").unwrap_or("any"),
            int(service, "deploy.restart_policy.max_attempts"),
        ),
        (None, Some(text)) => {
            text.split_once(':').map_or((text, None), |(name, count)| (name, count.parse().ok()))
        }
        (None, None) => return RestartPolicy::default(),
    };
    let name = match name {
        "none" => "no",
        "any" => "always",
        name => name,
    };
    let maximum_retry_count = attempts.filter(|_| name == "on-failure").unwrap_or(0);
    RestartPolicy { name: name.to_owned(), maximum_retry_count }
}

fn resources(service: &Service, out: &mut Resources) {
    let limit = |name: &str| service.at(&format!("deploy.resources.limits.{name}"));
    let cpus = limit("cpus").or_else(|| service.at("cpus")).and_then(Node::as_float);
    out.nano_cpus = cpus.map_or(0, |cpus| (cpus * 1e9) as i64);
    let memory = limit("memory").and_then(Node::as_int).or_else(|| int(service, "mem_limit"));
    out.memory = memory.unwrap_or(0);
    let reserved = service.at("deploy.resources.reservations.memory").and_then(Node::as_int);
    out.memory_reservation = reserved.or_else(|| int(service, "mem_reservation")).unwrap_or(0);
    out.memory_swap = int(service, "memswap_limit").unwrap_or(0);
    out.memory_swappiness = int(service, "mem_swappiness");
    out.pids_limit = limit("pids").and_then(Node::as_int).or_else(|| int(service, "pids_limit"));
    out.cpu_shares = int(service, "cpu_shares").unwrap_or(0);
    out.cpu_period = int(service, "cpu_period").unwrap_or(0);
    out.cpu_quota = int(service, "cpu_quota").unwrap_or(0);
    out.cpu_realtime_period = int(service, "cpu_rt_period").unwrap_or(0);
    out.cpu_realtime_runtime = int(service, "cpu_rt_runtime").unwrap_or(0);
    out.cpuset_cpus = service.text("cpuset").unwrap_or_default().to_owned();
    out.cgroup_parent = service.text("cgroup_parent").unwrap_or_default().to_owned();
    out.oom_kill_disable = service.at("oom_kill_disable").and_then(Node::as_bool);
    out.device_cgroup_rules = service.words("device_cgroup_rules");
    let field = |node: &Node, name: &str| {
        node.get(name).and_then(Node::as_str).unwrap_or_default().to_owned()
    };
    out.devices = service
        .items("devices")
        .iter()
        .map(|device| DeviceMapping {
            path_on_host: field(device, "source"),
            path_in_container: field(
                device,
                if device.get("target").is_some() { "target" } else { "source" },
            ),
            cgroup_permissions: device
                .get("permissions")
                .and_then(Node::as_str)
                .unwrap_or("rwm")
                .to_owned(),
        })
        .collect();
    out.ulimits = service
        .at("ulimits")
        .map(Node::entries)
        .unwrap_or_default()
        .iter()
        .map(|(name, node)| {
            let number = |which| node.get(which).and_then(Node::as_int);
            let soft = number("soft").or(number("hard")).unwrap_or(0);
            Ulimit { name: name.clone(), soft, hard: number("hard").unwrap_or(soft) }
        })
        .collect();
    let rates = |name: &str| -> Vec<ThrottleDevice> {
        service
            .items(&format!("blkio_config.{name}"))
            .iter()
            .map(|node| ThrottleDevice {
                path: field(node, "path"),
                rate: node.get("rate").and_then(Node::as_int).unwrap_or(0).unsigned_abs(),
            })
            .collect()
    };
    out.blkio_weight = int(service, "blkio_config.weight")
        .and_then(|weight| u16::try_from(weight).ok())
        .unwrap_or(0);
    out.blkio_weight_device = service
        .items("blkio_config.weight_device")
        .iter()
        .map(|node| WeightDevice {
            path: field(node, "path"),
            weight: node
                .get("weight")
                .and_then(Node::as_int)
                .and_then(|weight| u16::try_from(weight).ok())
                .unwrap_or(0),
        })
        .collect();
    out.blkio_device_read_bps = rates("device_read_bps");
    out.blkio_device_write_bps = rates("device_write_bps");
    out.blkio_device_read_iops = rates("device_read_iops");
    out.blkio_device_write_iops = rates("device_write_iops");
}

fn ports(service: &Service, config: &mut ContainerConfig, host: &mut HostConfig) {
    for port in service.items("ports") {
        let text =
            |name: &str| port.get(name).and_then(Node::as_str).unwrap_or_default().to_owned();
        let target = port.get("target").and_then(Node::as_int).unwrap_or(0);
        let protocol = port.get("protocol").and_then(Node::as_str).unwrap_or("tcp");
        let key = format!("{target}/{protocol}");
        config.exposed_ports.insert(key.clone(), Present {});
        let binding = PortBinding { host_ip: text("host_ip"), host_port: text("published") };
        host.port_bindings.entry(key).or_default().get_or_insert_default().push(binding);
    }
}

fn networks(
    project: &Project,
    service: &Service,
    number: u32,
    around: &Surroundings,
    host: &mut HostConfig,
) -> Result<Option<NetworkingConfig>> {
    if let Some(mode) = service.text("network_mode") {
        host.network_mode = shared(mode, "network", around)?;
        return Ok(None);
    }
    let all = endpoints(project, service, number);
    let Some((name, endpoint)) = all.into_iter().next() else {
        host.network_mode = "none".to_owned();
        return Ok(None);
    };
    host.network_mode = name.clone();
    let endpoints_config = BTreeMap::from([(name, Some(endpoint))]);
    Ok(Some(NetworkingConfig { endpoints_config }))
}

/// The driver's option that names an interface within a container.
const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";

/// The networks of a service, the one with the highest priority first, with its settings there.
pub(crate) fn endpoints(
    project: &Project,
    service: &Service,
    number: u32,
) -> Vec<(String, EndpointSettings)> {
    let mut entries: Vec<&(String, Node)> =
        service.at("networks").map(Node::entries).unwrap_or_default().iter().collect();
    let priority = |node: &Node| node.get("priority").and_then(Node::as_int).unwrap_or(0);
    entries.sort_by_key(|(name, node)| (std::cmp::Reverse(priority(node)), name.clone()));
    let container = isopod_compose::container_name(project, service, number);
    entries
        .into_iter()
        .filter_map(|(key, node)| {
            let name = project.networks.get(key)?.get("name")?.as_str()?.to_owned();
            let text =
                |field: &str| node.get(field).and_then(Node::as_str).unwrap_or_default().to_owned();
            let words = |field: &str| -> Vec<String> {
                let items = node.get(field).map(Node::items).unwrap_or_default();
                items.iter().filter_map(Node::as_str).map(str::to_owned).collect()
            };
            let mut aliases = vec![container.clone(), service.name.clone()];
            aliases.extend(words("aliases"));
            let address = EndpointIpamConfig {
                ipv4_address: text("ipv4_address"),
                ipv6_address: text("ipv6_address"),
                link_local_ips: words("link_local_ips"),
            };
            let fixed = address != EndpointIpamConfig::default();
            let options = node.get("driver_opts").map(Node::entries).unwrap_or_default();
            let interface = node.get("interface_name").map(|name| (INTERFACE_NAME, name));
            let endpoint = EndpointSettings {
                ipam_config: fixed.then_some(address),
                links: links(project, service),
                aliases,
                mac_address: text("mac_address"),
                driver_opts: options
                    .iter()
                    .map(|(name, value)| (name.as_str(), value))
                    .chain(interface)
                    .filter_map(|(name, value)| Some((name.to_owned(), value.as_str()?.to_owned())))
                    .collect(),
                gw_priority: node.get("gw_priority").and_then(Node::as_int).unwrap_or(0),
                ..EndpointSettings::default()
            };
            Some((name, endpoint))
        })
        .collect()
}

/// `links: [db:database]` as `PROJECT-db-1:database`.
fn links(project: &Project, service: &Service) -> Vec<String> {
    service
        .words("links")
        .iter()
        .filter_map(|link| {
            let (name, alias) = link.split_once(':').unwrap_or((link, link));
            let other = project.services.get(name)?;
            Some(format!("{}:{alias}", isopod_compose::container_name(project, other, 1)))
        })
        .chain(service.words("external_links"))
        .collect()
}
