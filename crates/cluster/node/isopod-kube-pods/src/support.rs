//! The decision on each field of a pod: used, refused, or reported as ignored.
//!
//! Each struct is taken apart without `..`, so a field that Kubernetes adds does not compile until
//! someone decides about it. A field bound to `_` is used, and the comment says where.

use isopod_kube_types::core::{
    self, AppArmorProfile, AppArmorProfileType, EphemeralContainer, Lifecycle, MountPropagation,
    PodSecurityContext, PodSpec, Probe, RecursiveReadOnly, RestartPolicy, SeccompProfile,
    SeccompProfileType, SecurityContext, SupplementalGroupsPolicy, VolumeMount,
    WindowsSecurityContextOptions,
};
use isopod_kube_types::{DecodeError, Json, OtherFields};

use crate::{Pod, Role};

/// A container of any role. An ephemeral one has all fields of the others, and a target.
#[doc(hidden)]
pub type ContainerSpec = EphemeralContainer;

/// The parts of a pod that this node does not carry out.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unsupported {
    /// Those without which the pod would be less confined, or could not work.
    pub refused: Vec<String>,
    /// The paths of fields that the pod runs without.
    pub ignored: Vec<String>,
}

impl Pod {
    /// Returns the spec as a type.
    #[doc(hidden)]
    pub fn typed_spec(&self) -> Result<PodSpec, DecodeError> {
        PodSpec::from_json(self.spec())
    }

    /// Returns the parts of the spec that this node does not carry out.
    pub fn unsupported(&self) -> Unsupported {
        let mut found = Unsupported::default();
        let mut review = || {
            found.pod(&self.typed_spec()?);
            for (role, spec) in self.containers() {
                found.container(role, &ContainerSpec::from_json(spec)?);
            }
            Ok::<_, DecodeError>(())
        };
        if let Err(error) = review() {
            found.refused.push(format!("a spec that it cannot read: {error}"));
        }
        found
    }
}

impl Unsupported {
    fn pod(&mut self, spec: &PodSpec) {
        let PodSpec {
            // The planner.
            init_containers: _,
            containers: _,
            ephemeral_containers: _,
            restart_policy: _,
            termination_grace_period_seconds: _,
            active_deadline_seconds: _,
            readiness_gates: _,
            // `names`.
            dns_policy: _,
            dns_config: _,
            hostname: _,
            subdomain: _,
            set_hostname_as_fqdn: _,
            host_aliases: _,
            // The sandbox, the environment, pulls and cgroups.
            host_network: _,
            host_pid: _,
            host_ipc: _,
            share_process_namespace: _,
            runtime_class_name: _,
            enable_service_links: _,
            image_pull_secrets: _,
            overhead: _,
            resources: _,
            // A volume of an unknown type fails to mount, with an Event.
            volumes: _,
            service_account_name: _,
            // Admission and eviction on the node.
            os: _,
            node_name: _,
            node_selector: _,
            affinity: _,
            tolerations: _,
            priority: _,
            priority_class_name: _,
            // The API server and the scheduler have dealt with these.
            service_account: _,
            automount_service_account_token: _,
            scheduler_name: _,
            scheduling_gates: _,
            preemption_policy: _,
            topology_spread_constraints: _,

            host_users,
            resource_claims,
            hostname_override,
            security_context,
            other,
        } = spec;

        self.refuse_if(*host_users == Some(false), "user namespaces (hostUsers: false)");
        self.refuse_if(!resource_claims.is_empty(), "resource claims");
        self.ignore_if(hostname_override.is_some(), "spec", "hostnameOverride");
        self.ignore_unknown("spec", other);
        if let Some(context) = security_context {
            self.pod_security(context);
        }
    }

    fn pod_security(&mut self, context: &PodSecurityContext) {
        const PATH: &str = "spec.securityContext";
        let PodSecurityContext {
            // CRI's security contexts.
            se_linux_options: _,
            run_as_user: _,
            run_as_group: _,
            run_as_non_root: _,
            supplemental_groups: _,
            sysctls: _,
            // Volumes. The runtime relabels them, which is the policy `Recursive`.
            fs_group: _,
            fs_group_change_policy: _,

            se_linux_change_policy,
            supplemental_groups_policy,
            windows_options,
            seccomp_profile,
            app_armor_profile,
            other,
        } = context;

        let wants_mount_option = se_linux_change_policy.as_deref() == Some("MountOption");
        self.ignore_if(wants_mount_option, PATH, "seLinuxChangePolicy");
        if let Some(SupplementalGroupsPolicy::Other(policy)) = supplemental_groups_policy {
            self.refused.push(format!("{PATH}.supplementalGroupsPolicy: {policy}"));
        }
        self.windows(PATH, windows_options.as_deref());
        self.profiles(PATH, seccomp_profile.as_deref(), app_armor_profile.as_deref());
        self.refuse_unknown(PATH, other);
    }

    fn container(&mut self, role: Role, spec: &ContainerSpec) {
        let ContainerSpec {
            // CRI's container configuration.
            command: _,
            args: _,
            working_dir: _,
            ports: _,
            env_from: _,
            volume_devices: _,
            termination_message_path: _,
            stdin: _,
            stdin_once: _,
            tty: _,
            target_container_name: _,
            // Pulls, cgroups, resizes and statuses.
            image: _,
            image_pull_policy: _,
            resources: _,
            resize_policy: _,
            termination_message_policy: _,

            name,
            env,
            restart_policy,
            restart_policy_rules,
            volume_mounts,
            liveness_probe,
            readiness_probe,
            startup_probe,
            lifecycle,
            security_context,
            other,
        } = spec;
        let path = &format!("spec.{}{{{name}}}", role.spec_field());

        let is_sidecar = role == Role::Sidecar && *restart_policy == Some(RestartPolicy::Always);
        self.ignore_if(restart_policy.is_some() && !is_sidecar, path, "restartPolicy");
        self.ignore_if(!restart_policy_rules.is_empty(), path, "restartPolicyRules");
        self.ignore_unknown(path, other);

        for source in env.iter().filter_map(|variable| variable.value_from.as_deref()) {
            self.variable_source(path, source);
        }
        for mount in volume_mounts {
            self.mount(path, mount);
        }
        for (field, probe) in [
            ("livenessProbe", liveness_probe),
            ("readinessProbe", readiness_probe),
            ("startupProbe", startup_probe),
        ] {
            probe.iter().for_each(|probe| self.probe(&format!("{path}.{field}"), probe));
        }
        if let Some(Lifecycle { post_start: _, pre_stop: _, stop_signal, other }) =
            lifecycle.as_deref()
        {
            self.ignore_if(stop_signal.is_some(), path, "lifecycle.stopSignal");
            self.ignore_unknown(&format!("{path}.lifecycle"), other);
        }
        if let Some(context) = security_context {
            self.container_security(&format!("{path}.securityContext"), context);
        }
    }

    fn variable_source(&mut self, path: &str, source: &core::EnvVarSource) {
        let core::EnvVarSource {
            field_ref: _,
            resource_field_ref: _,
            config_map_key_ref: _,
            secret_key_ref: _,
            file_key_ref,
            other,
        } = source;

        self.refuse_if(file_key_ref.is_some(), "variables from files (fileKeyRef)");
        self.refuse_unknown(&format!("{path}.env.valueFrom"), other);
    }

    fn mount(&mut self, path: &str, mount: &VolumeMount) {
        let VolumeMount {
            name: _,
            read_only: _,
            mount_path: _,
            sub_path: _,
            sub_path_expr: _,
            recursive_read_only,
            mount_propagation,
            other,
        } = mount;
        let path = format!("{path}.volumeMounts");

        if let Some(RecursiveReadOnly::Other(mode)) = recursive_read_only {
            self.refused.push(format!("{path}.recursiveReadOnly: {mode}"));
        }
        if let Some(MountPropagation::Other(mode)) = mount_propagation {
            self.refused.push(format!("{path}.mountPropagation: {mode}"));
        }
        // Options of a mount, such as noexec, are guards.
        self.refuse_unknown(&path, other);
    }

    fn probe(&mut self, path: &str, probe: &Probe) {
        let Probe {
            exec: _,
            http_get: _,
            tcp_socket: _,
            grpc: _,
            initial_delay_seconds: _,
            timeout_seconds: _,
            period_seconds: _,
            success_threshold: _,
            failure_threshold: _,
            termination_grace_period_seconds: _,
            other,
        } = probe;
        self.ignore_unknown(path, other);
    }

    fn container_security(&mut self, path: &str, context: &SecurityContext) {
        let SecurityContext {
            // CRI's security context. An unknown `procMount` keeps the masks.
            capabilities: _,
            privileged: _,
            se_linux_options: _,
            run_as_user: _,
            run_as_group: _,
            run_as_non_root: _,
            read_only_root_filesystem: _,
            allow_privilege_escalation: _,
            proc_mount: _,

            windows_options,
            seccomp_profile,
            app_armor_profile,
            other,
        } = context;

        self.windows(path, windows_options.as_deref());
        self.profiles(path, seccomp_profile.as_deref(), app_armor_profile.as_deref());
        self.refuse_unknown(path, other);
    }

    /// Charts for both systems set Windows' options, which mean nothing on Linux.
    fn windows(&mut self, path: &str, options: Option<&WindowsSecurityContextOptions>) {
        let is_host_process = options.is_some_and(|it| it.host_process == Some(true));
        self.ignore_if(is_host_process, path, "windowsOptions.hostProcess");
    }

    fn profiles(
        &mut self,
        path: &str,
        seccomp: Option<&SeccompProfile>,
        app_armor: Option<&AppArmorProfile>,
    ) {
        if let Some(SeccompProfileType::Other(kind)) = seccomp.and_then(|it| it.r#type.as_ref()) {
            self.refused.push(format!("{path}.seccompProfile.type: {kind}"));
        }
        if let Some(AppArmorProfileType::Other(kind)) = app_armor.and_then(|it| it.r#type.as_ref())
        {
            self.refused.push(format!("{path}.appArmorProfile.type: {kind}"));
        }
    }

    fn refuse_if(&mut self, is_used: bool, feature: &str) {
        self.refused.extend(is_used.then(|| feature.to_owned()));
    }

    fn ignore_if(&mut self, is_set: bool, path: &str, field: &str) {
        self.ignored.extend(is_set.then(|| format!("{path}.{field}")));
    }

    /// Refuses the fields of a newer Kubernetes, where they are likely to guard something.
    fn refuse_unknown(&mut self, path: &str, fields: &OtherFields) {
        self.refused.extend(fields.iter().map(|(name, _)| format!("{path}.{name}")));
    }

    fn ignore_unknown(&mut self, path: &str, fields: &OtherFields) {
        self.ignored.extend(fields.iter().map(|(name, _)| format!("{path}.{name}")));
    }
}
