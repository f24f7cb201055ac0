//! A compose project as types.
//!
//! A test keeps them in step with the loader's table, so a new field there needs one here. The
//! conversion destructures them without `..`, so a new field here needs a decision.

use std::collections::BTreeMap;
use std::time::Duration;

use isopod_compose::{Node, Project};

use crate::reader::{
    Entries, Fault, Location, Pairs, Read, Reader, Section, Skipped, Unused, sections,
};

/// The services, disabled ones too, and the definitions that they refer to.
pub(crate) struct ProjectSpec {
    pub(crate) services: BTreeMap<String, ServiceSpec>,
    pub(crate) networks: BTreeMap<String, Network>,
    pub(crate) volumes: BTreeMap<String, Volume>,
    pub(crate) secrets: BTreeMap<String, FileSource>,
    pub(crate) configs: BTreeMap<String, FileSource>,
    /// The fields of the definitions that could not be read.
    pub(crate) faults: Vec<(Location, Fault)>,
}

/// A service's fields, grouped by the module that converts them.
#[derive(Debug, Default)]
pub(crate) struct ServiceSpec {
    pub(crate) process: Process,
    pub(crate) privileges: Privileges,
    pub(crate) limits: ShortLimits,
    pub(crate) networking: Networking,
    pub(crate) storage: Storage,
    pub(crate) deployment: Deployment,
    pub(crate) node_settings: NodeSettings,
    pub(crate) unconverted: Unconverted,
    /// The fields that could not be read.
    pub(crate) faults: Vec<(Location, Fault)>,
}

impl Section for ServiceSpec {
    fn read_field(&mut self, key: &str, node: &Node, reader: &mut Reader) -> bool {
        self.process.read_field(key, node, reader)
            || self.privileges.read_field(key, node, reader)
            || self.limits.read_field(key, node, reader)
            || self.networking.read_field(key, node, reader)
            || self.storage.read_field(key, node, reader)
            || self.deployment.read_field(key, node, reader)
            || self.node_settings.read_field(key, node, reader)
            || self.unconverted.read_field(key, node, reader)
    }
}

sections! {
    struct Process {
        image: Skipped,
        pull_policy: String,
        pull_refresh_after: Unused,
        entrypoint: Option<Vec<String>>,
        command: Option<Vec<String>>,
        environment: Pairs,
        working_dir: String,
        user: String,
        group_add: Vec<String>,
        hostname: String,
        extra_hosts: Vec<String>,
        dns: Vec<String>,
        dns_search: Vec<String>,
        dns_opt: Vec<String>,
        tty: bool,
        stdin_open: bool,
        read_only: bool,
        init: bool,
        pid: String,
        ipc: String,
        runtime: String,
        sysctls: Pairs,
        stop_signal: String,
        stop_grace_period: Option<Duration>,
        pre_start: Vec<StartHook>,
        post_start: Vec<Hook>,
        pre_stop: Vec<Hook>,
        healthcheck: Healthcheck,
    }

    struct StartHook {
        command: Vec<String>,
        environment: Pairs,
        image: String,
        per_replica: bool,
        privileged: bool,
        user: String,
        working_dir: String,
    }

    struct Hook {
        command: Vec<String>,
        environment: Unused,
        privileged: Unused,
        user: Unused,
        working_dir: Unused,
    }

    struct Healthcheck {
        disable: bool,
        interval: Option<Duration>,
        retries: Option<u32>,
        start_interval: Option<Duration>,
        start_period: Option<Duration>,
        test: Vec<String>,
        timeout: Option<Duration>,
    }

    struct Privileges {
        privileged: bool,
        cap_add: Vec<String>,
        cap_drop: Vec<String>,
        security_opt: Vec<String>,
    }

    /// The fields that `deploy.resources` overrides. A negative size means none.
    struct ShortLimits {
        cpus: Option<f64>,
        mem_limit: Option<i64>,
        mem_reservation: Option<i64>,
    }

    struct Networking {
        network_mode: String,
        networks: Entries<Endpoint>,
        ports: Vec<Port>,
        expose: Vec<String>,
        links: Vec<String>,
        container_name: Skipped,
        publish_all = "x-isopod-publish-all": bool,
        proxy = "x-isopod": Option<Node>,
    }

    struct Endpoint {
        aliases: Vec<String>,
        driver_opts: Unused,
        gw_priority: Unused,
        interface_name: Unused,
        ipv4_address: Unused,
        ipv6_address: Unused,
        link_local_ips: Unused,
        mac_address: Unused,
        priority: Unused,
    }

    struct Port {
        name: Skipped,
        mode: String,
        target: i64,
        host_ip: String,
        /// A number or a range.
        published: String,
        protocol: String,
        app_protocol: Skipped,
    }

    struct Storage {
        volumes: Vec<Mount>,
        volumes_from: Vec<String>,
        tmpfs: Vec<String>,
        shm_size: Option<i64>,
        secrets: Vec<Grant>,
        configs: Vec<Grant>,
    }

    struct Mount {
        kind = "type": String,
        source: String,
        target: String,
        read_only: bool,
        consistency: Skipped,
        bind: BindOptions,
        volume: VolumeOptions,
        tmpfs: TmpfsOptions,
        image: Skipped,
    }

    struct BindOptions {
        propagation: String,
        create_host_path: bool,
        recursive: String,
        selinux: Skipped,
    }

    struct VolumeOptions {
        nocopy: bool,
        subpath: String,
        labels: Unused,
    }

    struct TmpfsOptions {
        size: i64,
        mode: Option<i64>,
    }

    struct Grant {
        source: String,
        target: Option<String>,
        uid: String,
        gid: String,
        /// Octal digits.
        mode: String,
    }

    struct Deployment {
        deploy: Deploy,
        restart: Option<String>,
        scale: Skipped,
        depends_on: Skipped,
        labels: Pairs,
        annotations: Pairs,
    }

    struct Deploy {
        endpoint_mode: String,
        labels: Pairs,
        mode: String,
        placement: Placement,
        replicas: Skipped,
        resources: Resources,
        restart_policy: Option<RestartPolicy>,
        rollback_config: Unused,
        update_config: UpdateConfig,
    }

    struct Placement {
        constraints: Vec<String>,
        preferences: Vec<Preference>,
        max_replicas_per_node: u32,
    }

    struct Preference {
        spread: String,
    }

    struct Resources {
        limits: Limits,
        reservations: Reservations,
    }

    struct Limits {
        cpus: Option<f64>,
        memory: Option<i64>,
        pids: Option<i64>,
    }

    struct Reservations {
        cpus: Option<f64>,
        memory: Option<i64>,
        devices: Unused,
        generic_resources: Unused,
    }

    struct RestartPolicy {
        condition: String,
        delay: Unused,
        max_attempts: u32,
        window: Unused,
    }

    struct UpdateConfig {
        parallelism: Option<u32>,
        delay: Duration,
        order: String,
        failure_action: Unused,
        monitor: Unused,
        max_failure_ratio: Unused,
    }

    struct NodeSettings {
        pids_limit: Option<i64>,
        platform: String,
        ulimits: Entries<Ulimit>,
    }

    struct Ulimit {
        soft: i64,
        hard: i64,
    }

    struct Unconverted {
        attach: Skipped,
        blkio_config: Unused,
        build: Skipped,
        cgroup: Unused,
        cgroup_parent: Unused,
        cpu_count: Skipped,
        cpu_percent: Skipped,
        cpu_period: Unused,
        cpu_quota: Unused,
        cpu_rt_period: Unused,
        cpu_rt_runtime: Unused,
        cpu_shares: Unused,
        cpuset: Unused,
        credential_spec: Skipped,
        develop: Skipped,
        device_cgroup_rules: Unused,
        devices: Unused,
        domainname: Unused,
        env_file: Skipped,
        extends: Skipped,
        external_links: Unused,
        gpus: Unused,
        isolation: Skipped,
        label_file: Skipped,
        logging: Unused,
        mac_address: Unused,
        mem_swappiness: Unused,
        memswap_limit: Unused,
        models: Skipped,
        oom_kill_disable: Unused,
        oom_score_adj: Unused,
        profiles: Skipped,
        provider: Skipped,
        storage_opt: Unused,
        use_api_socket: Skipped,
        userns_mode: Unused,
        uts: Unused,
    }

    struct Network {
        attachable: Skipped,
        driver: String,
        driver_opts: Pairs,
        enable_ipv4: Option<bool>,
        enable_ipv6: Unused,
        external: bool,
        internal: bool,
        ipam: Ipam,
        labels: Unused,
        name: String,
    }

    struct Ipam {
        driver: String,
        config: Unused,
        options: Unused,
    }

    struct Volume {
        driver: String,
        driver_opts: Pairs,
        external: bool,
        labels: Unused,
        name: String,
    }

    /// A top-level secret or config.
    struct FileSource {
        content: String,
        driver: Unused,
        driver_opts: Unused,
        environment: String,
        external: bool,
        file: String,
        labels: Unused,
        name: String,
        template_driver: Unused,
    }
}

impl ProjectSpec {
    pub(crate) fn read(project: &Project) -> Self {
        let mut reader = Reader::default();
        let mut services = BTreeMap::new();
        for (name, service) in project.disabled.iter().chain(&project.services) {
            let mut spec: ServiceSpec = reader.read(&format!("services.{name}"), &service.node);
            spec.faults = std::mem::take(&mut reader.faults);
            services.insert(name.clone(), spec);
        }

        Self {
            services,
            networks: definitions(&mut reader, "networks", &project.networks),
            volumes: definitions(&mut reader, "volumes", &project.volumes),
            secrets: definitions(&mut reader, "secrets", &project.secrets),
            configs: definitions(&mut reader, "configs", &project.configs),
            faults: reader.faults,
        }
    }
}

fn definitions<T: Read + Default>(
    reader: &mut Reader,
    section: &str,
    nodes: &BTreeMap<String, Node>,
) -> BTreeMap<String, T> {
    let read =
        |(key, node): (&String, _)| (key.clone(), reader.read(&format!("{section}.{key}"), node));
    nodes.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use isopod_compose::{Kind, Place, Tag};

    use super::*;

    /// Returns a node that has only the field at a path of the loader's table.
    fn sample(path: &[&str]) -> Node {
        let kind = match path {
            [] => Kind::Int(1),
            ["[]", rest @ ..] => Kind::List(vec![sample(rest)]),
            [key, rest @ ..] => Kind::Map(vec![((*key).to_owned(), sample(rest))]),
        };
        Node { kind, place: Place { file: "compose.yaml".into(), line: 1 }, tag: Tag::None }
    }

    fn is_unknown(path: &str) -> bool {
        let mut reader = Reader::default();
        match &Vec::from_iter(path.split('.'))[..] {
            ["services", _, rest @ ..] => drop(reader.read::<ServiceSpec>("", &sample(rest))),
            ["networks", _, rest @ ..] => drop(reader.read::<Network>("", &sample(rest))),
            ["volumes", _, rest @ ..] => drop(reader.read::<Volume>("", &sample(rest))),
            ["secrets" | "configs", _, rest @ ..] => {
                drop(reader.read::<FileSource>("", &sample(rest)));
            }
            _ => {}
        }
        reader.faults.iter().any(|(_, fault)| *fault == Fault::Unknown)
    }

    #[test]
    fn the_types_have_every_field_of_the_loader() {
        let mut paths = isopod_compose::field_paths();
        assert!(paths.iter().any(|path| path == "services.*.volumes.[].bind.recursive"));
        assert!(is_unknown("services.*.volumes.[].bind.added_later"));

        paths.retain(|path| is_unknown(path));
        assert!(paths.is_empty(), "{paths:?}");
    }
}
