//! Completes a merged document: profiles, defaults, environment files and resource names.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use crate::check;
use crate::context::Context;
use crate::env_file::{self, Environment};
use crate::error::{ComposeError, Result};
use crate::load::{LoadOptions, Skip, Source};
use crate::node::{Kind, Node};
use crate::plan::ordered;
use crate::project::{Project, Service};

/// The top-level sections that services refer to.
pub(crate) const SECTIONS: [&str; 4] = ["networks", "volumes", "secrets", "configs"];

/// Fills a project that has only its name and environment.
pub(crate) fn finish(
    project: &mut Project,
    whole: &Node,
    options: &LoadOptions,
    skip: Skip,
    source: &dyn Source,
    context: &mut Context,
) -> Result<()> {
    let services = whole.get("services").map(Node::entries).unwrap_or_default().iter();
    let services = services.map(|(name, node)| {
        (name.clone(), Service { name: name.clone(), node: with_defaults(node.clone()) })
    });
    (project.services, project.disabled) =
        by_profiles(services.collect(), options, &project.environment)?;
    project.extensions =
        whole.entries().iter().filter(|(name, _)| name.starts_with("x-")).cloned().collect();
    project.models = whole.get("models").cloned();
    project.has_all_resources = skip.pruning;

    let selected: BTreeSet<String> = ordered(project, &options.services, false)
        .iter()
        .map(|service| service.name.clone())
        .collect();
    for service in project.services.values_mut().filter(|_| !options.no_interpolate) {
        for field in ["environment", "build.args"] {
            service.node.visit(field, &mut |pairs| inherit(pairs, &project.environment));
        }
        if skip.env_files {
            continue;
        }
        // An unreadable file is no obstacle to other services. `env_file` then stays in the node.
        match read_files(service, &project.environment, source, context) {
            Err(error) if selected.contains(&service.name) => return Err(error),
            _ => {}
        }
    }
    if !skip.consistency {
        check::services(project, context)?;
    }
    project.networks = resources(project, whole, "networks", skip)?;
    project.volumes = resources(project, whole, "volumes", skip)?;
    project.disabled_volumes = disabled_volumes(project, whole);
    project.secrets = resources(project, whole, "secrets", skip)?;
    project.configs = resources(project, whole, "configs", skip)?;
    if !skip.consistency {
        check::warn_about_ignored(project, whole, context);
    }
    Ok(())
}

/// Gives the names without a value the value that they have in the environment.
pub(crate) fn inherit(pairs: &mut Node, environment: &Environment) {
    let Kind::Map(entries) = &mut pairs.kind else { return };
    for (name, value) in entries {
        if let (Kind::Null, Some(text)) = (&value.kind, environment.get(name)) {
            value.kind = Kind::Text(text.clone());
        }
    }
}

fn with_defaults(mut node: Node) -> Node {
    // An empty string is mostly an unset variable, and means the same as no value.
    let is_set = |_: &str, value: &Node| value.kind != Kind::Null && value.as_str() != Some("");
    node.retain(is_set);
    node.retain(|name, value| {
        !matches!(name, "networks" | "environment") || !value.entries().is_empty()
    });
    node.visit("build", &mut |build| {
        build.retain(is_set);
        if build.get("dockerfile_inline").is_none() {
            build.set_default("dockerfile", Kind::Text("Dockerfile".to_owned()));
        }
    });
    node.visit("depends_on.*", &mut |dependency| {
        dependency.set_default("condition", Kind::Text("service_started".to_owned()));
        dependency.set_default("required", Kind::Bool(true));
    });
    node.visit("dns", &mut |servers| {
        if let Kind::List(servers) = &mut servers.kind {
            servers.retain(|server| server.as_str() != Some(""));
        }
    });
    if node.get("network_mode").is_none() {
        let default = ("default".to_owned(), Node::new(Kind::Map(Vec::new()), &node.place));
        node.set_default("networks", Kind::Map(vec![default]));
    }
    node
}

/// Replaces `env_file` and `label_file` by their contents. Values in the compose file win.
fn read_files(
    service: &mut Service,
    environment: &Environment,
    source: &dyn Source,
    context: &mut Context,
) -> Result<()> {
    for (field, target) in [("env_file", "environment"), ("label_file", "labels")] {
        let Some(files) = service.at(field) else { continue };
        let own = service.pairs(target);
        let outer = |name: &str| environment.get(name).or_else(|| own.get(name)).cloned();
        let mut values = Environment::new();
        for file in files.items() {
            let path = Path::new(file.get("path").unwrap_or(file).as_str().unwrap_or_default());
            if file.get("required").and_then(Node::as_bool) == Some(false) && !source.exists(path) {
                continue;
            }
            let name = format!("services.{}.{field}", service.name);
            let text = source.read(path).map_err(|source| match source.kind() {
                io::ErrorKind::NotFound => {
                    let reason =
                        format!("{} {} not found", field.replace('_', " "), path.display());
                    ComposeError::field(&file.place, &name, reason)
                }
                _ => ComposeError::Read {
                    path: path.to_owned(),
                    wanted: Some(format!("{}: {name}", file.place)),
                    source,
                },
            })?;
            context
                .spend(text.len())
                .map_err(|reason| ComposeError::field(&file.place, field, reason))?;
            match file.get("format") {
                Some(_) => env_file::parse_raw(&text, &outer, &mut values),
                None => env_file::parse(&text, path, &outer, &mut values, context)?,
            }
        }
        let place = files.place.clone();
        let mut merged: BTreeMap<String, Node> =
            values.into_iter().map(|(name, value)| (name, Node::text(value, &place))).collect();
        merged.extend(service.at(target).map(Node::entries).unwrap_or_default().iter().cloned());
        service.node.remove(field);
        if !merged.is_empty() {
            service.node.set(target, Node::new(Kind::Map(merged.into_iter().collect()), &place));
        }
    }
    Ok(())
}

type Services = BTreeMap<String, Service>;

/// Splits services into enabled and disabled ones. Naming a service activates its profiles.
fn by_profiles(
    all: Services,
    options: &LoadOptions,
    environment: &Environment,
) -> Result<(Services, Services)> {
    let mut active: BTreeSet<String> = options.profiles.iter().cloned().collect();
    if let Some(variable) = environment.get("COMPOSE_PROFILES").filter(|_| active.is_empty()) {
        active.extend(variable.split(',').map(|profile| profile.trim().to_owned()));
    }
    for name in &options.services {
        match all.get(name) {
            Some(service) => active.extend(service.words("profiles")),
            None => return Err(ComposeError::Project(format!("no such service: {name}"))),
        }
    }
    Ok(all.into_iter().partition(|(_, service)| {
        let profiles = service.words("profiles");
        profiles.is_empty()
            || active.contains("*")
            || profiles.iter().any(|profile| active.contains(profile))
    }))
}

/// Returns the entries of a section that enabled services use.
fn resources(
    project: &Project,
    whole: &Node,
    section: &str,
    skip: Skip,
) -> Result<BTreeMap<String, Node>> {
    let mut found = BTreeMap::new();
    for service in project.services.values() {
        for (key, reference) in service.references(section) {
            let node = match whole.get(section).and_then(|all| all.get(key)) {
                Some(node) => node.clone(),
                None if section == "networks" && key == "default" => {
                    Node::new(Kind::Map(Vec::new()), &reference.place)
                }
                None if skip.consistency => continue,
                None => {
                    let kind = section.trim_end_matches('s');
                    let reason = format!(
                        "refers to undefined {kind} {key:?}: declare it in the top-level {section}"
                    );
                    return Err(ComposeError::field(
                        &reference.place,
                        &format!("services.{}.{section}", service.name),
                        reason,
                    ));
                }
            };
            found.insert(key.to_owned(), resource(section, key, node, &project.name)?);
        }
    }

    // A reference may hide in a value that was not interpolated.
    let keeps_all = project.has_variables || skip.pruning;
    for (key, node) in
        whole.get(section).filter(|_| keeps_all).map(Node::entries).unwrap_or_default()
    {
        found.insert(key.clone(), resource(section, key, node.clone(), &project.name)?);
    }
    Ok(found)
}

/// Returns the names of the disabled services' volumes. A faulty declaration is reported only once
/// such a service is enabled.
fn disabled_volumes(project: &Project, whole: &Node) -> BTreeMap<String, String> {
    let references = project.disabled.values().flat_map(|service| service.references("volumes"));
    let names = references.filter_map(|(key, _)| {
        let declared = whole.get("volumes")?.get(key)?.clone();
        let volume = resource("volumes", key, declared, &project.name).ok()?;
        Some((key.to_owned(), volume.get("name")?.as_str()?.to_owned()))
    });
    names.collect()
}

/// Fills in the name of a network, volume, secret or config.
fn resource(section: &str, key: &str, mut node: Node, project: &str) -> Result<Node> {
    let place = node.place.clone();
    // `external: {name: x}` is the old form of `external: true` and `name: x`.
    let external = node.remove("external").filter(|external| external.as_bool() != Some(false));
    if let Some(name) = external.as_ref().and_then(|external| external.get("name")) {
        node.set("name", name.clone());
    }
    if node.get("name").and_then(Node::as_str).is_none_or(str::is_empty) {
        let name = if external.is_some() { key.to_owned() } else { format!("{project}_{key}") };
        node.set("name", Node::text(name, &place));
    }
    let sources =
        ["file", "environment", "content"].iter().filter(|name| node.get(name).is_some()).count();
    match external {
        Some(variable) if variable.as_str().is_some() => node.set("external", variable),
        Some(_) => node.set("external", Node::new(Kind::Bool(true), &place)),
        None if matches!(section, "secrets" | "configs")
            && sources != 1
            && node.get("driver").is_none() =>
        {
            let reason = "expected exactly one of file, environment and content";
            return Err(ComposeError::field(&place, &format!("{section}.{key}"), reason));
        }
        None => {}
    }
    Ok(node)
}
