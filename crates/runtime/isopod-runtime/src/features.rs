//! The lists that the `features` command prints.

/// Returns the mount options that the runtime itself interprets.
#[must_use]
pub fn mount_option_names() -> Vec<String> {
    crate::mount_options::names()
}

/// Returns the supported kinds of namespace.
#[must_use]
pub fn namespace_names() -> [&'static str; 8] {
    ["cgroup", "ipc", "mount", "network", "pid", "time", "user", "uts"]
}
