//! A container's configuration, and the files on the node that it refers to.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use isopod_base::files::FileError;
use isopod_cri::v1;
use isopod_kube_client::Key;
use isopod_kube_pods::{
    ContainerSpec, Downward, Environment, Observation, Pod, SourceData, environment_sources,
};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{MountPropagation, RecursiveReadOnly, VolumeDevice, VolumeMount};
use isopod_kube_volumes::bind_subpath;

use super::{
    Error, annotations, container_resources, env_files, log_path, pod_labels, security,
    termination_log,
};
use crate::devices::ContainerEdits;
use crate::stock_paths::StockPaths;
use crate::volumes::Volumes;
use crate::worker::Worker;
use crate::{blocking, sources};

/// The longest wait for the first list of Services, from which a container gets variables.
const SERVICES_PATIENCE: Duration = Duration::from_secs(5);

/// The processors' counts of thermal events. They are masked, because with them one container could
/// watch another's load.
static THERMAL_COUNTERS: LazyLock<Vec<String>> = LazyLock::new(|| {
    thermal_counters().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot find the thermal counters, so containers can read them");
        Vec::new()
    })
});

/// The inputs of one container's configuration.
pub(crate) struct ContainerRequest<'a> {
    pub(crate) worker: &'a Worker,
    pub(crate) pod: &'a Pod,
    pub(crate) spec: &'a ContainerSpec,
    pub(crate) observed: &'a Observation,
    pub(crate) volumes: &'a Volumes,
    pub(crate) devices: &'a [ContainerEdits],
    pub(crate) image: &'a v1::Image,
    /// The images that the container mounts, by the names of their volumes.
    pub(crate) image_volumes: &'a BTreeMap<String, v1::ImageSpec>,
    pub(crate) users: &'a v1::UserNamespace,
    pub(crate) attempt: u32,
    pub(crate) crashes: u32,
}

impl ContainerRequest<'_> {
    pub(crate) async fn build(&self) -> Result<v1::ContainerConfig, Error> {
        let Self { worker, pod, spec, image, attempt, .. } = *self;
        let ContainerSpec {
            name,
            image: image_name,
            command,
            args,
            working_dir,
            volume_mounts,
            volume_devices,
            termination_message_path,
            stdin,
            stdin_once,
            tty,
            // These have a step of their own below.
            env: _,
            env_from: _,
            resources: _,
            security_context: _,
            lifecycle: _,
            // The sandbox has the ports, and the worker acts on the rest.
            ports: _,
            image_pull_policy: _,
            liveness_probe: _,
            readiness_probe: _,
            startup_probe: _,
            resize_policy: _,
            restart_policy: _,
            restart_policy_rules: _,
            termination_message_policy: _,
            // `Pod::unsupported` has decided on these.
            other: _,
        } = spec;

        let environment = self.environment().await?;
        let expand = |words: &[String]| words.iter().map(|word| environment.expand(word)).collect();

        let mounts =
            self.mounts(name, volume_mounts, termination_message_path, &environment).await?;
        // The kubelet checks this last, which decides the error of a container with two faults.
        let security = self.security()?;

        let mut labels = pod_labels(pod);
        labels.insert("io.kubernetes.container.name".into(), name.clone());
        let mut config = v1::ContainerConfig {
            metadata: Some(v1::ContainerMetadata { name: name.clone(), attempt }),
            image: Some(v1::ImageSpec {
                image: image.id.clone(),
                user_specified_image: image_name.clone(),
                ..Default::default()
            }),
            command: expand(command),
            args: expand(args),
            working_dir: working_dir.clone(),
            envs: environment
                .0
                .into_iter()
                .map(|(key, value)| v1::KeyValue { key, value })
                .collect(),
            mounts,
            devices: volume_devices.iter().map(|it| self.device(it)).collect::<Result<_, _>>()?,
            labels,
            annotations: self.annotations(),
            log_path: log_path(name, attempt),
            stdin: *stdin,
            stdin_once: *stdin_once,
            tty: *tty,
            linux: Some(v1::LinuxContainerConfig {
                resources: Some(container_resources(&worker.agent, pod, spec)),
                security_context: Some(security),
            }),
            ..Default::default()
        };

        self.devices.iter().for_each(|edits| edits.apply(&mut config));
        super::docker::apply(pod, spec, &mut config)?;
        // With ID-mapped mounts, a file has the same owner in the pod as on the node.
        for mount in &mut config.mounts {
            mount.uid_mappings.clone_from(&self.users.uids);
            mount.gid_mappings.clone_from(&self.users.gids);
        }
        Ok(config)
    }

    fn annotations(&self) -> BTreeMap<String, String> {
        let Self { worker, pod, spec, attempt, crashes, .. } = *self;
        let mut entries = annotations::of_run(pod, spec, &worker.pod_ips(), attempt, crashes);
        if !self.image_volumes.is_empty() {
            let ids = Vec::from_iter(self.image_volumes.values().map(|it| it.image.as_str()));
            entries.insert(annotations::MOUNTED_IMAGES.into(), ids.join(","));
        }
        if let epoch @ 1.. = self.observed.epoch(pod) {
            entries.insert(annotations::EPOCH.into(), epoch.to_string());
        }
        entries
    }

    /// Returns the mounts that a container asks for and those that the agent adds, and prepares
    /// their files on the node.
    async fn mounts(
        &self,
        container: &str,
        requests: &[VolumeMount],
        termination_path: &str,
        environment: &Environment,
    ) -> Result<Vec<v1::Mount>, Error> {
        let mut mounts = Vec::new();
        for (index, request) in requests.iter().enumerate() {
            mounts.push(self.volume_mount(container, index, request, environment).await?);
        }
        self.add_stock_paths(&mut mounts)?;

        let has_own_hosts = requests.iter().any(|it| it.mount_path == "/etc/hosts");
        mounts.extend(self.managed_mounts(container, has_own_hosts, termination_path)?);
        self.create_nested_mount_points(&mounts)?;
        Ok(mounts)
    }

    fn security(&self) -> Result<v1::LinuxContainerSecurityContext, Error> {
        let Self { pod, spec, image, .. } = *self;
        let options = &self.worker.agent.options;
        let host = security::Host {
            seccomp_directory: &options.root_directory.join("seccomp"),
            seccomp_default: options.seccomp_default,
            has_app_armor: has_app_armor(),
            masked_paths: &THERMAL_COUNTERS,
        };
        let mut context =
            security::of_container(pod.spec(), spec, image, &host).map_err(|violation| {
                Error::Security { violation, pod: pod.describe(), container: spec.name.clone() }
            })?;

        context.namespace_options.get_or_insert_default().userns_options = Some(self.users.clone());

        // An ephemeral container joins its target, unless the pod shares its processes anyway.
        if let Some(target) = pod.target_of(&spec.name)
            && let Some(namespaces) = &mut context.namespace_options
        {
            let run =
                self.observed.current(target).ok_or_else(|| Error::NoTarget(target.into()))?;
            if namespaces.pid() == v1::NamespaceMode::Container {
                namespaces.set_pid(v1::NamespaceMode::Target);
                namespaces.target_id = run.id.clone();
            }
        }
        Ok(context)
    }

    async fn environment(&self) -> Result<Environment, Error> {
        let agent = &self.worker.agent;
        // A static pod may be the API server itself.
        if !self.pod.is_static()
            && tokio::time::timeout(SERVICES_PATIENCE, agent.services.synced()).await.is_err()
        {
            return Err(Error::ServicesUnknown);
        }

        let mut data = SourceData::new();
        for (kind, name) in environment_sources(self.spec) {
            let object = sources::read_variables(self.worker, kind, &name).await?;
            data.extend(object.map(|object| ((kind, name), object)));
        }

        let mut services = agent.services.list_in(self.pod.namespace());
        services.extend(agent.services.get(&Key::new("default", "kubernetes")));
        let linked = self.pod.service_links(services.iter().map(|service| &**service));

        let pod_ips = self.worker.pod_ips();
        let machine = agent.machine.facts();
        let downward = Downward {
            pod: self.pod,
            pod_ips: &pod_ips,
            host_ips: &agent.host_ips,
            allocatable: &machine.allocatable,
        };
        let files = env_files::read_all(self.spec, self.volumes)?;
        let mut environment = downward.environment(self.spec, &data, &files, linked)?;

        // As with the kubelet, the container's own variables replace those of device plugins.
        for (name, value) in self.devices.iter().flat_map(|edits| &edits.envs) {
            if environment.0.iter().all(|(own, _)| own != name) {
                environment.0.push((name.clone(), value.clone()));
            }
        }
        Ok(environment)
    }

    async fn volume_mount(
        &self,
        container: &str,
        index: usize,
        request: &VolumeMount,
        environment: &Environment,
    ) -> Result<v1::Mount, Error> {
        let VolumeMount {
            name,
            mount_path,
            read_only,
            recursive_read_only,
            sub_path,
            sub_path_expr,
            mount_propagation,
            // `Pod::unsupported` refuses these.
            other: _,
        } = request;
        let subpath = match sub_path_expr.as_str() {
            "" => sub_path.clone(),
            expression => environment.expand_all(expression)?,
        };
        let source = match self.image_volumes.get(name) {
            Some(image) => image_source(name, image, &subpath)?,
            None => self.node_source(container, index, name, subpath).await?,
        };

        let propagation = match mount_propagation {
            Some(MountPropagation::HostToContainer) => {
                v1::MountPropagation::PropagationHostToContainer
            }
            Some(MountPropagation::Bidirectional) => v1::MountPropagation::PropagationBidirectional,
            Some(MountPropagation::None | MountPropagation::Other(_)) | None => {
                v1::MountPropagation::PropagationPrivate
            }
        };
        let is_possible = self.worker.agent.runtime.has_recursive_read_only();
        let recursive_read_only = match recursive_read_only {
            None | Some(RecursiveReadOnly::Disabled) => false,
            Some(RecursiveReadOnly::IfPossible) => is_possible,
            Some(_) if is_possible => true,
            Some(_) => return Err(Error::NoRecursiveReadOnly(name.clone())),
        };

        Ok(v1::Mount {
            container_path: Path::new("/").join(mount_path).display().to_string(),
            readonly: *read_only || source.readonly,
            propagation: propagation.into(),
            recursive_read_only,
            ..source
        })
    }

    /// Returns the source of a container's mount number `index`, for a volume on the node.
    async fn node_source(
        &self,
        container: &str,
        index: usize,
        name: &str,
        subpath: String,
    ) -> Result<v1::Mount, Error> {
        let volume = self.volumes.get(name).filter(|volume| !volume.is_block);
        let volume = volume.ok_or_else(|| Error::NoVolume {
            volume: name.to_owned(),
            container: container.to_owned(),
        })?;

        let mut source = volume.path.clone();
        if !subpath.is_empty() {
            let target = self.worker.directory.subpath(name, container, index);
            let bind = move || bind_subpath(&source, subpath.as_ref(), &target).map(|()| target);
            source = blocking(bind).await.map_err(|error| Error::Subpath {
                volume: name.to_owned(),
                container: container.to_owned(),
                source: Box::new(error),
            })?;
        }

        Ok(v1::Mount {
            host_path: source.display().to_string(),
            readonly: volume.is_read_only,
            selinux_relabel: volume.is_owned,
            ..Default::default()
        })
    }

    /// Adds the mounts that a manifest written for the kubelet's usual host paths needs on a node
    /// with other paths. `mounts` has one entry for each of the container's `volumeMounts`.
    fn add_stock_paths(&self, mounts: &mut Vec<v1::Mount>) -> Result<(), FileError> {
        let paths = StockPaths::new(&self.worker.agent.options);
        let mut companions = Vec::new();
        for (request, mount) in self.spec.volume_mounts.iter().zip(&*mounts) {
            let volume = self.pod.spec().volumes.iter().find(|it| it.name == request.name);
            let Some(source) = volume.and_then(|volume| volume.host_path.as_deref()) else {
                continue;
            };
            // A container that has only a part of the volume must not get the whole.
            if request.sub_path.is_empty() && request.sub_path_expr.is_empty() {
                let named = Path::new(&source.path);
                paths.create_folders(named).map_err(FileError::at("create folders in", named))?;
                companions.extend(paths.companions(named, mount));
            }
        }

        for companion in companions {
            let target = Path::new(&companion.container_path);
            if mounts.iter().all(|mount| Path::new(&mount.container_path) != target) {
                mounts.push(companion);
            }
        }
        Ok(())
    }

    /// Creates the mount points that lie in projected volumes. The runtime cannot, because it
    /// mounts those read-only.
    fn create_nested_mount_points(
        &self,
        mounts: &[v1::Mount],
    ) -> Result<(), isopod_kube_volumes::Error> {
        for inner in mounts {
            let Some((outer, path)) = enclosing_mount(inner, mounts) else { continue };

            let volume = Path::new(&outer.host_path);
            if self.volumes.is_projected(volume) {
                // A source that cannot be examined gets a file as its mount point. If that is the
                // wrong type, the runtime's mount fails and reports it.
                let is_directory = inner.image.is_some() || Path::new(&inner.host_path).is_dir();
                isopod_kube_volumes::create_mount_point(volume, path, is_directory)?;
            }
        }
        Ok(())
    }

    fn device(&self, request: &VolumeDevice) -> Result<v1::Device, Error> {
        let VolumeDevice { name, device_path, other: _ } = request;
        let volume = self.volumes.get(name).filter(|volume| volume.is_block);
        let volume = volume.ok_or_else(|| Error::NotBlock(name.clone()))?;
        Ok(v1::Device {
            container_path: device_path.clone(),
            host_path: volume.path.display().to_string(),
            permissions: if volume.is_read_only { "r" } else { "mrw" }.to_owned(),
        })
    }

    /// Writes `/etc/hosts` and the termination log, and creates the log's directory.
    fn managed_mounts(
        &self,
        name: &str,
        has_own_hosts: bool,
        termination_path: &str,
    ) -> Result<Vec<v1::Mount>, FileError> {
        let worker = self.worker;
        let logs = worker.log_directory.join(name);
        fs::create_dir_all(&logs).map_err(FileError::at("create", &logs))?;

        let mut mounts = Vec::new();
        if !has_own_hosts {
            let node_hosts = crate::read_host_file(Path::new("/etc/hosts"));
            let domain = &worker.agent.options.cluster_domain;
            let mut hosts = self.pod.hosts_file(&worker.pod_ips(), domain, &node_hosts);
            hosts.push_str(&super::docker::gateway_hosts(self.pod, &worker.agent.host_ips));
            let file = write(worker.directory.path().join("etc-hosts"), &hosts, 0o644)?;
            mounts.push(mount(&file, "/etc/hosts"));
        }
        if !termination_path.is_empty() {
            let file = write(termination_log(&worker.directory, name, self.attempt), "", 0o666)?;
            mounts.push(mount(&file, termination_path));
        }
        Ok(mounts)
    }
}

/// Returns whether the kernel has AppArmor enabled. If the flag cannot be read, the answer is no.
/// That is safe, because a container that asks for a profile is then refused.
fn has_app_armor() -> bool {
    fs::read("/sys/module/apparmor/parameters/enabled").is_ok_and(|flag| flag.starts_with(b"Y"))
}

/// Returns the `thermal_throttle` directory of each processor that has one.
fn thermal_counters() -> std::io::Result<Vec<String>> {
    let mut counters = Vec::new();
    for entry in fs::read_dir("/sys/devices/system/cpu")? {
        let path = entry?.path().join("thermal_throttle");
        // Most entries have no such directory, and some are files. What the agent cannot see in
        // sysfs, a container cannot see either.
        if path.exists() {
            counters.push(path.display().to_string());
        }
    }
    Ok(counters)
}

/// Returns the innermost mount that `inner` lies below, and the path of `inner` within that mount.
fn enclosing_mount<'a>(
    inner: &'a v1::Mount,
    mounts: &'a [v1::Mount],
) -> Option<(&'a v1::Mount, &'a Path)> {
    let target = Path::new(&inner.container_path);
    let enclosing = mounts.iter().filter_map(|outer| {
        let rest = target.strip_prefix(&outer.container_path).ok()?;
        (!rest.as_os_str().is_empty()).then_some((outer, rest))
    });
    enclosing.min_by_key(|(_, rest)| rest.components().count())
}

/// Returns the source of a mount for an image volume.
fn image_source(volume: &str, image: &v1::ImageSpec, subpath: &str) -> Result<v1::Mount, Error> {
    // The API server cannot check what a `subPathExpr` expands to.
    let steps = Vec::from_iter(subpath.split('/').filter(|step| !["", "."].contains(step)));
    if subpath.starts_with('/') || steps.contains(&"..") {
        return Err(Error::ImageSubpath { volume: volume.to_owned(), path: subpath.to_owned() });
    }

    Ok(v1::Mount {
        image: Some(image.clone()),
        image_sub_path: steps.join("/"),
        readonly: true,
        ..Default::default()
    })
}

/// Writes a file in place, because running containers may have it mounted.
fn write(path: PathBuf, content: &str, mode: u32) -> Result<PathBuf, FileError> {
    // A file that cannot be read is written again, and that write reports any lasting fault.
    let is_current = fs::metadata(&path).is_ok_and(|it| it.len() == content.len() as u64)
        && fs::read(&path).is_ok_and(|old| old == content.as_bytes());
    fs::create_dir_all(path.parent().unwrap_or(&path))
        .and_then(|()| if is_current { Ok(()) } else { fs::write(&path, content) })
        .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(mode)))
        .map_err(FileError::at("write", &path))?;
    Ok(path)
}

fn mount(source: &Path, target: &str) -> v1::Mount {
    v1::Mount {
        container_path: Path::new("/").join(target).display().to_string(),
        host_path: source.display().to_string(),
        selinux_relabel: true,
        ..Default::default()
    }
}
