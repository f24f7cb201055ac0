//! A `ServiceSpec`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Driver, Empty, FIVE_SECONDS_NS, Pairs, duration};
use crate::{Error, Result};

words! {
    enum Runtime { Container, Plugin, Attachment }
    enum Isolation { Default, Process, Hyperv }
    enum SeccompMode { Default, Unconfined, Custom }
    enum AppArmorMode { Default, Disabled }
    enum MountType { Bind, Volume, Tmpfs, Image, Npipe, Cluster }
    enum RestartCondition { Any, OnFailure, None }
    enum FailureAction { Pause, Continue, Rollback }
    enum UpdateOrder { StopFirst, StartFirst }
    enum EndpointMode { Vip, Dnsrr }
    enum Protocol { Tcp, Udp, Sctp }
    enum PublishMode { Ingress, Host }
}

structures! {
    struct ServiceSpec {
        name: String,
        labels: Pairs,
        task_template: TaskSpec,
        mode: ServiceMode,
        update_config: Option<UpdateConfig>,
        rollback_config: Option<UpdateConfig>,
        /// Where clients before API 1.25 put `TaskTemplate.Networks`.
        networks: Vec<NetworkAttachment>,
        endpoint_spec: EndpointSpec,
    }

    struct TaskSpec {
        container_spec: Option<ContainerSpec>,
        plugin_spec: Option<Empty>,
        network_attachment_spec: Option<Empty>,
        resources: Requirements,
        restart_policy: RestartPolicy,
        placement: Placement,
        networks: Vec<NetworkAttachment>,
        log_driver: Driver,
        force_update: u64,
        runtime: Runtime,
    }

    struct ContainerSpec {
        image: String,
        labels: Pairs,
        command: Vec<String>,
        args: Vec<String>,
        hostname: String,
        env: Vec<String>,
        dir: String,
        user: String,
        groups: Vec<String>,
        privileges: Privileges,
        init: Option<bool>,
        stop_signal: String,
        #[serde(rename = "TTY")]
        tty: bool,
        open_stdin: bool,
        read_only: bool,
        mounts: Vec<Mount>,
        stop_grace_period: Option<i64>,
        healthcheck: Option<Healthcheck>,
        /// Lines of `/etc/hosts`.
        hosts: Vec<String>,
        #[serde(rename = "DNSConfig")]
        dns_config: DnsConfig,
        secrets: Vec<SecretReference>,
        configs: Vec<ConfigReference>,
        isolation: Isolation,
        sysctls: Pairs,
        capability_add: Vec<String>,
        capability_drop: Vec<String>,
        ulimits: Vec<Ulimit>,
        oom_score_adj: i64,
    }

    struct Privileges {
        credential_spec: CredentialSpec,
        #[serde(rename = "SELinuxContext")]
        selinux_context: SelinuxContext,
        seccomp: Seccomp,
        app_armor: AppArmor,
        no_new_privileges: bool,
    }

    struct CredentialSpec {
        config: String,
        file: String,
        registry: String,
    }

    struct SelinuxContext {
        disable: bool,
        user: String,
        role: String,
        r#type: String,
        level: String,
    }

    struct Seccomp {
        mode: SeccompMode,
        profile: String,
    }

    struct AppArmor {
        mode: AppArmorMode,
    }

    struct Mount {
        r#type: MountType,
        source: String,
        target: String,
        read_only: bool,
        consistency: String,
        bind_options: BindOptions,
        volume_options: VolumeOptions,
        tmpfs_options: TmpfsOptions,
        image_options: ImageOptions,
    }

    struct BindOptions {
        propagation: String,
        non_recursive: bool,
        create_mountpoint: bool,
        read_only_non_recursive: bool,
        read_only_force_recursive: bool,
    }

    struct VolumeOptions {
        no_copy: bool,
        labels: Pairs,
        subpath: String,
        driver_config: Driver,
    }

    struct TmpfsOptions {
        size_bytes: u64,
        mode: u64,
        /// Each is a flag, or a key and its value.
        options: Vec<Vec<String>>,
    }

    struct ImageOptions {
        subpath: String,
    }

    /// Durations are in nanoseconds, and zero stands for the image's value.
    struct Healthcheck {
        test: Vec<String>,
        interval: i64,
        timeout: i64,
        start_period: i64,
        start_interval: i64,
        retries: i64,
    }

    struct DnsConfig {
        nameservers: Vec<String>,
        search: Vec<String>,
        options: Vec<String>,
    }

    struct SecretReference {
        file: Option<File>,
        #[serde(rename = "SecretID")]
        secret_id: String,
        secret_name: String,
    }

    struct ConfigReference {
        file: Option<File>,
        /// Present if the config is a Windows credential spec rather than a file.
        runtime: Option<Empty>,
        #[serde(rename = "ConfigID")]
        config_id: String,
        config_name: String,
    }

    struct File {
        name: String,
        #[serde(rename = "UID")]
        uid: String,
        #[serde(rename = "GID")]
        gid: String,
        mode: u64,
    }

    struct Ulimit {
        name: String,
        hard: i64,
        soft: i64,
    }

    struct Requirements {
        limits: Limits,
        reservations: Reservations,
        swap_bytes: Option<i64>,
        memory_swappiness: Option<i64>,
    }

    struct Limits {
        #[serde(rename = "NanoCPUs")]
        nano_cpus: i64,
        memory_bytes: i64,
        pids: i64,
    }

    struct Reservations {
        #[serde(rename = "NanoCPUs")]
        nano_cpus: i64,
        memory_bytes: i64,
        /// No node offers any, so only their number matters.
        generic_resources: Vec<Value>,
    }

    struct RestartPolicy {
        condition: RestartCondition,
        delay: Option<i64>,
        max_attempts: u64,
        window: i64,
    }

    struct Placement {
        constraints: Vec<String>,
        preferences: Vec<Preference>,
        max_replicas: u64,
        platforms: Vec<Platform>,
    }

    struct Preference {
        spread: Spread,
    }

    struct Spread {
        spread_descriptor: String,
    }

    struct Platform {
        architecture: String,
        #[serde(rename = "OS")]
        os: String,
    }

    struct NetworkAttachment {
        target: String,
        aliases: Vec<String>,
        driver_opts: Pairs,
    }

    struct ServiceMode {
        replicated: Option<Replicated>,
        global: Option<Empty>,
        replicated_job: Option<ReplicatedJob>,
        global_job: Option<Empty>,
    }

    struct Replicated {
        replicas: Option<u64>,
    }

    struct ReplicatedJob {
        max_concurrent: Option<u64>,
        total_completions: Option<u64>,
    }

    struct UpdateConfig {
        /// Zero replaces all tasks at once.
        parallelism: u64,
        delay: i64,
        failure_action: FailureAction,
        monitor: Option<i64>,
        max_failure_ratio: f64,
        order: UpdateOrder,
    }

    struct EndpointSpec {
        mode: EndpointMode,
        ports: Vec<Port>,
    }

    struct Port {
        name: String,
        protocol: Protocol,
        target_port: u64,
        published_port: u64,
        publish_mode: PublishMode,
    }
}

impl ServiceSpec {
    /// Returns the networks, wherever the client put them.
    pub fn attachments(&self) -> &[NetworkAttachment] {
        let own = &self.task_template.networks;
        if own.is_empty() { &self.networks } else { own }
    }
}

impl TaskSpec {
    /// Returns the container, or Docker's error for a task without one.
    pub fn container(&self) -> Result<&ContainerSpec> {
        let missing = || Error::new(400, "mismatched Runtime and *Spec fields");
        self.container_spec.as_ref().ok_or_else(missing)
    }
}

/// A reference to a secret or a config.
pub(crate) struct FileReference<'a> {
    pub(crate) kind: crate::Kind,
    pub(crate) id: &'a str,
    pub(crate) name: &'a str,
    pub(crate) file: Option<&'a File>,
    /// Whether it is for the runtime, and so needs no file.
    pub(crate) is_for_runtime: bool,
}

impl FileReference<'_> {
    /// Returns the file's absolute path in the container.
    pub(crate) fn path(&self) -> Option<String> {
        let directory = if self.kind == crate::Kind::Secret { "/run/secrets" } else { "/" };
        Some(std::path::Path::new(directory).join(&self.file?.name).display().to_string())
    }
}

impl ContainerSpec {
    /// Returns the references to secrets, and then those to configs.
    pub(crate) fn references(&self) -> impl Iterator<Item = FileReference<'_>> {
        let secrets =
            self.secrets.iter().map(|SecretReference { file, secret_id, secret_name }| {
                FileReference {
                    kind: crate::Kind::Secret,
                    id: secret_id,
                    name: secret_name,
                    file: file.as_ref(),
                    is_for_runtime: false,
                }
            });
        let configs = self.configs.iter().map(|reference| {
            let ConfigReference { file, runtime, config_id, config_name } = reference;
            FileReference {
                kind: crate::Kind::Config,
                id: config_id,
                name: config_name,
                file: file.as_ref(),
                is_for_runtime: runtime.is_some(),
            }
        });
        secrets.chain(configs)
    }
}

impl RestartPolicy {
    pub(crate) fn delay(&self) -> Duration {
        duration(self.delay.unwrap_or(FIVE_SECONDS_NS))
    }
}

impl UpdateConfig {
    /// Returns the policy of a service that states none.
    pub(crate) fn implicit() -> Self {
        Self { parallelism: 1, ..Self::default() }
    }

    pub(crate) fn monitor(&self) -> Duration {
        duration(self.monitor.unwrap_or(FIVE_SECONDS_NS))
    }
}
