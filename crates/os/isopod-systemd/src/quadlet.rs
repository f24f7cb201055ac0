//! Quadlet's `.container` files, podman-systemd.unit(5), as services that call the engine.

use crate::syntax::Assignment;
use crate::values::{boolean, words};

/// The directory that relative paths start from.
const DIRECTORY: &str = "/etc/containers/systemd";

/// Keys whose whole value is that of one flag of `docker run`.
const FLAGS: [(&str, &str); 23] = [
    ("AddDevice", "device"),
    ("AddHost", "add-host"),
    ("DNS", "dns"),
    ("DNSSearch", "dns-search"),
    ("Entrypoint", "entrypoint"),
    ("GroupAdd", "group-add"),
    ("HealthCmd", "health-cmd"),
    ("HealthInterval", "health-interval"),
    ("HealthRetries", "health-retries"),
    ("HealthStartPeriod", "health-start-period"),
    ("HealthTimeout", "health-timeout"),
    ("HostName", "hostname"),
    ("Memory", "memory"),
    ("Mount", "mount"),
    ("Network", "network"),
    ("PidsLimit", "pids-limit"),
    ("PublishPort", "publish"),
    ("ShmSize", "shm-size"),
    ("StopSignal", "stop-signal"),
    ("StopTimeout", "stop-timeout"),
    ("Tmpfs", "tmpfs"),
    ("Ulimit", "ulimit"),
    ("WorkingDir", "workdir"),
];

/// Keys with a flag for each word of the value.
const LISTS: [(&str, &str); 5] = [
    ("AddCapability", "cap-add"),
    ("DropCapability", "cap-drop"),
    ("Environment", "env"),
    ("Label", "label"),
    ("Sysctl", "sysctl"),
];

const SWITCHES: [(&str, &str); 3] = [
    ("NoNewPrivileges", "--security-opt=no-new-privileges"),
    ("ReadOnly", "--read-only"),
    ("RunInit", "--init"),
];

/// Replaces the `[Container]` section by the commands of a service.
pub(crate) fn to_service(
    unit: &str,
    assignments: Vec<Assignment>,
) -> Result<Vec<Assignment>, String> {
    let mut keys: Vec<Assignment> = Vec::new();
    let mut service = Vec::new();
    for line in assignments {
        match line.section.as_str() {
            // The service's reader reports this key, and a container runs well without it.
            "Container" if line.key == "AutoUpdate" => service.push(line),
            "Container" if line.value.is_empty() => keys.retain(|other| other.key != line.key),
            "Container" => keys.push(line),
            // It is Quadlet's default, for which podman itself reports that the container runs.
            "Service" if line.key == "Type" && line.value == "notify" => {}
            _ => service.push(line),
        }
    }
    let last =
        |key: &str| keys.iter().rfind(|line| line.key == key).map(|line| line.value.as_str());
    let default_name = if unit.contains('@') { "systemd-%p_%i" } else { "systemd-%N" };
    let name = quote(last("ContainerName").unwrap_or(default_name));

    let mut arguments = Vec::new();
    for line in &keys {
        let refused = |why| format!("{}={} cannot be honoured: {why}", line.key, line.value);
        arguments.extend(flags(&line.key, &line.value).map_err(refused)?);
    }
    match (last("User"), last("Group")) {
        (Some(user), Some(group)) => arguments.push(format!("--user={user}:{group}")),
        (Some(user), None) => arguments.push(format!("--user={user}")),
        (None, Some(_)) => return Err("Group= needs User=".into()),
        (None, None) => {}
    }
    arguments.push(last("Image").ok_or("Image= is missing")?.into());
    arguments.extend(words(last("Exec").unwrap_or_default())?);
    let arguments: Vec<String> = arguments.iter().map(|word| quote(word)).collect();

    let generated = [
        ("Unit", "Requires", "docker.service".into()),
        ("Unit", "After", "docker.service network-online.target".into()),
        ("Service", "ExecStartPre", format!("-/usr/bin/docker rm --force {name}")),
        (
            "Service",
            "ExecStart",
            format!("/usr/bin/docker run --rm --name {name} {}", arguments.join(" ")),
        ),
        ("Service", "ExecStop", format!("-/usr/bin/docker stop {name}")),
    ];
    let line = |(section, key, value): (&str, &str, String)| Assignment {
        section: section.into(),
        key: key.into(),
        value,
    };
    service.extend(generated.map(line));
    Ok(service)
}

fn flags(key: &str, value: &str) -> Result<Vec<String>, String> {
    let find = |table: &[(&str, &'static str)]| {
        table.iter().find(|(own, _)| *own == key).map(|(_, flag)| *flag)
    };
    let source = value.split(':').next().unwrap_or(value);
    let names_unit = [".volume", ".network", ".container", ".image", ".build"]
        .iter()
        .any(|suffix| source.ends_with(suffix) && !source.starts_with('/'));
    if names_unit && matches!(key, "Image" | "Network" | "Volume") {
        return Err("only .container files are supported".into());
    }

    if let Some(flag) = find(&FLAGS) {
        return Ok(vec![format!("--{flag}={value}")]);
    }
    if let Some(flag) = find(&LISTS) {
        return Ok(words(value)?.iter().map(|word| format!("--{flag}={word}")).collect());
    }
    if let Some(flag) = find(&SWITCHES) {
        return Ok(boolean(value)?.then(|| flag.to_owned()).into_iter().collect());
    }
    Ok(match key {
        "ContainerName" | "Exec" | "Group" | "Image" | "User" => Vec::new(),
        // The host has no SELinux.
        "SecurityLabelDisable" => Vec::new(),
        "Volume" if value.starts_with('.') => vec![format!("--volume={DIRECTORY}/{value}")],
        "Volume" => vec![format!("--volume={value}")],
        "EnvironmentFile" if value.starts_with(['/', '%']) => vec![format!("--env-file={value}")],
        "EnvironmentFile" => vec![format!("--env-file={DIRECTORY}/{value}")],
        "Pull" => vec![format!("--pull={}", if value == "newer" { "always" } else { value })],
        "PodmanArgs" => words(value)?,
        _ => return Err("the key is not supported".into()),
    })
}

fn quote(word: &str) -> String {
    format!("\"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""))
}
