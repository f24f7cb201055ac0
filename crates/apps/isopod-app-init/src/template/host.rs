//! Lists what a project may do to its host. A field that is not known to be harmless is listed.

use std::path::Path;

use isopod_compose::{Node, Project, Service, is_remote_context};

use super::SECRETS_FILE;

/// The fields of a service that reach no further than its own containers, or that have a rule below.
const HARMLESS_FIELDS: &str = "attach build cap_drop command configs container_name cpu_shares cpus \
    depends_on deploy dns dns_opt dns_search domainname entrypoint env_file environment expose \
    extra_hosts healthcheck hostname image init labels links mem_limit mem_reservation memswap_limit \
    networks pids_limit platform ports profiles pull_policy read_only restart scale secrets shm_size \
    stdin_open stop_grace_period stop_signal tmpfs tty ulimits user volumes working_dir x-isopod";
/// The values of other fields that give nothing away.
const HARMLESS_VALUES: [&str; 5] = [
    "false",
    r#""none""#,
    r#"["no-new-privileges"]"#,
    r#"["no-new-privileges:true"]"#,
    r#"["no-new-privileges=true"]"#,
];
const MEANINGS: [(&str, &str); 6] = [
    ("privileged", "is root on the host"),
    ("cap_add", "has more of root's capabilities"),
    ("devices", "uses devices of the host"),
    ("network_mode", "shares a network with the host or another container"),
    ("pid", "sees other processes"),
    ("security_opt", "changes its confinement"),
];
/// The starts of the labels on which the engine and the proxy act.
const RESERVED_LABELS: [&str; 4] = ["com.docker.", "io.isopod.", "isopod.", "traefik."];

/// Returns a line for each way in which the project reaches beyond its own containers and volumes.
pub(super) fn access(project: &Project) -> Vec<String> {
    let mut lines = Vec::new();
    for service in project.services.values().chain(project.disabled.values()) {
        let own = service_access(service, &project.directory);
        lines.extend(own.into_iter().map(|line| format!("{}: {line}", service.name)));
    }

    for (kind, resources) in [
        ("volume", &project.volumes),
        ("network", &project.networks),
        ("secret", &project.secrets),
        ("config", &project.configs),
    ] {
        for (key, resource) in resources {
            for (field, value) in resource.entries() {
                let is_harmless = match field.as_str() {
                    "name" => value.as_str() == Some(&format!("{}_{key}", project.name)),
                    "driver" => matches!(value.as_str(), Some("local" | "bridge")),
                    other => ["attachable", "content", "internal"].contains(&other),
                };
                if !is_harmless {
                    let value = value.to_json();
                    lines.push(format!("the {kind} {key} may not be its own: `{field}: {value}`"));
                }
            }
        }
    }
    lines
}

fn service_access(service: &Service, directory: &Path) -> Vec<String> {
    let mut lines =
        Vec::from_iter(service.items("volumes").iter().filter_map(|it| mount(it, directory)));

    for port in service.items("ports").iter().map(Node::to_json) {
        let published = port.get("published").filter(|number| *number != "");
        let number = published.map_or("a random port".to_owned(), |it| {
            format!("port {}", crate::repository::text_of(it))
        });
        let address = port["host_ip"].as_str().unwrap_or("every address");
        lines.push(format!("opens {number} on {address}"));
    }

    for (field, node) in service.node.entries() {
        let value = node.to_json().to_string();
        let is_local_log = field == "logging"
            && matches!(
                service.text("logging.driver"),
                None | Some("json-file" | "local" | "none")
            );
        let is_harmless = HARMLESS_FIELDS.split_whitespace().any(|it| it == field)
            || HARMLESS_VALUES.contains(&value.as_str())
            || value.starts_with("\"service:")
            || is_local_log;
        if !is_harmless {
            let meaning = MEANINGS.iter().find(|it| it.0 == field).map_or("has", |it| it.1);
            lines.push(format!("{meaning}: `{field}: {value}`"));
        }
    }

    if let Some(build) = service.at("build") {
        let is_remote = service.text("build.context").is_some_and(is_remote_context);
        let place = if is_remote { "a remote source" } else { "files of this machine" };
        lines.push(format!("builds its image from {place}: `build: {}`", build.to_json()));
    }
    if service.at("deploy.resources.reservations.devices").is_some() {
        lines.push("reserves devices of the host".to_owned());
    }
    let is_reserved =
        |label: &&String| RESERVED_LABELS.iter().any(|it| label.to_lowercase().starts_with(it));
    if let Some(label) = service.pairs("labels").keys().find(is_reserved) {
        lines.push(format!("steers the engine or the proxy by labels, such as {label}"));
    }
    lines
}

fn mount(node: &Node, directory: &Path) -> Option<String> {
    let source = node.get("source")?.as_str()?;
    let path = Path::new(source);
    let is_own = path.starts_with(directory) && !directory.join(SECRETS_FILE).starts_with(path);
    if node.get("type")?.as_str() == Some("volume") || is_own {
        return None;
    }

    // A socket accepts commands even if its mount is read-only.
    let has_socket = ["/run/docker.sock", "/var/run/docker.sock"]
        .iter()
        .any(|it| Path::new(it).starts_with(path));
    Some(if has_socket || source.ends_with("docker.sock") {
        format!("controls the engine through {source}, and so is root on the host")
    } else if node.get("read_only").and_then(Node::as_bool) == Some(true) {
        format!("reads {source}")
    } else {
        format!("writes to {source}")
    })
}
