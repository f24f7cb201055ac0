//! The engine's own documents.

use crate::convert::{container, image, signed, volume};
use crate::version::ApiVersion;
use isopod_base::times::Timestamp;
use isopod_docker_types as wire;
use isopod_engine as domain;
use std::collections::BTreeMap;

/// The name of the built-in runtime.
pub(crate) const RUNTIME: &str = "isopod";

/// The registry that short names mean.
const HUB: &str = "docker.io";

/// The address that clients look their credentials for that registry up by.
const INDEX_SERVER: &str = "https://index.docker.io/v1/";

/// `GET /version`.
pub(crate) fn version(version: domain::Version) -> wire::Version {
    let details = BTreeMap::from([
        ("ApiVersion".to_owned(), wire::API_VERSION.to_owned()),
        ("MinAPIVersion".to_owned(), wire::MIN_API_VERSION.to_owned()),
        ("Os".to_owned(), version.os.clone()),
        ("Arch".to_owned(), version.architecture.clone()),
        ("GitCommit".to_owned(), version.commit.clone()),
        ("KernelVersion".to_owned(), version.kernel_version.clone()),
        ("GoVersion".to_owned(), String::new()),
        ("Experimental".to_owned(), version.experimental.to_string()),
    ]);
    wire::Version {
        platform: wire::PlatformName { name: "isopod".into() },
        components: vec![
            wire::ComponentVersion {
                name: "Engine".into(),
                version: wire::SERVER_VERSION.into(),
                details,
            },
            wire::ComponentVersion {
                name: "isopod".into(),
                version: version.version,
                details: BTreeMap::new(),
            },
        ],
        version: wire::SERVER_VERSION.into(),
        api_version: wire::API_VERSION.into(),
        min_api_version: wire::MIN_API_VERSION.into(),
        git_commit: version.commit,
        go_version: String::new(),
        os: version.os,
        arch: version.architecture,
        kernel_version: version.kernel_version,
        experimental: version.experimental,
        build_time: String::new(),
    }
}

/// `GET /info`.
pub(crate) fn info(info: domain::Info, version: domain::Version, api: ApiVersion) -> wire::Info {
    let names = [RUNTIME, "runc", "io.containerd.runc.v2"];
    let runtimes =
        BTreeMap::from(names.map(|name| (name.to_owned(), wire::RuntimeInfo::default())));
    wire::Info {
        id: info.id,
        experimental_build: version.experimental,
        containers: signed(info.containers),
        containers_running: signed(info.running),
        containers_paused: signed(info.paused),
        containers_stopped: signed(info.stopped),
        images: signed(info.images),
        driver: info.driver,
        driver_status: info.driver_status.into_iter().map(|(key, value)| [key, value]).collect(),
        plugins: wire::PluginsInfo {
            volume: info.volume_drivers,
            network: info.network_drivers,
            authorization: Vec::new(),
            log: info.log_drivers,
        },
        memory_limit: info.memory_limit,
        swap_limit: info.swap_limit,
        cpu_cfs_period: info.cpu_cfs,
        cpu_cfs_quota: info.cpu_cfs,
        cpu_shares: info.cpu_shares,
        cpu_set: info.cpuset,
        pids_limit: info.pids_limit,
        ipv4_forwarding: info.ipv4_forwarding,
        n_fd: signed(info.open_fds),
        oom_kill_disable: info.oom_kill_disable,
        system_time: info.system_time.rfc3339(),
        logging_driver: info.log_driver,
        cgroup_driver: info.cgroup_driver,
        cgroup_version: info.cgroup_version,
        n_events_listener: signed(info.event_listeners),
        kernel_version: info.kernel_version,
        operating_system: info.operating_system,
        os_version: info.os_version,
        os_type: "linux".into(),
        architecture: info.architecture,
        index_server_address: INDEX_SERVER.into(),
        registry_config: Some(registries(info.insecure_registries, info.registry_mirrors)),
        ncpu: signed(info.cpus),
        mem_total: signed(info.memory_bytes),
        docker_root_dir: info.data_root.display().to_string(),
        name: info.hostname,
        labels: info.labels,
        server_version: wire::SERVER_VERSION.into(),
        runtimes,
        default_runtime: RUNTIME.into(),
        swarm: wire::SwarmInfo {
            local_node_state: "inactive".into(),
            ..wire::SwarmInfo::default()
        },
        live_restore_enabled: true,
        init_binary: RUNTIME.into(),
        runc_commit: wire::Commit { id: version.commit },
        security_options: info
            .security_options
            .iter()
            .map(|name| security_option(name, api))
            .collect(),
        warnings: info.warnings,
        debug: info.debug,
        http_proxy: masked(info.proxies.http),
        https_proxy: masked(info.proxies.https),
        no_proxy: info.proxies.exceptions.unwrap_or_default(),
        default_address_pools: info
            .address_pools
            .into_iter()
            .map(|(base, size)| wire::NetworkAddressPool { base, size: size.into() })
            .collect(),
        firewall_backend: (api >= ApiVersion::new(1, 49))
            .then(|| wire::FirewallInfo { driver: "nftables".into(), info: Vec::new() }),
        // Gone since 1.50, and false before.
        bridge_nf_iptables: (api < ApiVersion::new(1, 50)).then_some(false),
        bridge_nf_ip6tables: (api < ApiVersion::new(1, 50)).then_some(false),
        engine_pid: std::process::id().into(),
        ..wire::Info::default()
    }
}

/// The address of a proxy without the password in it.
fn masked(proxy: Option<String>) -> String {
    let proxy = proxy.unwrap_or_default();
    match proxy.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)))
    {
        Some((scheme, (_, host))) => format!("{scheme}://xxxxx:xxxxx@{host}"),
        None => proxy,
    }
}

/// Formats an option for `docker info`. Before API 1.25 it is the bare name.
fn security_option(option: &str, api: ApiVersion) -> String {
    let option = option.strip_prefix("name=").unwrap_or(option);
    if api < ApiVersion::new(1, 25) {
        return option.split(',').next().unwrap_or(option).to_owned();
    }
    format!("name={option}")
}

fn registries(insecure: Vec<String>, mirrors: Vec<String>) -> wire::RegistryServiceConfig {
    let with_slash = |mirror: &String| format!("{}/", mirror.trim_end_matches('/'));
    let mirrors: Vec<String> = mirrors.iter().map(with_slash).collect();
    let (mut cidrs, hosts): (Vec<String>, Vec<String>) =
        insecure.into_iter().partition(|entry| entry.contains('/'));
    for loopback in ["::1/128", "127.0.0.0/8"] {
        if !cidrs.iter().any(|cidr| cidr == loopback) {
            cidrs.push(loopback.into());
        }
    }
    let mut index_configs: BTreeMap<String, wire::IndexInfo> = hosts
        .into_iter()
        .map(|host| (host.clone(), wire::IndexInfo { name: host, ..wire::IndexInfo::default() }))
        .collect();
    let hub = wire::IndexInfo {
        name: HUB.into(),
        mirrors: mirrors.clone(),
        secure: true,
        official: true,
    };
    index_configs.insert(HUB.into(), hub);
    wire::RegistryServiceConfig { insecure_registry_cidrs: cidrs, index_configs, mirrors }
}

/// The object types that `GET /system/df` counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counted {
    pub(crate) containers: bool,
    pub(crate) images: bool,
    pub(crate) volumes: bool,
    pub(crate) build_cache: bool,
}

/// `GET /system/df`.
pub(crate) fn disk_usage(
    usage: domain::DiskUsage,
    budgets: Vec<domain::BudgetUsage>,
    counted: Counted,
    version: ApiVersion,
) -> wire::DiskUsage {
    let now = Timestamp::now();
    wire::DiskUsage {
        layers_size: if counted.images { signed(usage.layers_bytes) } else { 0 },
        images: counted.images.then(|| {
            usage.images.into_iter().map(|image| image::summary(image, version)).collect()
        }),
        containers: counted.containers.then(|| {
            usage.containers.iter().map(|details| container::summary(details, now)).collect()
        }),
        volumes: counted.volumes.then(|| usage.volumes.into_iter().map(volume::used).collect()),
        build_cache: counted.build_cache.then(Vec::new),
        builder_size: 0,
        budgets: budgets
            .into_iter()
            .map(|budget| wire::DiskBudget {
                name: budget.name.into(),
                limit: budget.limit_bytes.map_or(0, signed),
                used: signed(budget.used_bytes),
                freeable: signed(budget.freeable_bytes),
            })
            .collect(),
    }
}
