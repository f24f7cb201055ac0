//! Small constructors for the parts of a pod.

use isopod_kube_types::core::{Container, EnvVar, HostAlias, SeccompProfile, SeccompProfileType};

/// Sets a variable, in place of an earlier one of the same name.
pub(super) fn set_variable(container: &mut Container, variable: EnvVar) {
    container.env.retain(|other| other.name != variable.name);
    container.env.push(variable);
}

pub(super) fn literal_variable(name: &str, value: &str) -> EnvVar {
    EnvVar { name: name.to_owned(), value: literal(value), ..EnvVar::default() }
}

/// Returns text in the form that Kubernetes does not expand.
pub(super) fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

pub(super) fn seccomp(r#type: SeccompProfileType) -> Box<SeccompProfile> {
    Box::new(SeccompProfile { r#type: Some(r#type), ..SeccompProfile::default() })
}

pub(super) fn host_alias(ip: String, name: &str) -> HostAlias {
    HostAlias { ip, hostnames: vec![name.to_owned()], ..HostAlias::default() }
}

/// Adds an item to a list unless it is there.
pub(super) fn insert<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}
