//! The parts of a pod's container: its command, probes, hooks, resources and security context.

use std::net::IpAddr;
use std::time::Duration;

use isopod_kube_types::core::{
    self, AppArmorProfile, AppArmorProfileType, Capabilities, ContainerPort, EnvVar, ExecAction,
    Lifecycle, LifecycleHandler, Probe, ResourceRequirements, SeccompProfile, SeccompProfileType,
    SecurityContext, SleepAction,
};
use isopod_kube_types::{Map, Quantity};

use crate::{
    HealthCheck, InitContainer, Port, PublishMode, PullPolicy, Resources, Security, Workload,
    network, stated,
};

/// The greatest count that the API takes.
pub(crate) const INT32_MAX: i64 = i32::MAX as i64;
pub(crate) const CPU: &str = "cpu";
const MEMORY: &str = "memory";

/// Returns an init container without its mounts.
pub(crate) fn init_container(name: String, init: &InitContainer) -> core::Container {
    let InitContainer {
        image,
        pull_policy: policy,
        arguments,
        environment,
        working_directory,
        user,
        privileged,
    } = init;
    let security = Security { privileged: *privileged, ..Security::default() };
    core::Container {
        name,
        image: image.clone(),
        image_pull_policy: Some(pull_policy(*policy)),
        args: literals(arguments),
        env: variables(environment),
        working_dir: working_directory.clone(),
        security_context: Some(security_context(&security, user, false).into()),
        ..Default::default()
    }
}

pub(crate) fn pull_policy(policy: PullPolicy) -> core::PullPolicy {
    match policy {
        PullPolicy::Missing => core::PullPolicy::IfNotPresent,
        PullPolicy::Always => core::PullPolicy::Always,
        PullPolicy::Never => core::PullPolicy::Never,
    }
}

/// The last of several values wins, and server-side apply refuses duplicates.
pub(crate) fn variables(environment: &[(String, String)]) -> Vec<EnvVar> {
    let mut variables = Vec::new();
    for (index, (name, value)) in environment.iter().enumerate() {
        if environment[index + 1..].iter().all(|(later, _)| later != name) {
            variables.push(EnvVar {
                name: name.clone(),
                value: literal(value),
                ..Default::default()
            });
        }
    }
    variables
}

/// Escapes a text in which Kubernetes would expand `$(NAME)` and reduce `$$`.
fn literal(text: &str) -> String {
    if text.contains("$(") || text.contains("$$") { text.replace('$', "$$") } else { text.into() }
}

pub(crate) fn literals(words: &[String]) -> Vec<String> {
    words.iter().map(|word| literal(word)).collect()
}

fn exec(command: &[String]) -> Option<Box<ExecAction>> {
    stated(ExecAction { command: command.to_vec(), ..Default::default() })
}

/// Returns the seconds for which a stopping pod keeps serving. A hook takes the place of this wait.
pub(crate) fn drain_seconds(workload: &Workload) -> i64 {
    let is_served = network::has_virtual_ip(workload)
        || workload.ports.iter().any(|port| port.mode == PublishMode::Ingress);
    let waits = is_served && !workload.is_job() && workload.container.pre_stop.is_empty();
    if waits { seconds(workload.update.drain) } else { 0 }
}

pub(crate) fn lifecycle(
    post_start: &[String],
    pre_stop: &[String],
    drain_seconds: i64,
) -> Lifecycle {
    let sleep = stated(SleepAction { seconds: drain_seconds, ..Default::default() });
    Lifecycle {
        post_start: stated(LifecycleHandler { exec: exec(post_start), ..Default::default() }),
        pre_stop: stated(LifecycleHandler { exec: exec(pre_stop), sleep, ..Default::default() }),
        ..Default::default()
    }
}

/// Rounds up to whole seconds, within the API's 32 bits.
pub(crate) fn seconds(duration: Duration) -> i64 {
    let rounded = duration.as_secs().saturating_add((duration.subsec_nanos() > 0).into());
    i32::try_from(rounded).map_or(INT32_MAX, i64::from)
}

pub(crate) fn host_ports(workload: &Workload) -> Vec<ContainerPort> {
    let convert = |(port, address): (&Port, Option<IpAddr>)| {
        let Port { target, published, protocol, mode: _ /* It has the address. */ } = *port;
        ContainerPort {
            container_port: target.into(),
            host_port: published.into(),
            protocol: Some(protocol.to_core()),
            host_ip: address.map(|address| address.to_string()).unwrap_or_default(),
            ..Default::default()
        }
    };
    network::host_ports(workload).filter_map(Result::ok).map(convert).collect()
}

pub(crate) fn resources(limits: Resources, reservations: Resources) -> ResourceRequirements {
    let amounts = |Resources { nano_cpus, memory_bytes }| {
        [(CPU, nano_cpus.div_ceil(1_000_000), "m"), (MEMORY, memory_bytes, "")]
    };

    let mut requirements = ResourceRequirements::default();
    for ((name, limit, suffix), (_, reserved, _)) in
        amounts(limits).into_iter().zip(amounts(reservations))
    {
        let set = |list: &mut Map<Quantity>, amount| list.insert(name, quantity(amount, suffix));
        if limit > 0 {
            set(&mut requirements.limits, limit);
            // A limit without a request would reserve the whole limit, so even zero is stated.
            set(&mut requirements.requests, reserved.min(limit));
        } else if reserved > 0 {
            set(&mut requirements.requests, reserved);
        }
    }
    requirements
}

pub(crate) fn quantity(amount: u64, suffix: &str) -> Quantity {
    format!("{amount}{suffix}").parse().expect("a quantity holds any 64-bit number")
}

pub(crate) fn security_context(
    security: &Security,
    user: &str,
    read_only: bool,
) -> SecurityContext {
    let Security {
        privileged,
        add_capabilities,
        drop_capabilities,
        no_new_privileges,
        seccomp_unconfined,
        apparmor_unconfined,
    } = security;
    let (user, group) = user.split_once(':').unwrap_or((user, ""));

    let names = |list: &[String]| {
        Vec::from_iter(list.iter().map(|name| name.to_ascii_uppercase().replace("CAP_", "")))
    };
    let capabilities = Capabilities {
        add: names(add_capabilities),
        drop: names(drop_capabilities),
        ..Default::default()
    };
    let seccomp = match seccomp_unconfined {
        true => SeccompProfileType::Unconfined,
        false => SeccompProfileType::RuntimeDefault,
    };
    let app_armor = apparmor_unconfined.then_some(AppArmorProfileType::Unconfined);

    SecurityContext {
        run_as_user: numeric_id(user),
        run_as_group: numeric_id(group),
        privileged: privileged.then_some(true),
        read_only_root_filesystem: read_only.then_some(true),
        // The API refuses this for a privileged container.
        allow_privilege_escalation: (*no_new_privileges && !privileged).then_some(false),
        capabilities: stated(capabilities),
        seccomp_profile: stated(SeccompProfile { r#type: Some(seccomp), ..Default::default() }),
        app_armor_profile: stated(AppArmorProfile { r#type: app_armor, ..Default::default() }),
        ..Default::default()
    }
}

/// Returns the ID of a user or group that is given as a number or as `root`.
pub(crate) fn numeric_id(name: &str) -> Option<i64> {
    let id = if name == "root" { 0 } else { name.parse::<i32>().ok()? };
    (id >= 0).then_some(id.into())
}

/// Docker's health check is a readiness probe. One that restarts its container is a liveness probe
/// too, which a startup probe holds back during the start period.
pub(crate) fn add_probes(check: &HealthCheck, container: &mut core::Container) {
    let HealthCheck { test, interval, timeout, start_period, start_interval, retries, restarts } =
        check;
    let command = match test.split_first() {
        Some((form, words)) if form == "CMD" && !words.is_empty() => literals(words),
        Some((form, words)) if form == "CMD-SHELL" && !words.is_empty() => {
            vec!["/bin/sh".to_owned(), "-c".to_owned(), literal(&words.join(" "))]
        }
        _ => return,
    };

    // The defaults are Docker's.
    let or = |given: &Duration, default| if given.is_zero() { default } else { seconds(*given) };
    let interval = or(interval, 30);
    let retries = if *retries == 0 { 3 } else { i64::from(*retries) };
    let probe = |period_seconds: i64, failures: i64| {
        stated(Probe {
            exec: exec(&command),
            period_seconds,
            timeout_seconds: or(timeout, 30),
            failure_threshold: failures.min(INT32_MAX),
            ..Default::default()
        })
    };

    container.readiness_probe = probe(interval, retries);
    if !restarts {
        return;
    }
    container.liveness_probe = probe(interval, retries);
    if !start_period.is_zero() {
        let period = or(start_interval, 5);
        let allowed = seconds(*start_period) + interval * retries;
        container.startup_probe = probe(period, (allowed - 1) / period + 1);
    }
}
