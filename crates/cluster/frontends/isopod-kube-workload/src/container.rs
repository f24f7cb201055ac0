//! The container of a pod: its command, probes, hooks, resources and security context.

use std::time::Duration;

use serde_json::{Value, json};

use crate::{
    Container, HealthCheck, PublishMode, PullPolicy, Resources, Security, Workload, network,
    unless_default,
};

pub(crate) fn spec(workload: &Workload) -> Value {
    let container = &workload.container;
    let mut spec = process(&workload.object_name, container);
    spec["ports"] = host_ports(workload).into();
    spec["lifecycle"] =
        json!({"postStart": exec(&container.post_start), "preStop": pre_stop(workload)});
    if let Some(check) = &container.health_check {
        add_probes(check, &mut spec);
    }
    spec
}

/// Returns the init containers with their names.
pub(crate) fn init_containers(workload: &Workload) -> impl Iterator<Item = (String, Container)> {
    workload.container.pre_start.iter().cloned().enumerate().map(|(index, init)| {
        let container = Container {
            image: init.image,
            pull_policy: init.pull_policy,
            arguments: init.arguments,
            environment: init.environment,
            working_directory: init.working_directory,
            user: init.user,
            security: Security { privileged: init.privileged, ..Security::default() },
            ..Container::default()
        };
        (format!("{}-init-{index}", workload.object_name), container)
    })
}

/// Returns the fields that an init container has too.
pub(crate) fn process(name: &str, container: &Container) -> Value {
    let variable =
        |(name, value): &(String, String)| json!({"name": name, "value": literal(value)});
    // The last of several values wins, and server-side apply refuses duplicates.
    let environment = container.environment.iter().enumerate().filter(|(index, (name, _))| {
        container.environment[index + 1..].iter().all(|(later, _)| later != name)
    });
    json!({
        "name": name,
        "image": container.image,
        "imagePullPolicy": match container.pull_policy {
            PullPolicy::Missing => "IfNotPresent",
            PullPolicy::Always => "Always",
            PullPolicy::Never => "Never",
        },
        "command": literals(&container.entrypoint),
        "args": literals(&container.arguments),
        "env": environment.map(|(_, pair)| variable(pair)).collect::<Value>(),
        "workingDir": unless_default(container.working_directory.as_str()),
        "tty": unless_default(container.tty),
        "stdin": unless_default(container.stdin),
        "resources": resources(container),
        "securityContext": security_context(container),
    })
}

/// Escapes a text in which Kubernetes would expand `$(NAME)` and reduce `$$`.
fn literal(text: &str) -> String {
    if text.contains("$(") || text.contains("$$") { text.replace('$', "$$") } else { text.into() }
}

fn literals(words: &[String]) -> Vec<String> {
    words.iter().map(|word| literal(word)).collect()
}

fn exec(command: &[String]) -> Value {
    json!({"exec": {"command": command}})
}

/// Returns the seconds for which a stopping pod keeps serving. A hook takes the place of this wait.
pub(crate) fn drain_seconds(workload: &Workload) -> u64 {
    let is_served = network::has_virtual_ip(workload)
        || workload.ports.iter().any(|port| port.mode == PublishMode::Ingress);
    let waits = is_served && !workload.is_job() && workload.container.pre_stop.is_empty();
    if waits { seconds(workload.update.drain) } else { 0 }
}

fn pre_stop(workload: &Workload) -> Value {
    match drain_seconds(workload) {
        0 => exec(&workload.container.pre_stop),
        seconds => json!({"sleep": {"seconds": seconds}}),
    }
}

/// Rounds up to whole seconds, within the API's 32 bits.
pub(crate) fn seconds(duration: Duration) -> u64 {
    let rounded = duration.as_secs().saturating_add((duration.subsec_nanos() > 0).into());
    rounded.min(i32::MAX.unsigned_abs().into())
}

fn host_ports(workload: &Workload) -> Vec<Value> {
    let published = network::host_ports(workload).filter_map(Result::ok);
    let port = |(port, address): (&crate::Port, Option<std::net::IpAddr>)| {
        json!({"containerPort": port.target, "hostPort": port.published,
            "protocol": port.protocol.name(), "hostIP": address.map(|it| it.to_string())})
    };
    published.map(port).collect()
}

fn resources(container: &Container) -> Value {
    let limits = container.limits;
    let reserved = container.reservations;
    let list = |amounts: Resources, stated: Resources| {
        let cpu = match amounts.nano_cpus.div_ceil(1_000_000) {
            millis if millis % 1000 == 0 => (millis / 1000).to_string(),
            millis => format!("{millis}m"),
        };
        let memory = match amounts.memory_bytes {
            bytes if bytes > 0 && bytes % (1 << 20) == 0 => format!("{}Mi", bytes >> 20),
            bytes => bytes.to_string(),
        };
        json!({
            "cpu": (amounts.nano_cpus > 0 || stated.nano_cpus > 0).then_some(cpu),
            "memory": (amounts.memory_bytes > 0 || stated.memory_bytes > 0).then_some(memory),
        })
    };
    let at_most = |amount: u64, limit: u64| if limit == 0 { amount } else { amount.min(limit) };
    let requests = Resources {
        nano_cpus: at_most(reserved.nano_cpus, limits.nano_cpus),
        memory_bytes: at_most(reserved.memory_bytes, limits.memory_bytes),
    };
    // A limit without a request would reserve the whole limit, so the request of zero is stated.
    json!({"limits": list(limits, limits), "requests": list(requests, limits)})
}

fn security_context(container: &Container) -> Value {
    let security = &container.security;
    let names = |list: &[String]| -> Vec<String> {
        list.iter().map(|name| name.to_ascii_uppercase().replace("CAP_", "")).collect()
    };
    let (user, group) = container.user.split_once(':').unwrap_or((&container.user, ""));
    let seccomp = if security.seccomp_unconfined { "Unconfined" } else { "RuntimeDefault" };
    let forbids_escalation = security.no_new_privileges && !security.privileged;
    json!({
        "runAsUser": numeric_id(user),
        "runAsGroup": numeric_id(group),
        "privileged": unless_default(security.privileged),
        "readOnlyRootFilesystem": unless_default(container.read_only),
        "allowPrivilegeEscalation": forbids_escalation.then_some(false),
        "capabilities":
            {"add": names(&security.add_capabilities), "drop": names(&security.drop_capabilities)},
        "seccompProfile": {"type": seccomp},
        "appArmorProfile": {"type": security.apparmor_unconfined.then_some("Unconfined")},
    })
}

/// Returns the ID of a user or group that is given as a number or as `root`.
pub(crate) fn numeric_id(name: &str) -> Option<i32> {
    if name == "root" { Some(0) } else { name.parse().ok().filter(|id| *id >= 0) }
}

fn add_probes(check: &HealthCheck, spec: &mut Value) {
    let command = match check.test.split_first() {
        Some((form, words)) if form == "CMD" && !words.is_empty() => literals(words),
        Some((form, words)) if form == "CMD-SHELL" && !words.is_empty() => {
            vec!["/bin/sh".to_owned(), "-c".to_owned(), literal(&words.join(" "))]
        }
        _ => return,
    };
    let or =
        |duration: Duration, default| if duration.is_zero() { default } else { seconds(duration) };
    let interval = or(check.interval, 30);
    let retries = if check.retries == 0 { 3 } else { check.retries };
    let probe = |period: u64, failures: u64| {
        json!({"exec": {"command": command}, "periodSeconds": period,
            "timeoutSeconds": or(check.timeout, 30),
            "failureThreshold": failures.min(i32::MAX.unsigned_abs().into())})
    };
    spec["readinessProbe"] = probe(interval, retries.into());
    if !check.restarts {
        return;
    }
    spec["livenessProbe"] = probe(interval, retries.into());
    if !check.start_period.is_zero() {
        let period = or(check.start_interval, 5);
        let allowed = seconds(check.start_period) + interval * u64::from(retries);
        spec["startupProbe"] = probe(period, allowed.div_ceil(period));
    }
}
