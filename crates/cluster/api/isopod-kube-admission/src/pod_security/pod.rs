//! A pod as the checks see it, and the phrases of their messages.

use std::collections::BTreeSet;

use isopod_kube_types::core::{
    AppArmorProfile, PodSpec, SELinuxOptions, SeccompProfile, SecurityContext, Volume,
    WindowsSecurityContextOptions,
};
use isopod_kube_types::meta::ObjectMeta;
use serde_json::Value;

use crate::pods::{AnyContainer, containers};

/// A failed check.
pub(super) struct Violation {
    pub(super) reason: &'static str,
    pub(super) detail: String,
}

pub(super) fn violation(reason: &'static str, detail: String) -> Option<Violation> {
    Some(Violation { reason, detail })
}

/// A pod or a template, and the minor version of the standard that it is checked against.
pub(super) struct Pod<'a> {
    pub(super) metadata: &'a ObjectMeta,
    pub(super) spec: &'a PodSpec,
    pub(super) minor: u32,
}

/// The settings that the `securityContext` of a pod and that of a container have in common.
#[derive(Clone, Copy, Default)]
pub(super) struct Settings<'a> {
    pub(super) app_armor: Option<&'a AppArmorProfile>,
    pub(super) seccomp: Option<&'a SeccompProfile>,
    pub(super) se_linux: Option<&'a SELinuxOptions>,
    pub(super) windows: Option<&'a WindowsSecurityContextOptions>,
    pub(super) run_as_user: Option<i64>,
    pub(super) run_as_non_root: Option<bool>,
}

/// Borrows the [`Settings`] of either type of optional `securityContext`.
macro_rules! settings {
    ($context:expr) => {
        $context.map_or(Settings::default(), |context| Settings {
            app_armor: context.app_armor_profile.as_deref(),
            seccomp: context.seccomp_profile.as_deref(),
            se_linux: context.se_linux_options.as_deref(),
            windows: context.windows_options.as_deref(),
            run_as_user: context.run_as_user,
            run_as_non_root: context.run_as_non_root,
        })
    };
}

/// The parts of a pod that fail a check, and their offending values.
pub(super) struct Offenders {
    /// `pod and container "a"`, `volumes "a", "b"`.
    pub(super) subject: String,
    pub(super) count: usize,
    /// The values in JSON, so with quotes around strings.
    pub(super) values: BTreeSet<String>,
}

impl Offenders {
    /// Collects the candidates that have offending values. Each comes with its name.
    fn among<'a>(
        noun: &str,
        candidates: impl Iterator<Item = (&'a str, Vec<Value>)>,
    ) -> Option<Self> {
        let mut names = Vec::new();
        let mut values = BTreeSet::new();
        for (name, offences) in candidates.filter(|(_, offences)| !offences.is_empty()) {
            names.push(format!("{name:?}"));
            values.extend(offences.iter().map(Value::to_string));
        }
        if names.is_empty() {
            return None;
        }

        let subject = format!("{noun}{} {}", plural(names.len()), names.join(", "));
        Some(Self { subject, count: names.len(), values })
    }

    pub(super) fn list(&self) -> String {
        self.values.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Returns `container "a" uses NOUN VALUE`, in the singular or the plural.
    pub(super) fn uses(&self, noun: &str) -> String {
        let verb = if self.count == 1 { "uses" } else { "use" };
        format!("{} {verb} {noun}{} {}", self.subject, plural(self.values.len()), self.list())
    }
}

impl Pod<'_> {
    /// Returns whether the standard makes allowance for the pod's user namespace, in which root is
    /// not the host's root.
    pub(super) fn is_user_namespaced(&self) -> bool {
        self.minor >= 35 && self.spec.host_users == Some(false)
    }

    /// Finds the volumes for which `offences` returns something.
    pub(super) fn volumes(&self, offences: impl Fn(&Volume) -> Vec<Value>) -> Option<Offenders> {
        let volumes = self.spec.volumes.iter();
        Offenders::among("volume", volumes.map(|volume| (volume.name.as_str(), offences(volume))))
    }

    /// Finds the containers for which `offences` returns something.
    pub(super) fn containers(
        &self,
        offences: impl Fn(AnyContainer<'_>) -> Vec<Value>,
    ) -> Option<Offenders> {
        let all = containers(self.spec);
        Offenders::among("container", all.map(|container| (container.name, offences(container))))
    }

    /// Names the containers with a bad `securityContext`. A missing one counts as empty.
    pub(super) fn containers_where(
        &self,
        is_bad: impl Fn(&SecurityContext) -> bool,
    ) -> Option<String> {
        let empty = SecurityContext::default();
        let offenders = self.containers(|container| {
            let context = container.security_context.unwrap_or(&empty);
            Vec::from_iter(is_bad(context).then_some(Value::Null))
        });
        Some(offenders?.subject)
    }

    /// Finds the pod and the containers in whose settings `offence` finds a bad value.
    pub(super) fn setters(
        &self,
        offence: impl Fn(Settings<'_>) -> Option<Value>,
    ) -> Option<Offenders> {
        let containers = self
            .containers(|container| Vec::from_iter(offence(settings!(container.security_context))));
        let Some(own) = offence(settings!(self.spec.security_context.as_deref())) else {
            return containers;
        };

        let mut offenders = match containers {
            Some(containers) => {
                Offenders { subject: format!("pod and {}", containers.subject), ..containers }
            }
            None => Offenders { subject: "pod".into(), count: 0, values: BTreeSet::new() },
        };
        offenders.values.insert(own.to_string());
        Some(offenders)
    }

    /// Names the pod and the containers that have bad settings.
    pub(super) fn setters_where(&self, is_bad: impl Fn(Settings<'_>) -> bool) -> Option<String> {
        Some(self.setters(|settings| is_bad(settings).then_some(Value::Null))?.subject)
    }

    /// Names the containers that neither have a setting nor inherit it from the pod.
    pub(super) fn lacking(&self, is_set: impl Fn(Settings<'_>) -> bool) -> Option<String> {
        if is_set(settings!(self.spec.security_context.as_deref())) {
            return None;
        }
        let containers = self.containers_where(|context| !is_set(settings!(Some(context))))?;
        Some(format!("pod or {containers}"))
    }

    /// Describes the capabilities that containers add beyond the allowed ones.
    pub(super) fn added_capabilities(&self, allowed: &[&str]) -> Option<String> {
        let offenders = self.containers(|container| {
            let context = container.security_context;
            let capabilities = context.and_then(|context| context.capabilities.as_ref());
            let added = capabilities.into_iter().flat_map(|capabilities| &capabilities.add);
            let added = added.map(String::as_str);
            added.filter(|name| !allowed.contains(name)).map(Value::from).collect()
        })?;
        Some(format!(
            "{} must not include {} in securityContext.capabilities.add",
            offenders.subject,
            offenders.list()
        ))
    }
}

pub(super) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
