//! The decisions on a container's fields.

use isopod_kube_types::core::{
    self, EnvFromSource, HTTPGetAction, Lifecycle, LifecycleHandler, MountPropagation, Probe,
    Protocol, PullPolicy, RecursiveReadOnly, ResourceRequirements, RestartPolicy,
    TerminationMessagePolicy, UriScheme, VolumeMount,
};

use super::Unsupported;
use crate::pod::{ContainerSpec, Role};
use crate::restart::Rule;

impl Unsupported {
    pub(super) fn container(&mut self, role: Role, spec: &ContainerSpec) {
        let ContainerSpec {
            // CRI's container configuration.
            command: _,
            args: _,
            working_dir: _,
            volume_devices: _,
            termination_message_path: _,
            stdin: _,
            stdin_once: _,
            tty: _,
            // Pulls and resizes.
            image: _,
            resize_policy: _,

            name,
            ports,
            env,
            env_from,
            resources,
            image_pull_policy,
            termination_message_policy,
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

        let is_unknown = matches!(restart_policy, Some(RestartPolicy::Other(_)));
        self.ignore_if(is_unknown, path, "restartPolicy");
        let is_unknown = restart_policy_rules.iter().any(|rule| Rule::parse(rule).is_none());
        self.ignore_if(is_unknown, path, "restartPolicyRules");
        self.ignore_unknown(path, other);

        let is_unknown = matches!(image_pull_policy, Some(PullPolicy::Other(_)));
        self.ignore_if(is_unknown, path, "imagePullPolicy");
        let is_unknown =
            matches!(termination_message_policy, Some(TerminationMessagePolicy::Other(_)));
        self.ignore_if(is_unknown, path, "terminationMessagePolicy");

        self.resources(path, resources);
        ports.iter().for_each(|port| self.port(path, port));
        for EnvFromSource { prefix: _, config_map_ref: _, secret_ref: _, other } in env_from {
            self.refuse_unknown(&format!("{path}.envFrom"), other);
        }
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
        if let Some(lifecycle) = lifecycle {
            self.lifecycle(&format!("{path}.lifecycle"), lifecycle);
        }
        if let Some(context) = security_context {
            self.container_security(&format!("{path}.securityContext"), context);
        }
    }

    fn resources(&mut self, path: &str, resources: &ResourceRequirements) {
        // A container can only name the claims of its pod, which are refused.
        let ResourceRequirements { limits: _, requests: _, claims: _, other } = resources;
        self.ignore_unknown(&format!("{path}.resources"), other);
    }

    fn port(&mut self, path: &str, port: &core::ContainerPort) {
        let is_unknown = matches!(port.protocol, Some(Protocol::Other(_)));
        self.ignore_if(is_unknown && port.host_port > 0, path, "ports.hostPort");
        self.ignore_unknown(&format!("{path}.ports"), &port.other);
    }

    fn variable_source(&mut self, path: &str, source: &core::EnvVarSource) {
        let core::EnvVarSource {
            field_ref: _,
            resource_field_ref: _,
            config_map_key_ref: _,
            secret_key_ref: _,
            file_key_ref: _,
            other,
        } = source;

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
        // An unknown option of a mount, such as `bindMountOptions`, is likely to restrict access.
        self.refuse_unknown(&path, other);
    }

    fn probe(&mut self, path: &str, probe: &Probe) {
        let Probe {
            exec: _,
            tcp_socket: _,
            initial_delay_seconds: _,
            timeout_seconds: _,
            period_seconds: _,
            success_threshold: _,
            failure_threshold: _,
            termination_grace_period_seconds: _,
            grpc,
            http_get,
            other,
        } = probe;

        self.request(path, http_get.as_deref());
        grpc.iter().for_each(|it| self.ignore_unknown(&format!("{path}.grpc"), &it.other));
        self.ignore_unknown(path, other);
    }

    fn lifecycle(&mut self, path: &str, lifecycle: &Lifecycle) {
        let Lifecycle { post_start, pre_stop, stop_signal, other } = lifecycle;
        self.ignore_if(stop_signal.is_some(), path, "stopSignal");
        self.ignore_unknown(path, other);

        for (field, hook) in [("postStart", post_start), ("preStop", pre_stop)] {
            let Some(hook) = hook.as_deref() else { continue };
            // A `tcpSocket` hook fails when it runs, as with the kubelet.
            let LifecycleHandler { exec: _, sleep: _, tcp_socket: _, http_get, other } = hook;
            let path = format!("{path}.{field}");
            self.request(&path, http_get.as_deref());
            self.ignore_unknown(&path, other);
        }
    }

    fn request(&mut self, path: &str, action: Option<&HTTPGetAction>) {
        let Some(HTTPGetAction { path: _, port: _, host: _, http_headers: _, scheme, other }) =
            action
        else {
            return;
        };

        // Falling back to plain HTTP for an unknown scheme could expose the headers.
        if let Some(UriScheme::Other(scheme)) = scheme {
            self.refused.push(format!("{path}.httpGet.scheme: {scheme}"));
        }
        self.ignore_unknown(&format!("{path}.httpGet"), other);
    }
}
