//! Validation in two stages: the project's consistency when it is loaded, and support for a
//! service's features when it is about to run.

use std::collections::BTreeSet;

use crate::context::Context;
use crate::error::{ComposeError, Result};
use crate::node::Node;
use crate::plan::ordered;
use crate::project::{Project, Service};
use crate::schema::{SECRET, SERVICE};
use crate::shape::{Support, limitations};

/// The largest number of containers of one service.
pub const MAX_SCALE: u32 = 1000;

/// Checks all enabled services.
pub(crate) fn services(project: &Project, context: &mut Context) -> Result<()> {
    for service in project.services.values() {
        check_fields(service)?;
        check_policies(service)?;
        check_mounts_and_ports(service)?;
        check_dependencies(service, project, context)?;
        check_build(service, project)?;
        crate::jobs::check(project, service)?;
    }
    crate::stored::check(project)?;
    check_cycles(project)
}

/// Refuses a dependency cycle, which shows as services that are missing from the start order.
fn check_cycles(project: &Project) -> Result<()> {
    let startable: BTreeSet<&str> =
        ordered(project, &[], false).iter().map(|service| service.name.as_str()).collect();
    let mut stuck: Vec<&Service> = project
        .services
        .values()
        .filter(|service| !startable.contains(service.name.as_str()))
        .collect();
    // A service that no stuck one depends on only waits for the cycle, and is not to blame.
    while let Some(index) = stuck.iter().position(|service| !is_needed_by(service, &stuck)) {
        stuck.remove(index);
    }

    let Some(first) = stuck.first() else { return Ok(()) };
    let names: Vec<&str> = stuck.iter().map(|service| service.name.as_str()).collect();
    refuse(first, "depends_on", format!("dependency cycle among {}", names.join(", ")))
}

fn is_needed_by(service: &Service, others: &[&Service]) -> bool {
    let mut dependencies = others.iter().flat_map(|other| other.dependencies());
    dependencies.any(|dependency| dependency.service == service.name)
}

/// Checks what Compose refuses only when it deploys a file. A stored release is exempt, so that a
/// rollback to it works.
pub fn check_deployable(project: &Project, service: &Service) -> Result<()> {
    check_runnable(project, service)?;
    check_build_platform(project, service)?;

    let has = |field| service.at(field).is_some();
    if has("healthcheck.start_interval") && !has("healthcheck.start_period") {
        let reason = "requires healthcheck.start_period to be set";
        return refuse(service, "healthcheck.start_interval", reason);
    }
    Ok(())
}

/// Checks that a service is built for the platform that it runs on.
pub fn check_build_platform(project: &Project, service: &Service) -> Result<()> {
    let platforms = service.words("build.platforms");
    match project.platform_of(service) {
        // Loading has checked the service's own `platform`.
        Some(platform) if !platforms.is_empty() && !platforms.iter().any(|it| it == platform) => {
            let reason = format!("must include {platform:?}, the value of DOCKER_DEFAULT_PLATFORM");
            refuse(service, "build.platforms", reason)
        }
        _ => Ok(()),
    }
}

/// Checks that containers of a service can be created: that it uses no unsupported feature.
pub fn check_runnable(project: &Project, service: &Service) -> Result<()> {
    crate::jobs::check(project, service)?;

    let mut found = limitations(&service.node, SERVICE, &format!("services.{}", service.name));
    for (section, all) in [("secrets", &project.secrets), ("configs", &project.configs)] {
        for (key, node) in
            service.references(section).into_iter().filter_map(|(key, _)| all.get_key_value(key))
        {
            found.extend(limitations(node, SECRET, &format!("{section}.{key}")));
        }
    }
    for (field, node, support) in found {
        if let Support::No(reason) = support {
            return Err(ComposeError::field(
                &node.place,
                &field,
                format!("not supported: {reason}"),
            ));
        }
    }

    // Loading replaces these fields by the contents of their files, so a field that remains is unread.
    if let Some(field) =
        ["env_file", "label_file"].into_iter().find(|field| service.at(field).is_some())
    {
        return refuse(service, field, "the files could not be read");
    }

    for (index, mount) in service.items("volumes").iter().enumerate() {
        let target = mount.get("target").and_then(Node::as_str).unwrap_or_default();
        if !target.starts_with('/') {
            let reason = format!("the mount target {target:?} must be an absolute path");
            return refuse_item(service, "volumes", index, reason);
        }
    }
    Ok(())
}

/// The fields of `update_config` that a release honours in either order of updating.
const RELEASE_FIELDS: [&str; 2] =
    ["deploy.update_config.monitor", "deploy.update_config.failure_action"];

/// Warns about fields without effect, and about resources that no service uses.
pub(crate) fn warn_about_ignored(project: &Project, whole: &Node, context: &mut Context) {
    if let Some(version) = whole.get("version") {
        context.warn(&version.place, "version is obsolete and ignored: remove it".to_owned());
    }

    let mut found = Vec::new();
    for service in project.services.values() {
        let mut own = limitations(&service.node, SERVICE, &format!("services.{}", service.name));
        let applies_update_config =
            service.starts_first() || RELEASE_FIELDS.iter().any(|it| service.at(it).is_some());
        if applies_update_config {
            // The warning about the whole section gives way to warnings about single fields.
            own.retain(|(field, ..)| !field.ends_with(".deploy.update_config"));
            warn_about_update_config(service, context);
        }
        found.extend(own);
        warn_about_watch_and_healthcheck(service, context);
    }
    warn_about_limitations(&found, context);

    if !project.has_all_resources {
        warn_about_unused_resources(project, whole, context);
    }
}

fn warn_about_watch_and_healthcheck(service: &Service, context: &mut Context) {
    let rules = service.items("develop.watch");
    for node in rules.iter().filter_map(|rule| rule.get("x-initialSync")) {
        // The wording is docker compose's, because other programs search for it.
        let message =
            "x-initialSync is DEPRECATED, please use the official `initial_sync` attribute";
        context.warn(&node.place, message.to_owned());
    }

    if let Some(node) = service.at("healthcheck.start_interval")
        && service.at("healthcheck.start_period").is_none()
    {
        let field = format!("services.{}.healthcheck.start_interval", service.name);
        context.warn(&node.place, format!("{field} needs a start_period"));
    }
}

/// The ignored fields that have the same last component.
struct IgnoredGroup<'a> {
    first_field: &'a str,
    node: &'a Node,
    reason: &'a str,
    /// The number of fields after the first.
    more: usize,
}

fn warn_about_limitations(found: &[(String, &Node, Support)], context: &mut Context) {
    // A field such as `selinux` may be on dozens of mounts, and gets one warning.
    let mut groups: Vec<IgnoredGroup<'_>> = Vec::new();
    let last = |field: &str| field.rsplit('.').next().map(str::to_owned);
    for (field, node, support) in found {
        let Support::Warn(reason) = support else { continue };
        match groups.iter_mut().find(|group| last(group.first_field) == last(field)) {
            Some(group) => group.more += 1,
            None => groups.push(IgnoredGroup { first_field: field, node, reason, more: 0 }),
        }
    }
    for IgnoredGroup { first_field: field, node, reason, more } in groups {
        let others = if more == 0 { String::new() } else { format!(" (and {more} more like it)") };
        context.warn(&node.place, format!("{field} is ignored: {reason}{others}"));
    }
}

fn warn_about_unused_resources(project: &Project, whole: &Node, context: &mut Context) {
    for section in ["networks", "volumes"] {
        let all = project.services.values().chain(project.disabled.values());
        let used: BTreeSet<&str> =
            all.flat_map(|service| service.references(section)).map(|(key, _)| key).collect();
        for (key, node) in whole.get(section).map(Node::entries).unwrap_or_default() {
            if !used.contains(key.as_str()) {
                context.warn(&node.place, format!("{section}.{key} is not used by any service"));
            }
        }
    }
}

/// Warns about the settings of an update that an engine does not apply.
fn warn_about_update_config(service: &Service, context: &mut Context) {
    for (key, node) in service.at("deploy.update_config").map(Node::entries).unwrap_or_default() {
        let count = node.as_int().or_else(|| node.as_str()?.parse().ok());
        let reason = match key.as_str() {
            "parallelism" if count.is_none_or(|count| count < 0) => "expected a number",
            "delay" | "monitor"
                if service.duration(&format!("deploy.update_config.{key}")).is_none() =>
            {
                "expected a duration such as 10s"
            }
            "parallelism" | "delay" if !service.starts_first() => {
                "on an engine it applies only with order: start-first"
            }
            "order" if !matches!(node.as_str(), Some("start-first" | "stop-first")) => {
                "expected start-first or stop-first"
            }
            "failure_action" if !matches!(node.as_str(), Some("rollback" | "pause")) => {
                "expected rollback or pause"
            }
            "order" | "parallelism" | "delay" | "monitor" | "failure_action" => continue,
            "max_failure_ratio" => "the first failure ends an update, and the old container stays",
            _ if key.starts_with("x-") => continue,
            _ => "unknown field",
        };
        let field = format!("services.{}.deploy.update_config.{key}", service.name);
        context.warn(&node.place, format!("{field} is ignored: {reason}"));
    }
}

pub(crate) fn refuse(service: &Service, field: &str, reason: impl Into<String>) -> Result<()> {
    let place = &service.at(field).unwrap_or(&service.node).place;
    Err(ComposeError::field(place, &format!("services.{}.{field}", service.name), reason))
}

fn refuse_item(
    service: &Service,
    field: &str,
    index: usize,
    reason: impl Into<String>,
) -> Result<()> {
    let path = format!("services.{}.{field}[{index}]", service.name);
    Err(ComposeError::field(&service.items(field)[index].place, &path, reason))
}

fn check_fields(service: &Service) -> Result<()> {
    let has = |field| service.at(field).is_some();
    if !has("image") && !has("build") && !has("provider") {
        let reason = "has neither an image nor a build context specified";
        return Err(ComposeError::field(
            &service.node.place,
            &format!("services.{}", service.name),
            reason,
        ));
    }
    if has("network_mode") && has("networks") {
        return refuse(service, "network_mode", "cannot be combined with networks");
    }
    for field in ["scale", "deploy.replicas"] {
        if service
            .at(field)
            .and_then(Node::as_int)
            .is_some_and(|count| !(0..=MAX_SCALE.into()).contains(&count))
        {
            return refuse(service, field, format!("expected 0 to {MAX_SCALE}"));
        }
    }
    if service.scale() > 1 && has("container_name") {
        let reason =
            format!("a container name must be unique, but there are {} replicas", service.scale());
        return refuse(service, "container_name", reason);
    }
    Ok(())
}

/// Checks `restart` and `pull_policy`.
fn check_policies(service: &Service) -> Result<()> {
    if let Some(text) = service.text("restart") {
        let counted =
            text.strip_prefix("on-failure:").is_some_and(|count| count.parse::<u32>().is_ok());
        if !counted
            && !matches!(text, "no" | "none" | "any" | "always" | "on-failure" | "unless-stopped")
        {
            let reason = format!(
                "invalid value {text:?}: expected no, always, on-failure[:COUNT] or unless-stopped"
            );
            return refuse(service, "restart", reason);
        }
    }
    if let Some(text) = service.text("pull_policy") {
        let known = ["always", "never", "missing", "if_not_present", "build", "refresh"];
        if !known.contains(&text) && service.refresh_interval().is_none() {
            let reason = format!(
                "invalid value {text:?}: expected {}, daily, weekly or every_DURATION",
                known.join(", ")
            );
            return refuse(service, "pull_policy", reason);
        }
    }
    Ok(())
}

fn check_mounts_and_ports(service: &Service) -> Result<()> {
    for (index, mount) in service.items("volumes").iter().enumerate() {
        let required: &[&str] = match mount.get("type").and_then(Node::as_str) {
            Some("bind" | "image") => &["target", "source"],
            _ => &["target", "type"],
        };
        if let Some(field) = required.iter().find(|field| mount.get(field).is_none()) {
            return refuse_item(service, "volumes", index, format!("missing field {field:?}"));
        }
    }
    for (index, port) in service.items("ports").iter().enumerate() {
        if !(1..=65535).contains(&port.get("target").and_then(Node::as_int).unwrap_or_default()) {
            return refuse_item(service, "ports", index, "expected a target from 1 to 65535");
        }
    }
    Ok(())
}

fn check_dependencies(service: &Service, project: &Project, context: &mut Context) -> Result<()> {
    for dependency in service.dependencies() {
        let other = &dependency.service;
        let reason = if *other == service.name {
            "a service cannot depend on itself".to_owned()
        } else if project.services.contains_key(other) {
            continue;
        } else if !dependency.required {
            let place = &service.at("depends_on").unwrap_or(&service.node).place;
            let message = format!(
                "services.{}.depends_on: optional dependency {other:?} is not enabled",
                service.name
            );
            context.warn(place, message);
            continue;
        } else if let Some(disabled) = project.disabled.get(other) {
            let profiles = disabled.words("profiles").join(" or ");
            format!("service {other:?} is disabled: enable it with --profile {profiles}")
        } else {
            format!("depends on undefined service {other:?}")
        };
        return refuse(service, "depends_on", reason);
    }
    Ok(())
}

fn check_build(service: &Service, project: &Project) -> Result<()> {
    for name in service.build_dependencies() {
        if project.service(&name).is_none_or(|other| other.at("build").is_none()) {
            let reason = format!("{name:?} is not a service with a build section");
            return refuse(service, "build.additional_contexts", reason);
        }
    }
    let platforms = service.words("build.platforms");
    match service.text("platform") {
        Some(platform)
            if !platforms.is_empty() && !platforms.iter().any(|known| known == platform) =>
        {
            refuse(
                service,
                "build.platforms",
                format!("must include the service's platform {platform:?}"),
            )
        }
        _ => Ok(()),
    }
}
