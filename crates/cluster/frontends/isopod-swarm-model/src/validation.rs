//! The checks of a `ServiceSpec`: Docker's own, and refusals or warnings for fields that have no
//! effect here.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::json::parse;
use crate::spec::{
    ContainerSpec, CredentialSpec, Driver, EndpointMode, EndpointSpec, Healthcheck, Isolation,
    Mount, MountType, PublishMode, Requirements, Runtime, SeccompMode, SelinuxContext, ServiceMode,
    ServiceSpec,
};
use crate::{Error, Kind, Mode, Record, Result, file, placement};

const CONTAINER: &str = "TaskTemplate.ContainerSpec";
const MAX_TASKS: u32 = 100_000;
const MIN_MEMORY_BYTES: i64 = 4 << 20;
const MIN_NANO_CPUS: i64 = 1_000_000;
const MIN_HEALTH_NS: i64 = 1_000_000;
/// Prefixes of the kernel parameters that belong to the IPC namespace.
const IPC_SYSCTLS: [&str; 4] = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
/// The log options that choose the attributes of `service logs --details`.
const LOG_DETAILS: [&str; 4] = ["env", "env-regex", "labels", "labels-regex"];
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
    let spec: ServiceSpec = parse(spec)?;
    let task = &spec.task_template;
    let has_other_spec = task.plugin_spec.is_some() || task.network_attachment_spec.is_some();
    if task.runtime != Runtime::Container || has_other_spec {
        return Err(Error::unsupported("TaskTemplate.Runtime", "tasks can only be containers"));
    }

    let container = task.container()?;
    check_name(&spec.name)?;
    check_mode(&spec)?;
    check_container(container)?;
    check_privileges(container)?;
    check_mounts(&container.mounts)?;
    check_resources(&task.resources)?;
    check_policies(&spec)?;
    check_endpoint(&spec.endpoint_spec)?;
    check_log_driver(&task.log_driver)?;
    Ok(warnings(&spec, container))
}

fn check_mode(spec: &ServiceSpec) -> Result<()> {
    let ServiceMode { replicated, global, replicated_job, global_job } = &spec.mode;
    let given =
        [replicated.is_some(), global.is_some(), replicated_job.is_some(), global_job.is_some()];
    if given.into_iter().filter(|is_given| *is_given).count() > 1 {
        return Err(Error::new(400, "must specify only one service mode"));
    }

    let mode = Mode::from_spec(&spec.mode);
    let count = match mode {
        Mode::Replicated(count) => count,
        Mode::ReplicatedJob { completions, concurrency } => completions.max(concurrency),
        Mode::Global | Mode::GlobalJob => 0,
    };
    ensure(count <= MAX_TASKS, format_args!("a service can have at most {MAX_TASKS} tasks"))?;
    ensure(!mode.is_job() || spec.update_config.is_none(), "Jobs may not have an update config")
}

fn check_container(container: &ContainerSpec) -> Result<()> {
    let image = &container.image;
    ensure(!image.is_empty(), "ContainerSpec: image reference must be provided")?;
    ensure(
        isopod_registry::Reference::parse(image).is_ok(),
        format_args!("ContainerSpec: {image:?} is not a valid repository/tag"),
    )?;
    container.healthcheck.iter().try_for_each(check_health)?;
    container.env.iter().chain([&container.hostname]).try_for_each(|text| check_template(text))?;

    // A line break would add a line to `/etc/resolv.conf`.
    let dns = &container.dns_config;
    dns.search.iter().chain(&dns.options).try_for_each(|word| {
        ensure(
            !word.contains(char::is_control),
            format_args!("DNSConfig: {word:?} must not contain control characters"),
        )
    })
}

fn check_health(check: &Healthcheck) -> Result<()> {
    let Healthcheck { test: _, interval, timeout, start_period, start_interval, retries } = *check;
    let durations = [
        ("Interval", interval),
        ("Timeout", timeout),
        ("StartPeriod", start_period),
        ("StartInterval", start_interval),
    ];
    for (field, value) in durations {
        ensure(
            value == 0 || value >= MIN_HEALTH_NS,
            format_args!("ContainerSpec: {field} in HealthConfig cannot be less than 1ms"),
        )?;
    }
    ensure(retries >= 0, "ContainerSpec: Retries in HealthConfig cannot be negative")
}

fn check_privileges(container: &ContainerSpec) -> Result<()> {
    let refuse = |field: &str, reason: &str| {
        Err(Error::unsupported(&format!("{CONTAINER}.{field}"), reason))
    };

    let SelinuxContext { disable: _, user, role, r#type, level } =
        &container.privileges.selinux_context;
    if [user, role, r#type, level].iter().any(|part| !part.is_empty()) {
        return refuse("Privileges.SELinuxContext", "containers get no SELinux labels");
    }
    if container.privileges.seccomp.mode == SeccompMode::Custom {
        return refuse("Privileges.Seccomp", "the mode must be default or unconfined");
    }
    for name in container.sysctls.keys() {
        let is_namespaced = IPC_SYSCTLS.iter().chain(&["net."]).any(|it| name.starts_with(it));
        if !is_namespaced || name.contains('/') {
            return refuse("Sysctls", &format!("{name} would change the whole node"));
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

fn check_mounts(mounts: &[Mount]) -> Result<()> {
    let mut targets = BTreeSet::new();
    for Mount { r#type, source, target, .. } in mounts {
        if let MountType::Npipe | MountType::Cluster = r#type {
            let kind = if *r#type == MountType::Npipe { "npipe" } else { "cluster" };
            let reason = format!("the type {kind} does not exist here");
            return Err(Error::unsupported(&format!("{CONTAINER}.Mounts"), reason));
        }
        ensure(
            targets.insert(target),
            format_args!("ContainerSpec: duplicate mount point: {target}"),
        )?;
        check_template(source)?;
        check_template(target)?;
    }
    Ok(())
}

fn check_resources(Requirements { limits, reservations, .. }: &Requirements) -> Result<()> {
    let amounts = [
        (limits.nano_cpus, limits.memory_bytes),
        (reservations.nano_cpus, reservations.memory_bytes),
    ];
    for (cpus, bytes) in amounts {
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

fn check_policies(spec: &ServiceSpec) -> Result<()> {
    let restart = &spec.task_template.restart_policy;
    ensure(restart.delay.unwrap_or(0) >= 0, "TaskSpec: restart-delay cannot be negative")?;
    ensure(restart.window >= 0, "TaskSpec: restart-window cannot be negative")?;

    for policy in spec.update_config.iter().chain(&spec.rollback_config) {
        ensure(policy.delay >= 0, "TaskSpec: update-delay cannot be negative")?;
        ensure(policy.monitor.unwrap_or(0) >= 0, "TaskSpec: update-monitor cannot be negative")?;
        ensure(
            (0.0..=1.0).contains(&policy.max_failure_ratio),
            "TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1",
        )?;
    }
    Ok(())
}

fn check_endpoint(EndpointSpec { mode, ports }: &EndpointSpec) -> Result<()> {
    let mut published = BTreeSet::new();
    for port in ports {
        ensure(
            *mode != EndpointMode::Dnsrr || port.publish_mode != PublishMode::Ingress,
            "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
        )?;
        ensure(
            (1..=65_535).contains(&port.target_port) && port.published_port <= 65_535,
            "EndpointSpec: ports must be between 1 and 65535",
        )?;
        ensure(
            port.published_port == 0 || published.insert((port.published_port, port.protocol)),
            "EndpointSpec: duplicate published ports provided",
        )?;
    }
    Ok(())
}

fn check_log_driver(Driver { name, options: _ }: &Driver) -> Result<()> {
    if LOG_DRIVERS.contains(&name.as_str()) {
        return Ok(());
    }
    let reason = format!("the engine has no driver {name:?}");
    Err(Error::unsupported("TaskTemplate.LogDriver", reason))
}

/// Reports the fields that are stored, but do not do all that they say.
fn warnings(spec: &ServiceSpec, container: &ContainerSpec) -> Vec<String> {
    let task = &spec.task_template;
    let Requirements { limits, reservations, swap_bytes, memory_swappiness } = &task.resources;
    let exceeds = |reserved: i64, limit: i64| limit != 0 && reserved > limit;
    let has_log_file = ["", "json-file", "local"].contains(&task.log_driver.name.as_str());
    let mut modes = container.references().filter_map(|it| Some(it.file?.mode));

    let findings = [
        (
            has_log_file
                && task.log_driver.options.keys().any(|key| !LOG_DETAILS.contains(&key.as_str())),
            "LogDriver.Options has no effect: the node rotates task logs itself",
        ),
        (
            spec.attachments().iter().any(|attachment| !attachment.driver_opts.is_empty()),
            "Networks.DriverOpts has no effect: a task has one interface for all of its networks",
        ),
        (
            task.placement.preferences.iter().any(|it| placement::spread_label(it).is_none()),
            "Placement.Preferences has no effect unless it names node.labels or engine.labels",
        ),
        (
            !reservations.generic_resources.is_empty(),
            "Resources.Reservations.GenericResources keeps the tasks pending: no node offers any",
        ),
        (
            exceeds(reservations.nano_cpus, limits.nano_cpus)
                || exceeds(reservations.memory_bytes, limits.memory_bytes),
            "Resources.Reservations exceeds the limit, so only the limit is reserved",
        ),
        (
            swap_bytes.is_some() || memory_swappiness.is_some(),
            "Resources.SwapBytes and Resources.MemorySwappiness have no effect: a pod has no such setting",
        ),
        (
            container.isolation != Isolation::Default,
            "ContainerSpec.Isolation has no effect: it is for Windows",
        ),
        (
            container.privileges.credential_spec != CredentialSpec::default(),
            "ContainerSpec.Privileges.CredentialSpec has no effect: it is for Windows",
        ),
        (
            modes.any(|mode| mode > 0o777),
            "ContainerSpec has a secret or config whose mode exceeds 0777; only those bits are set",
        ),
    ];
    let applicable = findings.into_iter().filter(|(applies, _)| *applies);
    applicable.map(|(_, text)| format!("TaskTemplate.{text}")).collect()
}

/// Checks a container's references to secrets or configs against those that exist.
pub fn check_files(kind: Kind, container: &ContainerSpec, existing: &[Record]) -> Result<()> {
    let word = kind.name();
    let mut targets = BTreeSet::new();
    for reference in container.references().filter(|reference| reference.kind == kind) {
        let name = reference.name;
        ensure(
            !reference.id.is_empty() && !name.is_empty(),
            format_args!("malformed {word} reference"),
        )?;
        let record = existing.iter().find(|it| it.id() == reference.id && it.name() == name);
        let record =
            record.ok_or_else(|| Error::invalid(format_args!("{word} not found: {name}")))?;
        // Earlier releases stored any driver's name.
        if !file::template_driver(record).is_empty() && !file::is_template(record) {
            let field = format!("Templating of {word} {name}");
            return Err(Error::unsupported(&field, "the only driver is golang"));
        }
        if reference.is_for_runtime {
            continue;
        }

        let file = reference.file.filter(|file| !file.name.is_empty()).ok_or_else(|| {
            Error::invalid(format_args!(
                "malformed file {word} reference, invalid target file name provided"
            ))
        })?;
        ensure(
            targets.insert(&file.name),
            format_args!("{word} references have a conflicting target: '{}'", file.name),
        )?;
        let is_number = |id: &str| id.is_empty() || id.parse::<u32>().is_ok();
        ensure(
            is_number(&file.uid) && is_number(&file.gid),
            format_args!("the UID and GID of {word} {name} must be numbers"),
        )?;
    }
    Ok(())
}
