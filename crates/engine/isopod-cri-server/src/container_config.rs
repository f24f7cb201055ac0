//! Converts CRI's container configuration to the engine's.

use std::path::{Path, PathBuf};

use isopod_cri::Status;
use isopod_cri::v1::security_profile::ProfileType;
use isopod_cri::v1::{self, MountPropagation, NamespaceMode};
use isopod_engine::{
    ContainerConfig, CreateContainer, DeviceMapping, Healthcheck, HostConfig, IpcMode, Mount,
    MountKind, NetworkMode, PidMode, PodMember, UtsMode,
};
use isopod_oci::runtime::{Namespace, NamespaceKind};
use isopod_pods::{PidScope, Sandbox};

use crate::service::Result;
use crate::{id_mappings, resources};

type Security = v1::LinuxContainerSecurityContext;

/// Converts a configuration for a sandbox whose files are in `directory`.
pub(crate) fn convert(
    config: v1::ContainerConfig,
    sandbox: &Sandbox,
    directory: &Path,
) -> Result<(CreateContainer, PodMember)> {
    let linux = config.linux.clone().unwrap_or_default();
    let security = linux.security_context.unwrap_or_default();
    let limits = linux.resources.unwrap_or_default();
    check(&config, &security, sandbox)?;
    let mounts: Vec<_> = config.mounts.iter().map(mount).collect();
    let mut host = host_config(&security, sandbox)?;
    host.oom_score_adj = resources::oom_score_adj(limits.oom_score_adj);
    host.mounts = with_sandbox_files(&mounts, sandbox, directory, security.readonly_rootfs);
    host.resources.devices = config.devices.iter().map(device).collect();
    for requested in &config.cdi_devices {
        host.resources.devices.push(cdi_device(&requested.name)?);
    }
    let process = process_config(&config, &security, sandbox)?;
    let metadata = config.metadata.unwrap_or_default();
    let image = config.image.unwrap_or_default();
    let log_directory = &sandbox.config.log_directory;
    let has_log = !config.log_path.is_empty() && !log_directory.as_os_str().is_empty();
    let ambient = security.capabilities.iter().flat_map(|set| &set.add_ambient_capabilities);
    // The engine's unique names refuse a second container of the same name and attempt.
    let plain = metadata.name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', ".");
    let name = Some(format!("k8s_{plain}_{}_{}", &sandbox.id[..12], metadata.attempt));
    let member = PodMember {
        sandbox_id: sandbox.id.clone(),
        name: metadata.name,
        attempt: metadata.attempt,
        image: image.image,
        user_image: image.user_specified_image,
        labels: config.labels,
        annotations: config.annotations,
        mounts,
        namespaces: namespaces(&security, sandbox, directory),
        log_path: if has_log { log_directory.join(config.log_path) } else { PathBuf::new() },
        resources: resources::overlay(Default::default(), limits),
        strict_groups: security.supplemental_groups_policy()
            == v1::SupplementalGroupsPolicy::Strict,
        ambient_capabilities: ambient
            .map(|name| format!("CAP_{}", name.to_uppercase().trim_start_matches("CAP_")))
            .collect(),
        ..PodMember::default()
    };
    Ok((CreateContainer { name, config: process, host, ..Default::default() }, member))
}

/// Refuses settings that must not be ignored.
fn check(config: &v1::ContainerConfig, security: &Security, sandbox: &Sandbox) -> Result<()> {
    let refusal = if config.metadata.is_none() {
        "the container has no metadata"
    } else if security.privileged && !sandbox.config.privileged {
        "no privileged container allowed in sandbox"
    } else if config.mounts.iter().any(|mount| mount.recursive_read_only && !mount.readonly) {
        "a recursive read-only mount must be read-only"
    } else {
        let options = security.namespace_options.as_ref();
        return id_mappings::check_container(options, &config.mounts, sandbox.id_mappings());
    };
    Err(Status::invalid_argument(refusal))
}

fn process_config(
    config: &v1::ContainerConfig,
    security: &Security,
    sandbox: &Sandbox,
) -> Result<ContainerConfig> {
    let words = |words: &[String]| (!words.is_empty()).then(|| words.to_vec());
    let mut user =
        security.run_as_user.map_or(security.run_as_username.clone(), |id| id.value.to_string());
    if let Some(group) = security.run_as_group {
        if user.is_empty() {
            return Err(Status::invalid_argument("a group is specified without a user"));
        }
        user = format!("{user}:{}", group.value);
    }
    let pod = &sandbox.config;
    Ok(ContainerConfig {
        hostname: if pod.host_network { String::new() } else { pod.hostname.clone() },
        image: config.image.as_ref().map(|spec| spec.image.clone()).unwrap_or_default(),
        user,
        entrypoint: words(&config.command),
        cmd: words(&config.args),
        env: config.envs.iter().map(|pair| format!("{}={}", pair.key, pair.value)).collect(),
        working_dir: config.working_dir.clone(),
        tty: config.tty,
        open_stdin: config.stdin,
        stdin_once: config.stdin_once,
        // Kubernetes has probes of its own.
        healthcheck: Some(Healthcheck { test: vec!["NONE".into()], ..Default::default() }),
        stop_signal: match config.stop_signal() {
            v1::Signal::RuntimeDefault => String::new(),
            signal => signal.as_str_name().replace("PLUS", "+").replace("MINUS", "-"),
        },
        ..Default::default()
    })
}

fn host_config(security: &Security, sandbox: &Sandbox) -> Result<HostConfig> {
    let pod = &sandbox.config;
    let capabilities = security.capabilities.clone().unwrap_or_default();
    let options = security.namespace_options.clone().unwrap_or_default();
    let mut host = HostConfig {
        network_mode: if pod.host_network { NetworkMode::Host } else { NetworkMode::None },
        uts_mode: if pod.host_network { UtsMode::Host } else { UtsMode::Private },
        ipc_mode: if pod.host_ipc { IpcMode::Host } else { IpcMode::Private },
        pid_mode: match (options.pid(), pod.pid) {
            (NamespaceMode::Target, _) => PidMode::Container(options.target_id),
            (NamespaceMode::Node, _) | (NamespaceMode::Pod, PidScope::Node) => PidMode::Host,
            _ => PidMode::Private,
        },
        privileged: security.privileged,
        readonly_rootfs: security.readonly_rootfs,
        cap_add: [capabilities.add_capabilities, capabilities.add_ambient_capabilities].concat(),
        cap_drop: capabilities.drop_capabilities,
        group_add: security.supplemental_groups.iter().map(i64::to_string).collect(),
        security_opt: security_options(security)?,
        masked_paths: (!security.privileged).then(|| security.masked_paths.clone()),
        readonly_paths: (!security.privileged).then(|| security.readonly_paths.clone()),
        init: Some(false),
        ..Default::default()
    };
    host.log.driver = "none".into();
    if security.privileged {
        host.cgroupns_mode = isopod_engine::CgroupNamespace::Host;
    }
    // With the systemd driver the kubelet sends the whole path, whose last part names the slice.
    let slice = pod.cgroup_parent.rsplit('/').next().filter(|last| last.ends_with(".slice"));
    host.resources.cgroup_parent = slice.unwrap_or(&pod.cgroup_parent).to_owned();
    Ok(host)
}

fn security_options(security: &Security) -> Result<Vec<String>> {
    let mut options = vec![format!("no-new-privileges={}", security.no_new_privs)];
    let seccomp = security.seccomp.as_ref().filter(|_| !security.privileged);
    match seccomp.map(|profile| (profile.profile_type(), &profile.localhost_ref)) {
        None | Some((ProfileType::Unconfined, _)) => options.push("seccomp=unconfined".into()),
        Some((ProfileType::RuntimeDefault, _)) => {}
        Some((ProfileType::Localhost, path)) => {
            let profile = isopod_base::text::read(path).map_err(|error| {
                Status::invalid_argument(format!("cannot load seccomp profile {path:?}: {error}"))
            })?;
            options.push(format!("seccomp={profile}"));
        }
    }
    match security.apparmor.as_ref().map(|profile| (profile.profile_type(), &profile.localhost_ref))
    {
        None | Some((ProfileType::RuntimeDefault, _)) => {}
        Some((ProfileType::Unconfined, _)) => options.push("apparmor=unconfined".into()),
        Some((ProfileType::Localhost, name)) => options.push(format!("apparmor={name}")),
    }
    // The engine refuses a label where SELinux is enabled.
    if let Some(label) =
        security.selinux_options.as_ref().filter(|label| **label != Default::default())
    {
        options
            .push(format!("label={}:{}:{}:{}", label.user, label.role, label.r#type, label.level));
    }
    Ok(options)
}

fn namespaces(security: &Security, sandbox: &Sandbox, directory: &Path) -> Vec<Namespace> {
    let pod = &sandbox.config;
    let joins_pids =
        security.namespace_options.as_ref().is_none_or(|own| own.pid() == NamespaceMode::Pod);
    let joined = [
        (NamespaceKind::Network, !pod.host_network),
        (NamespaceKind::Uts, !pod.host_network),
        (NamespaceKind::Ipc, !pod.host_ipc),
        (NamespaceKind::Pid, joins_pids && pod.pid == PidScope::Pod),
        (NamespaceKind::User, sandbox.id_mappings().is_some()),
    ];
    let path = |kind: NamespaceKind| Some(directory.join(kind.proc_name()).display().to_string());
    joined
        .into_iter()
        .filter(|(_, joins)| *joins)
        .map(|(kind, _)| Namespace { kind, path: path(kind) })
        .collect()
}

fn mount(mount: &v1::Mount) -> Mount {
    let target = format!("/{}", mount.container_path.trim_matches('/'));
    if let Some(image) = mount.image.as_ref().filter(|spec| !spec.image.is_empty()) {
        let source = image.image.clone();
        let subpath = mount.image_sub_path.clone();
        return Mount {
            kind: MountKind::Image,
            source,
            target,
            subpath,
            read_only: true,
            ..Default::default()
        };
    }
    let propagation = match mount.propagation() {
        MountPropagation::PropagationPrivate => "rprivate",
        MountPropagation::PropagationHostToContainer => "rslave",
        MountPropagation::PropagationBidirectional => "rshared",
    };
    Mount {
        source: mount.host_path.clone(),
        target,
        read_only: mount.readonly,
        read_only_non_recursive: !mount.recursive_read_only,
        propagation: propagation.into(),
        create_mountpoint: true,
        ..Default::default()
    }
}

/// Adds the sandbox's `/etc` files and `/dev/shm`. Of two mounts at one path, the later wins.
fn with_sandbox_files(
    own: &[Mount],
    sandbox: &Sandbox,
    directory: &Path,
    read_only: bool,
) -> Vec<Mount> {
    let bind = |name: &str, parent: &str, read_only| Mount {
        source: directory.join(name).display().to_string(),
        target: format!("{parent}/{name}"),
        read_only,
        read_only_non_recursive: true,
        ..Default::default()
    };
    let files = ["hostname", "hosts", "resolv.conf"].map(|name| bind(name, "/etc", read_only));
    let shm = (!sandbox.config.host_ipc).then(|| bind("shm", "/dev", false));
    let mut mounts: Vec<Mount> = Vec::new();
    for mount in files.into_iter().chain(shm).chain(own.iter().cloned()) {
        mounts.retain(|earlier| earlier.target != mount.target);
        mounts.push(mount);
    }
    mounts
}

/// The engine takes a CDI name in the place of a device's path.
fn cdi_device(name: &str) -> Result<DeviceMapping> {
    let mapping = DeviceMapping {
        path_on_host: name.to_owned(),
        path_in_container: String::new(),
        cgroup_permissions: String::new(),
    };
    if mapping.cdi_name().is_none() {
        let problem = format!("CDI device {name:?} is not of the form VENDOR/CLASS=NAME");
        return Err(Status::invalid_argument(problem));
    }
    Ok(mapping)
}

fn device(device: &v1::Device) -> DeviceMapping {
    DeviceMapping {
        path_on_host: device.host_path.clone(),
        path_in_container: device.container_path.clone(),
        cgroup_permissions: device.permissions.clone(),
    }
}
