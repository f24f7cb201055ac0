//! Security contexts and namespaces. This module does no IO.

use std::path::Path;

use isopod_cri::v1::security_profile::ProfileType;
use isopod_cri::v1::{self, Int64Value, NamespaceMode};
use isopod_kube_pods::ContainerSpec;
use isopod_kube_types::core::{
    AppArmorProfile, AppArmorProfileType, PodSecurityContext, PodSpec, ProcMount, SELinuxOptions,
    SeccompProfile, SeccompProfileType, SecurityContext, SupplementalGroupsPolicy,
};
use isopod_oci::defaults::{MASKED_PATHS, READONLY_PATHS};

/// A reason not to start a container. The texts are the kubelet's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Violation {
    #[error("container's runAsUser breaks non-root policy")]
    RootUser,
    #[error("container has runAsNonRoot and image will run as root")]
    RootImage,
    #[error(
        "container has runAsNonRoot and image has non-numeric user ({0}), cannot verify user is non-root"
    )]
    NamedUser(String),
    #[error("Cannot enforce AppArmor: AppArmor is not enabled on the host")]
    NoAppArmor,
    #[error("the profile type {0:?} is not supported by this node")]
    UnknownProfile(String),
}

/// The node's part in a container's confinement.
pub(super) struct Host<'a> {
    /// The directory of `Localhost` seccomp profiles.
    pub(super) seccomp_directory: &'a Path,
    /// Whether a container that names no profile gets the runtime's.
    pub(super) seccomp_default: bool,
    pub(super) has_app_armor: bool,
    /// The paths to mask that depend on the hardware.
    pub(super) masked_paths: &'a [String],
}

pub(super) fn of_sandbox(
    pod: &PodSpec,
    users: v1::UserNamespace,
) -> v1::LinuxSandboxSecurityContext {
    let context = pod.security_context.as_deref().cloned().unwrap_or_default();
    let lasting = pod.init_containers.iter().chain(&pod.containers).map(|it| &it.security_context);
    let contexts = lasting.chain(pod.ephemeral_containers.iter().map(|it| &it.security_context));

    v1::LinuxSandboxSecurityContext {
        namespace_options: Some(v1::NamespaceOption {
            userns_options: Some(users),
            ..namespaces(pod)
        }),
        selinux_options: context.se_linux_options.as_deref().map(selinux),
        run_as_user: id(context.run_as_user),
        // CRI forbids a group without a user.
        run_as_group: id(context.run_as_user.and(context.run_as_group)),
        supplemental_groups: supplemental_groups(&context),
        supplemental_groups_policy: groups_policy(&context).into(),
        privileged: contexts.flatten().any(|it| it.privileged == Some(true)),
        seccomp: Some(profile(ProfileType::RuntimeDefault, String::new())),
        ..Default::default()
    }
}

/// Returns a container's context, in which its own settings replace its pod's.
pub(super) fn of_container(
    pod: &PodSpec,
    container: &ContainerSpec,
    image: &v1::Image,
    host: &Host<'_>,
) -> Result<v1::LinuxContainerSecurityContext, Violation> {
    let shared = pod.security_context.as_deref().cloned().unwrap_or_default();
    let SecurityContext {
        capabilities,
        privileged,
        se_linux_options,
        run_as_user,
        run_as_group,
        run_as_non_root,
        read_only_root_filesystem,
        allow_privilege_escalation,
        proc_mount,
        seccomp_profile,
        app_armor_profile,
        // `Pod::unsupported` has decided on these.
        windows_options: _,
        other: _,
    } = container.security_context.as_deref().cloned().unwrap_or_default();

    let explicit_user = run_as_user.or(shared.run_as_user);
    let image_user = image.uid.map(|uid| uid.value).or(image.username.is_empty().then_some(0));
    let user = explicit_user.or(image_user);
    if run_as_non_root.or(shared.run_as_non_root) == Some(true) {
        match user {
            Some(0) if explicit_user.is_some() => return Err(Violation::RootUser),
            Some(0) => return Err(Violation::RootImage),
            None => return Err(Violation::NamedUser(image.username.clone())),
            Some(_) => {}
        }
    }

    // Without a user, the runtime takes the image's, together with the image's group.
    let group = run_as_group.or(shared.run_as_group);
    let names_user = explicit_user.is_some() || group.is_some();
    let is_masked = proc_mount != Some(ProcMount::Unmasked);
    let paths = |usual: &[&str], more: &[String]| {
        let all = usual.iter().map(|it| (*it).to_owned()).chain(more.iter().cloned());
        all.filter(|_| is_masked).collect()
    };

    Ok(v1::LinuxContainerSecurityContext {
        capabilities: capabilities.map(|capabilities| v1::Capability {
            add_capabilities: capabilities.add,
            drop_capabilities: capabilities.drop,
            add_ambient_capabilities: Vec::new(),
        }),
        privileged: privileged == Some(true),
        namespace_options: Some(namespaces(pod)),
        selinux_options: se_linux_options
            .as_deref()
            .or(shared.se_linux_options.as_deref())
            .map(selinux),
        run_as_user: id(user.filter(|_| names_user)),
        run_as_username: if names_user && user.is_none() {
            image.username.clone()
        } else {
            String::new()
        },
        run_as_group: id(group),
        readonly_rootfs: read_only_root_filesystem == Some(true),
        supplemental_groups: supplemental_groups(&shared),
        supplemental_groups_policy: groups_policy(&shared).into(),
        no_new_privs: allow_privilege_escalation == Some(false),
        masked_paths: paths(&MASKED_PATHS, host.masked_paths),
        readonly_paths: paths(&READONLY_PATHS, &[]),
        seccomp: Some(seccomp(
            seccomp_profile.as_deref().or(shared.seccomp_profile.as_deref()),
            host,
        )?),
        apparmor: app_armor(
            app_armor_profile.as_deref().or(shared.app_armor_profile.as_deref()),
            host,
        )?,
        ..Default::default()
    })
}

fn seccomp(
    requested: Option<&SeccompProfile>,
    host: &Host<'_>,
) -> Result<v1::SecurityProfile, Violation> {
    let file = requested.and_then(|it| it.localhost_profile.as_deref()).unwrap_or_default();
    let kind = match requested.and_then(|it| it.r#type.as_ref()) {
        Some(SeccompProfileType::Localhost) => {
            let path = host.seccomp_directory.join(file);
            return Ok(profile(ProfileType::Localhost, path.display().to_string()));
        }
        Some(SeccompProfileType::RuntimeDefault) => ProfileType::RuntimeDefault,
        None if host.seccomp_default => ProfileType::RuntimeDefault,
        Some(SeccompProfileType::Unconfined) | None => ProfileType::Unconfined,
        Some(SeccompProfileType::Other(name)) => {
            return Err(Violation::UnknownProfile(name.to_string()));
        }
    };
    Ok(profile(kind, String::new()))
}

fn app_armor(
    requested: Option<&AppArmorProfile>,
    host: &Host<'_>,
) -> Result<Option<v1::SecurityProfile>, Violation> {
    let Some(AppArmorProfile { r#type: Some(kind), localhost_profile, other: _ }) = requested
    else {
        return Ok(None);
    };
    let kind = match kind {
        AppArmorProfileType::Unconfined => ProfileType::Unconfined,
        AppArmorProfileType::Other(name) => {
            return Err(Violation::UnknownProfile(name.to_string()));
        }
        _ if !host.has_app_armor => return Err(Violation::NoAppArmor),
        AppArmorProfileType::RuntimeDefault => ProfileType::RuntimeDefault,
        AppArmorProfileType::Localhost => ProfileType::Localhost,
    };
    Ok(Some(profile(kind, localhost_profile.clone().unwrap_or_default())))
}

fn namespaces(pod: &PodSpec) -> v1::NamespaceOption {
    let mode =
        |is_host: bool, own: NamespaceMode| if is_host { NamespaceMode::Node } else { own }.into();
    let shares_processes = pod.share_process_namespace == Some(true);
    let pid = if shares_processes { NamespaceMode::Pod } else { NamespaceMode::Container };
    v1::NamespaceOption {
        network: mode(pod.host_network, NamespaceMode::Pod),
        ipc: mode(pod.host_ipc, NamespaceMode::Pod),
        pid: mode(pod.host_pid, pid),
        ..Default::default()
    }
}

fn id(number: Option<i64>) -> Option<Int64Value> {
    number.map(|value| Int64Value { value })
}

fn supplemental_groups(context: &PodSecurityContext) -> Vec<i64> {
    context.fs_group.iter().chain(&context.supplemental_groups).copied().collect()
}

fn groups_policy(context: &PodSecurityContext) -> v1::SupplementalGroupsPolicy {
    match context.supplemental_groups_policy {
        None | Some(SupplementalGroupsPolicy::Merge) => v1::SupplementalGroupsPolicy::Merge,
        Some(SupplementalGroupsPolicy::Strict | SupplementalGroupsPolicy::Other(_)) => {
            v1::SupplementalGroupsPolicy::Strict
        }
    }
}

fn selinux(options: &SELinuxOptions) -> v1::SeLinuxOption {
    let SELinuxOptions { user, role, r#type, level, other: _ } = options.clone();
    v1::SeLinuxOption { user, role, r#type, level }
}

fn profile(kind: ProfileType, localhost_ref: String) -> v1::SecurityProfile {
    v1::SecurityProfile { profile_type: kind.into(), localhost_ref }
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Json;

    use super::*;

    /// Translates the security contexts of a pod and its container, for an image with this user.
    fn translate(
        pod: &str,
        container: &str,
        user: &str,
        seccomp_default: bool,
    ) -> Result<v1::LinuxContainerSecurityContext, Violation> {
        let parse = |text: &str| -> serde_json::Value {
            isopod_yaml::from_str(&format!("securityContext: {{{text}}}")).expect("YAML")
        };
        let pod = PodSpec::from_json(&parse(pod)).expect("a pod");
        let container = ContainerSpec::from_json(&parse(container)).expect("a container");
        let uid = id(user.parse().ok());
        let username = if uid.is_some() { String::new() } else { user.to_owned() };
        let image = v1::Image { uid, username, ..Default::default() };

        let host = Host {
            seccomp_directory: "/profiles".as_ref(),
            seccomp_default,
            has_app_armor: false,
            masked_paths: &["/sys/hot".to_owned()],
        };
        of_container(&pod, &container, &image, &host)
    }

    #[test]
    fn the_user_comes_from_the_container_the_pod_or_the_image() {
        for (pod, container, image, expected) in [
            ("", "", "7", Ok((None, "", None))),
            ("runAsUser: 1, runAsGroup: 2", "runAsUser: 3", "7", Ok((Some(3), "", Some(2)))),
            ("", "runAsGroup: 2", "7", Ok((Some(7), "", Some(2)))),
            ("", "runAsGroup: 2", "www", Ok((None, "www", Some(2)))),
            ("runAsNonRoot: true", "", "7", Ok((None, "", None))),
            ("runAsNonRoot: true", "runAsNonRoot: false", "", Ok((None, "", None))),
            ("runAsNonRoot: true", "", "", Err(Violation::RootImage)),
            ("runAsUser: 0", "runAsNonRoot: true", "7", Err(Violation::RootUser)),
            ("runAsNonRoot: true", "", "www", Err(Violation::NamedUser("www".into()))),
            ("appArmorProfile: {type: RuntimeDefault}", "", "", Err(Violation::NoAppArmor)),
        ] {
            let found = translate(pod, container, image, false);
            let found = found.map(|it| (it.run_as_user, it.run_as_username, it.run_as_group));
            let expected =
                expected.map(|(user, name, group)| (id(user), name.to_owned(), id(group)));
            assert_eq!(found, expected, "{pod} | {container} | {image}");
        }
    }

    #[test]
    fn the_hardwares_paths_are_masked_with_the_usual_ones() {
        let masked = |container| translate("", container, "", false).unwrap().masked_paths;
        assert_eq!(masked(""), [&MASKED_PATHS[..], &["/sys/hot"]].concat());
        assert_eq!(masked("procMount: Unmasked"), [""; 0]);
    }

    #[test]
    fn an_unknown_seccomp_profile_never_means_unconfined() {
        let local = "seccompProfile: {type: Localhost, localhostProfile: a.json}";
        for (pod, container, is_default, expected) in [
            ("", "", false, Some((ProfileType::Unconfined, ""))),
            ("", "", true, Some((ProfileType::RuntimeDefault, ""))),
            (local, "", true, Some((ProfileType::Localhost, "/profiles/a.json"))),
            (
                local,
                "seccompProfile: {type: Unconfined}",
                true,
                Some((ProfileType::Unconfined, "")),
            ),
            ("seccompProfile: {type: Image}", "", false, None),
        ] {
            let found = translate(pod, container, "", is_default).ok().and_then(|it| it.seccomp);
            assert_eq!(
                found,
                expected.map(|(kind, file)| profile(kind, file.into())),
                "{pod} | {container}"
            );
        }
    }
}
