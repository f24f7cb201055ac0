//! The checks of a `ServiceSpec`: Docker's own, and the refusal of fields that have no effect here.

use std::collections::BTreeSet;

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::{Error, Kind, Mode, Record, Result};

const CONTAINER: &str = "TaskTemplate.ContainerSpec";
const MAX_TASKS: u32 = 100_000;
const MIN_MEMORY_BYTES: i64 = 4 << 20;
const MIN_NANO_CPUS: i64 = 1_000_000;
const MIN_HEALTH_NS: i64 = 1_000_000;
/// Prefixes of the kernel parameters that belong to the IPC namespace.
const IPC_SYSCTLS: [&str; 4] = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
const LOG_DRIVERS: [&str; 8] =
    ["", "json-file", "local", "none", "journald", "syslog", "gelf", "fluentd"];

/// Returns whether a name has only letters, digits and inner `punctuation`.
pub(crate) fn is_name(name: &str, punctuation: &str) -> bool {
    let is_inner = |c| punctuation.contains(c);
    !name.is_empty()
        && name.trim_matches(is_inner) == name
        && name.chars().all(|c| c.is_ascii_alphanumeric() || is_inner(c))
}

/// Checks the name of a service or network.
pub(crate) fn check_name(name: &str) -> Result<()> {
    ensure(is_name(name, "-_"), "name must be valid as a DNS name component")?;
    ensure(name.len() <= 63, "name must be 63 characters or fewer")
}

fn ensure(condition: bool, message: impl std::fmt::Display) -> Result<()> {
    if condition { Ok(()) } else { Err(Error::invalid(message)) }
}

/// Checks a decoded spec by itself. Returns warnings for the client.
pub fn check_service(spec: &Value) -> Result<Vec<String>> {
    let template = &spec["TaskTemplate"];
    if template["Runtime"] != "container" || template["PluginSpec"].is_object() {
        return Err(Error::unsupported("TaskTemplate.Runtime", "tasks can only be containers"));
    }
    if template["ContainerSpec"].is_null() {
        return Err(Error::new(400, "mismatched Runtime and *Spec fields"));
    }
    check_name(spec["Name"].text())?;
    check_mode(spec)?;
    check_container(&template["ContainerSpec"])?;
    check_mounts(template["ContainerSpec"]["Mounts"].items())?;
    check_resources(&template["Resources"])?;
    check_policies(spec)?;
    check_endpoint(&spec["EndpointSpec"])?;
    check_log_driver(&template["LogDriver"])
}

fn check_mode(spec: &Value) -> Result<()> {
    if spec["Mode"].as_object().is_some_and(|modes| modes.len() > 1) {
        return Err(Error::new(400, "must specify only one service mode"));
    }
    let mode = Mode::of(spec);
    let count = match mode {
        Mode::Replicated(count) => count,
        Mode::ReplicatedJob { completions, concurrency } => completions.max(concurrency),
        Mode::Global | Mode::GlobalJob => 0,
    };
    ensure(count <= MAX_TASKS, format_args!("a service can have at most {MAX_TASKS} tasks"))?;
    ensure(!mode.is_job() || spec["UpdateConfig"].is_null(), "Jobs may not have an update config")
}

fn check_container(container: &Value) -> Result<()> {
    let image = container["Image"].text();
    ensure(!image.is_empty(), "ContainerSpec: image reference must be provided")?;
    ensure(
        isopod_registry::Reference::parse(image).is_ok(),
        format_args!("ContainerSpec: {image:?} is not a valid repository/tag"),
    )?;
    for field in ["Interval", "Timeout", "StartPeriod", "StartInterval"] {
        let value = container["Healthcheck"][field].int();
        ensure(
            value == 0 || value >= MIN_HEALTH_NS,
            format_args!("ContainerSpec: {field} in HealthConfig cannot be less than 1ms"),
        )?;
    }
    let retries = container["Healthcheck"]["Retries"].int();
    ensure(retries >= 0, "ContainerSpec: Retries in HealthConfig cannot be negative")?;
    for text in container["Env"].items().iter().chain([&container["Hostname"]]) {
        check_template(text.text())?;
    }
    let refuse =
        |field: &str, reason| Err(Error::unsupported(&format!("{CONTAINER}.{field}"), reason));
    let privileges = &container["Privileges"];
    let has_label = |part: &&str| !privileges["SELinuxContext"][part].text().is_empty();
    if ["User", "Role", "Type", "Level"].iter().any(has_label) {
        return refuse("Privileges.SELinuxContext", "containers get no SELinux labels".to_owned());
    }
    if privileges["Seccomp"]["Mode"] == "custom" {
        return refuse("Privileges.Seccomp", "the mode must be default or unconfined".to_owned());
    }
    for name in container["Sysctls"].as_object().into_iter().flat_map(|pairs| pairs.keys()) {
        let is_namespaced = IPC_SYSCTLS.iter().chain(&["net."]).any(|it| name.starts_with(it));
        if !is_namespaced || name.contains('/') {
            return refuse("Sysctls", format!("{name} would change the whole node"));
        }
    }
    Ok(())
}

fn check_template(text: &str) -> Result<()> {
    match text.contains("{{").then(|| isopod_template::Template::parse(text)) {
        Some(Err(error)) => Err(Error::invalid(format_args!("expanding {text:?}: {error}"))),
        _ => Ok(()),
    }
}

fn check_mounts(mounts: &[Value]) -> Result<()> {
    let mut targets = BTreeSet::new();
    for mount in mounts {
        let (kind, target) = (mount["Type"].text(), mount["Target"].text());
        if ["npipe", "cluster"].contains(&kind) {
            let reason = format!("the type {kind} does not exist here");
            return Err(Error::unsupported(&format!("{CONTAINER}.Mounts"), reason));
        }
        ensure(
            targets.insert(target),
            format_args!("ContainerSpec: duplicate mount point: {target}"),
        )?;
        check_template(mount["Source"].text())?;
        check_template(target)?;
    }
    Ok(())
}

fn check_resources(resources: &Value) -> Result<()> {
    for amounts in [&resources["Limits"], &resources["Reservations"]] {
        let (cpus, bytes) = (amounts["NanoCPUs"].int(), amounts["MemoryBytes"].int());
        ensure(
            cpus == 0 || cpus >= MIN_NANO_CPUS,
            format_args!("invalid cpu value {}: Must be at least 0.001", cpus as f64 / 1e9),
        )?;
        ensure(
            bytes == 0 || bytes >= MIN_MEMORY_BYTES,
            format_args!("invalid memory value {bytes}: Must be at least 4MiB"),
        )?;
    }
    Ok(())
}

fn check_policies(spec: &Value) -> Result<()> {
    let restart = &spec["TaskTemplate"]["RestartPolicy"];
    ensure(restart["Delay"].int() >= 0, "TaskSpec: restart-delay cannot be negative")?;
    ensure(restart["Window"].int() >= 0, "TaskSpec: restart-window cannot be negative")?;
    for policy in [&spec["UpdateConfig"], &spec["RollbackConfig"]] {
        ensure(policy["Delay"].int() >= 0, "TaskSpec: update-delay cannot be negative")?;
        ensure(policy["Monitor"].int() >= 0, "TaskSpec: update-monitor cannot be negative")?;
        ensure(
            (0.0..=1.0).contains(&policy["MaxFailureRatio"].as_f64().unwrap_or(0.0)),
            "TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1",
        )?;
    }
    Ok(())
}

fn check_endpoint(endpoint: &Value) -> Result<()> {
    let mut published = BTreeSet::new();
    for port in endpoint["Ports"].items() {
        ensure(
            endpoint["Mode"] != "dnsrr" || port["PublishMode"] != "ingress",
            "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
        )?;
        let number = |field: &str| u16::try_from(port[field].as_u64().unwrap_or(0));
        let (Ok(1..), Ok(number)) = (number("TargetPort"), number("PublishedPort")) else {
            return Err(Error::invalid("EndpointSpec: ports must be between 1 and 65535"));
        };
        ensure(
            number == 0 || published.insert((number, port["Protocol"].text())),
            "EndpointSpec: duplicate published ports provided",
        )?;
    }
    Ok(())
}

fn check_log_driver(driver: &Value) -> Result<Vec<String>> {
    let name = driver["Name"].text();
    if !LOG_DRIVERS.contains(&name) {
        let reason = format!("the engine has no driver {name:?}");
        return Err(Error::unsupported("TaskTemplate.LogDriver", reason));
    }
    let is_file = ["", "json-file", "local"].contains(&name);
    let warning = "TaskTemplate.LogDriver.Options has no effect: the node rotates task logs itself";
    Ok(Vec::from_iter((is_file && driver["Options"].is_object()).then(|| warning.to_owned())))
}

/// Checks a container's references to secrets or configs against those that exist.
pub fn check_references(kind: Kind, container: &Value, existing: &[Record]) -> Result<()> {
    let (word, title) = (kind.name(), if kind == Kind::Secret { "Secret" } else { "Config" });
    let mut files = BTreeSet::new();
    for reference in container[format!("{title}s")].items() {
        let (id, name) = (&reference[format!("{title}ID")], &reference[format!("{title}Name")]);
        let (id, name, file) = (id.text(), name.text(), &reference["File"]);
        ensure(!id.is_empty() && !name.is_empty(), format_args!("malformed {word} reference"))?;
        let record = existing.iter().find(|record| record.id() == id && record.name() == name);
        let record =
            record.ok_or_else(|| Error::invalid(format_args!("{word} not found: {name}")))?;
        if record.spec()["Templating"].is_object() {
            let field = format!("Templating of {word} {name}");
            return Err(Error::unsupported(&field, "tasks get the content as it is"));
        }
        if reference["Runtime"].is_object() {
            continue;
        }
        let target = file["Name"].text();
        ensure(
            !target.is_empty(),
            format_args!("malformed file {word} reference, invalid target file name provided"),
        )?;
        ensure(
            files.insert(target),
            format_args!("{word} references have a conflicting target: '{target}'"),
        )?;
        let is_number = |id: &Value| id == "" || id.text().parse::<u32>().is_ok();
        ensure(
            is_number(&file["UID"]) && is_number(&file["GID"]),
            format_args!("the UID and GID of {word} {name} must be numbers"),
        )?;
    }
    Ok(())
}
