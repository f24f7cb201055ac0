//! tmpfs mounts with podman's defaults, podman-run(1).
//!
//! Unlike Docker's, they allow execution, and start with the files of the directory that they cover.

use super::QuadletError;

/// Returns the flag for `Tmpfs=PATH[:OPTIONS]`.
pub(super) fn flag(value: &str) -> String {
    let (path, options) = value.split_once(':').unwrap_or((value, ""));
    let mut options: Vec<&str> = options.split(',').filter(|option| !option.is_empty()).collect();
    for default in ["exec", "tmpcopyup"] {
        if !options.iter().any(|option| option.trim_start_matches("no") == default) {
            options.push(default);
        }
    }

    options.retain(|option| *option != "notmpcopyup");
    format!("--tmpfs={path}:{}", options.join(","))
}

/// Returns the flag for `Mount=type=tmpfs,…`. Docker's `--mount` has neither default.
pub(super) fn flag_for_mount(value: &str) -> Result<String, QuadletError> {
    let mut path = None;
    let mut options = Vec::new();
    for option in value.split(',') {
        match option.split_once('=').unwrap_or((option, "true")) {
            ("type", _) | ("ro" | "readonly", "false") => {}
            ("destination" | "dst" | "target", target) => path = Some(target),
            ("tmpfs-size", size) => options.push(format!("size={size}")),
            ("tmpfs-mode", mode) => options.push(format!("mode={mode}")),
            ("ro" | "readonly", "true") => options.push("ro".into()),
            (
                name @ ("dev" | "exec" | "nodev" | "noexec" | "nosuid" | "notmpcopyup" | "rw"
                | "suid" | "tmpcopyup"),
                "true",
            ) => options.push(name.into()),
            _ => return Err(QuadletError::UnsupportedOption(option.into())),
        }
    }

    let path = path.ok_or(QuadletError::MissingDestination)?;
    Ok(flag(&format!("{path}:{}", options.join(","))))
}
