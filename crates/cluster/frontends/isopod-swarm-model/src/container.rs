//! A `ContainerSpec`, divided between the pod's container and the engine's settings.

use std::net::IpAddr;

use isopod_kube_workload::{self as workload, MountSource, Store};
use serde_json::{Value, json};

use crate::engine_settings::{self, stated};
use crate::spec::{
    AppArmor, AppArmorMode, ContainerSpec, DnsConfig, File, FileReference, Limits, Privileges,
    Requirements, Reservations, Seccomp, SeccompMode, duration,
};
use crate::{Error, Kind, Result};

/// The word in `Hosts` that stands for the node's address.
const HOST_GATEWAY: &str = "host-gateway";

/// Returns the pod's container, and the settings that only the engine knows.
pub(crate) fn translate(
    spec: &ContainerSpec,
    resources: &Requirements,
) -> Result<(workload::Container, Value)> {
    let ContainerSpec {
        image,
        labels,
        command,
        args,
        hostname,
        env,
        dir,
        user,
        groups,
        privileges,
        init,
        stop_signal,
        tty,
        open_stdin,
        read_only,
        mounts,
        stop_grace_period,
        healthcheck,
        hosts,
        dns_config,
        secrets: _, // These two are `spec.references()`.
        configs: _,
        isolation: _, // Validation reports it.
        sysctls,
        capability_add,
        capability_drop,
        ulimits,
        oom_score_adj,
    } = spec;
    // Validation reports the settings for swap.
    let Requirements { limits, reservations, swap_bytes: _, memory_swappiness: _ } = resources;
    let Limits { nano_cpus, memory_bytes, pids } = limits;
    let Reservations {
        nano_cpus: reserved_cpus,
        memory_bytes: reserved_bytes,
        generic_resources: _, // It is a constraint.
    } = reservations;

    // A name without a value unsets the image's variable. The assignment does that.
    let variables = env.iter().filter_map(|entry| entry.split_once('='));
    let container = workload::Container {
        image: image.clone(),
        pull_policy: workload::PullPolicy::Missing,
        entrypoint: command.clone(),
        arguments: args.clone(),
        environment: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        working_directory: dir.clone(),
        user: user.clone(),
        hostname: hostname.clone(),
        hosts: host_aliases(hosts)?,
        dns: dns(dns_config)?,
        tty: *tty,
        stdin: *open_stdin,
        read_only: *read_only,
        security: security(privileges, capability_add, capability_drop),
        stop_grace_period: stop_grace_period.map(duration),
        limits: amounts(*nano_cpus, *memory_bytes),
        reservations: amounts(*reserved_cpus, *reserved_bytes),
        mounts: spec.references().filter_map(|reference| file_mount(&reference)).collect(),
        ..Default::default()
    };
    let settings = json!({
        "labels": stated(labels),
        "hostname": stated(hostname),
        "user": stated(user),
        "groups": stated(groups),
        "init": init,
        "stop_signal": stated(stop_signal),
        "sysctls": stated(sysctls),
        "healthcheck": healthcheck.as_ref().map(engine_settings::health_check),
        "mounts": Vec::from_iter(mounts.iter().map(engine_settings::mount)),
        "ulimits": Vec::from_iter(ulimits.iter().map(engine_settings::ulimit)),
        "pids_limit": stated(pids),
        "oom_score_adj": stated(oom_score_adj),
    });
    Ok((container, settings))
}

fn amounts(nano_cpus: i64, memory_bytes: i64) -> workload::Resources {
    workload::Resources {
        nano_cpus: nano_cpus.unsigned_abs(),
        memory_bytes: memory_bytes.unsigned_abs(),
    }
}

fn security(privileges: &Privileges, added: &[String], dropped: &[String]) -> workload::Security {
    let Privileges {
        credential_spec: _, // Validation reports it.
        selinux_context: _, // Validation refuses labels, so `Disable` always holds.
        seccomp: Seccomp { mode: seccomp, profile: _ /* It is for the refused mode `custom`. */ },
        app_armor: AppArmor { mode: app_armor },
        no_new_privileges,
    } = privileges;
    workload::Security {
        add_capabilities: added.to_vec(),
        drop_capabilities: dropped.to_vec(),
        no_new_privileges: *no_new_privileges,
        seccomp_unconfined: *seccomp == SeccompMode::Unconfined,
        apparmor_unconfined: *app_armor == AppArmorMode::Disabled,
        privileged: false,
    }
}

fn dns(DnsConfig { nameservers, search, options }: &DnsConfig) -> Result<workload::Dns> {
    Ok(workload::Dns {
        servers: nameservers.iter().map(|server| address(server)).collect::<Result<_>>()?,
        searches: search.clone(),
        options: options.clone(),
    })
}

pub(crate) fn address(text: &str) -> Result<IpAddr> {
    text.parse().map_err(|_| Error::invalid(format_args!("{text:?} is not an IP address")))
}

/// Parses lines of `/etc/hosts`. Only the node can resolve `host-gateway`, from the assignment.
fn host_aliases(lines: &[String]) -> Result<Vec<(String, IpAddr)>> {
    let mut entries = Vec::new();
    for line in lines {
        let mut words = line.split_whitespace();
        let first = words.next().unwrap_or_default();
        if first != HOST_GATEWAY {
            let address = address(first)?;
            entries.extend(words.map(|name| (name.to_owned(), address)));
        }
    }
    Ok(entries)
}

fn file_mount(reference: &FileReference<'_>) -> Option<workload::Mount> {
    let File { name: _ /* It is `reference.path()`. */, uid, gid, mode } = reference.file?;
    let object = reference.kind.object_name(reference.name);
    let store = match reference.kind {
        Kind::Secret => Store::Secret(object),
        _ => Store::ConfigMap(object),
    };
    let content = workload::File {
        mode: u32::try_from(*mode).unwrap_or(0o444),
        uid: uid.parse().unwrap_or(0),
        gid: gid.parse().unwrap_or(0),
        ..Default::default()
    };

    Some(workload::Mount {
        source: MountSource::File(store, content),
        target: reference.path()?,
        read_only: true,
    })
}
