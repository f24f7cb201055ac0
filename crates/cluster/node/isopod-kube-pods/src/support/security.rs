//! The decisions on security contexts. Whatever is unknown in them is refused.

use isopod_kube_types::core::{
    AppArmorProfile, AppArmorProfileType, Capabilities, PodSecurityContext, SELinuxOptions,
    SeccompProfile, SeccompProfileType, SecurityContext, SupplementalGroupsPolicy,
    WindowsSecurityContextOptions,
};

use super::Unsupported;

impl Unsupported {
    pub(super) fn pod_security(&mut self, context: &PodSecurityContext) {
        const PATH: &str = "spec.securityContext";
        let PodSecurityContext {
            // CRI's security contexts.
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
            se_linux_options,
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
        self.se_linux(PATH, se_linux_options.as_deref());
        self.windows(PATH, windows_options.as_deref());
        self.profiles(PATH, seccomp_profile.as_deref(), app_armor_profile.as_deref());
        self.refuse_unknown(PATH, other);
    }

    pub(super) fn container_security(&mut self, path: &str, context: &SecurityContext) {
        let SecurityContext {
            // CRI's security context. An unknown `procMount` keeps the masks.
            privileged: _,
            run_as_user: _,
            run_as_group: _,
            run_as_non_root: _,
            read_only_root_filesystem: _,
            allow_privilege_escalation: _,
            proc_mount: _,

            capabilities,
            se_linux_options,
            windows_options,
            seccomp_profile,
            app_armor_profile,
            other,
        } = context;

        if let Some(Capabilities { add: _, drop: _, other }) = capabilities.as_deref() {
            self.refuse_unknown(&format!("{path}.capabilities"), other);
        }
        self.se_linux(path, se_linux_options.as_deref());
        self.windows(path, windows_options.as_deref());
        self.profiles(path, seccomp_profile.as_deref(), app_armor_profile.as_deref());
        self.refuse_unknown(path, other);
    }

    fn se_linux(&mut self, path: &str, options: Option<&SELinuxOptions>) {
        if let Some(SELinuxOptions { user: _, role: _, r#type: _, level: _, other }) = options {
            self.refuse_unknown(&format!("{path}.seLinuxOptions"), other);
        }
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
        if let Some(SeccompProfile { r#type, localhost_profile: _, other }) = seccomp {
            if let Some(SeccompProfileType::Other(kind)) = r#type {
                self.refused.push(format!("{path}.seccompProfile.type: {kind}"));
            }
            self.refuse_unknown(&format!("{path}.seccompProfile"), other);
        }
        if let Some(AppArmorProfile { r#type, localhost_profile: _, other }) = app_armor {
            if let Some(AppArmorProfileType::Other(kind)) = r#type {
                self.refused.push(format!("{path}.appArmorProfile.type: {kind}"));
            }
            self.refuse_unknown(&format!("{path}.appArmorProfile"), other);
        }
    }
}
