//! Reads the terms of a service's verdict from its definition.

use std::path::Path;

use isopod_app::{OnFailure, Policy, ServiceKind};
use isopod_compose::jobs::is_scheduled;
use isopod_compose::{Condition, Node, Project, Service};

use crate::mounts::is_data_path;

pub(crate) fn policy(project: &Project, service: &Service) -> Policy {
    let name = &service.name;
    let has_route =
        ["x-isopod.domain", "x-isopod.routes"].iter().any(|it| service.at(it).is_some());
    let kind = if is_scheduled(service) {
        ServiceKind::Schedule
    } else if project.is_job(name) {
        ServiceKind::Job
    } else if has_route || !service.items("ports").is_empty() {
        ServiceKind::Server
    } else {
        ServiceKind::Worker
    };

    // `x-share-volumes` declares that both releases can read the data, so a return is safe.
    let shares_volumes = service.at("deploy.update_config.x-share-volumes").and_then(Node::as_bool);
    let on_failure = match service.text("deploy.update_config.failure_action") {
        Some("rollback") => OnFailure::Return,
        Some("pause") => OnFailure::Stay,
        _ if shares_volumes == Some(true) => OnFailure::Return,
        _ => OnFailure::SpareData,
    };

    // A job that it waits for has ended before it starts, and so excuses none of its troubles.
    let mut dependencies = service.dependencies();
    dependencies.retain(|it| it.condition != Condition::Completed);

    let is_written = |mount: &&Node| mount.get("read_only").and_then(Node::as_bool) != Some(true);
    let written = service.items("volumes").iter().filter(is_written);
    let sources = written.filter_map(|mount| mount.get("source")?.as_str());
    let storage = sources.filter(|source| is_data_path(Path::new(source)));

    Policy {
        storage: storage.map(str::to_owned).collect(),
        uses_host_network: service.text("network_mode") == Some("host"),
        kind,
        patience_s: service.duration("deploy.update_config.monitor").unwrap_or_default().as_secs(),
        on_failure,
        is_optional: project.is_optional(name, Condition::Completed),
        dependencies: dependencies.into_iter().map(|it| it.service).collect(),
    }
}
