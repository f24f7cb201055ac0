//! The fields of ContainerInfo: the image, Docker's settings and Linux's.

use isopod_kube_types::core::{Capabilities, LocalObjectReference, PullPolicy, SeccompProfileType};

use super::network::Network;
use super::pod::{insert, seccomp};
use super::volumes::check_driver;
use super::{Draft, Translation};
use crate::error::{Checked, FieldError, refuse, require};
use crate::messages::{
    self, ContainerInfo, ContainerType, DockerImage, DockerInfo, DockerNetwork, Image, IpcMode,
    LinuxInfo, MesosInfo, Seccomp, SecretReference,
};

impl<'a> Translation<'a> {
    pub(super) fn add_container_info(
        &mut self,
        info: &'a ContainerInfo,
        draft: &mut Draft<'a>,
    ) -> Checked<()> {
        let ContainerInfo {
            r#type,
            volumes,
            docker,
            hostname,
            mesos: MesosInfo { image },
            network_infos,
            linux_info,
            rlimit_info,
            tty_info,
        } = info;
        refuse(rlimit_info, "rlimit_info")?;
        draft.is_docker = *r#type == ContainerType::Docker;
        let problem = "this field is required for the type DOCKER";
        require(!draft.is_docker || docker.is_some(), "docker", problem)?;

        draft.container.tty = tty_info.is_some();
        draft.mappings = self.add_networks(network_infos)?;
        if let Some(hostname) = hostname {
            self.spec.hostname.clone_from(hostname);
        }
        self.add_linux_info(linux_info, draft).map_err(|error| error.within("linux_info"))?;

        if let Some(image) = image {
            self.add_image(image, draft).map_err(|error| error.within("mesos.image"))?;
        }
        if let Some(docker) = docker {
            if image.is_some() {
                self.ignore("container.mesos.image", "container.docker names the image");
            }
            self.add_docker(docker, draft).map_err(|error| error.within("docker"))?;
        }

        // With a volume driver, Docker takes a relative host path for the name of a volume.
        let has_driver = docker.as_ref().is_some_and(|docker| docker.volume_driver.is_some());
        for (index, volume) in volumes.iter().enumerate() {
            self.add_volume(volume, has_driver, draft)
                .map_err(|error| error.within(&format!("volumes[{index}]")))?;
        }
        Ok(())
    }

    fn add_image(&mut self, image: &Image, draft: &mut Draft<'a>) -> Checked<()> {
        let Image { r#type: _ /* told by the field that is set */, appc, docker, cached } = image;
        refuse(appc, "appc")?;
        let Some(DockerImage { name, credential, config }) = docker else {
            return Err(FieldError::new("docker", "this field is required"));
        };
        refuse(credential, "docker.credential")?;

        if let Some(login) = config {
            let SecretReference { name, key } = self.site.secret("docker.config", login)?;
            let reference = LocalObjectReference { name: name.clone(), ..Default::default() };
            insert(&mut self.spec.image_pull_secrets, reference);
            if key.as_deref().is_some_and(|key| !matches!(key, ".dockerconfigjson" | ".dockercfg"))
            {
                let field = "container.mesos.image.docker.config.reference.key";
                self.ignore(field, "the type of the Secret decides its key");
            }
        }
        draft.set_image(name, *cached == Some(false));
        Ok(())
    }

    fn add_docker(&mut self, docker: &'a DockerInfo, draft: &mut Draft<'a>) -> Checked<()> {
        let DockerInfo {
            image,
            network,
            port_mappings,
            privileged,
            parameters,
            force_pull_image,
            volume_driver,
        } = docker;
        check_driver("volume_driver", volume_driver.as_deref())?;
        draft.set_image(image, *force_pull_image);
        draft.mappings.extend(port_mappings);

        match network {
            None => {}
            Some(DockerNetwork::Host) => self.network = Network::Host,
            Some(DockerNetwork::Bridge | DockerNetwork::User) => self.network = Network::Pod,
            Some(DockerNetwork::None) => {
                let problem = "NONE is not supported; use a NetworkPolicy";
                return Err(FieldError::new("network", problem));
            }
        }
        if *privileged {
            self.site.require_authentication("privileged")?;
            draft.security.privileged = Some(true);
        }
        parameters.iter().try_for_each(|parameter| self.add_parameter(parameter, draft))
    }

    fn add_linux_info(&mut self, info: &LinuxInfo, draft: &mut Draft<'a>) -> Checked<()> {
        let LinuxInfo {
            capability_info,
            bounding_capabilities,
            effective_capabilities,
            share_pid_namespace,
            seccomp: Seccomp { profile_name, unconfined },
            ipc_mode,
            shm_size,
            share_cgroups,
        } = info;
        refuse(bounding_capabilities, "bounding_capabilities")?;
        refuse(profile_name, "seccomp.profile_name")?;

        let security = &mut draft.security;
        if let Some(wanted) = effective_capabilities.as_ref().or(capability_info.as_ref()) {
            let messages::Capabilities { capabilities: add } = wanted.clone();
            if !add.is_empty() {
                self.site.require_authentication("effective_capabilities")?;
            }
            security.capabilities = Some(Box::new(Capabilities {
                add,
                drop: vec!["ALL".into()],
                ..Default::default()
            }));
        }
        if *unconfined {
            self.site.require_authentication("seccomp.unconfined")?;
            security.seccomp_profile = Some(seccomp(SeccompProfileType::Unconfined));
        }
        if let Some(mib) = shm_size {
            self.mount_memory("/dev/shm", Some(format!("{mib}Mi")), draft)?;
        }
        if capability_info.is_some() && effective_capabilities.is_some() {
            self.ignore(
                "container.linux_info.capability_info",
                "effective_capabilities replaces it",
            );
        }

        // The parent of a group's task is its pod, and that of any other is the host.
        let shares_with_parent = self.site.default_executor().is_some();
        let shares_ipc = ipc_mode.map(|mode| mode == IpcMode::ShareParent);
        for (field, shares) in
            [("share_pid_namespace", *share_pid_namespace), ("ipc_mode", shares_ipc)]
        {
            if shares.is_some_and(|shares| shares != shares_with_parent) {
                let reason = "the containers of a pod share this namespace, and the host does not";
                self.ignore(&format!("container.linux_info.{field}"), reason);
            }
        }
        if *share_cgroups {
            self.ignore("container.linux_info.share_cgroups", "each task has its own limits");
        }
        Ok(())
    }
}

impl Draft<'_> {
    fn set_image(&mut self, name: &str, always_pull: bool) {
        self.has_image = true;
        name.clone_into(&mut self.container.image);
        self.container.image_pull_policy =
            Some(if always_pull { PullPolicy::Always } else { PullPolicy::IfNotPresent });
    }
}
