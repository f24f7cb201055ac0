//! Keeps stored values out of a project that is printed.

use anyhow::Result;
use isopod_client::api::apps::{Lookup, conceal_values};
use isopod_compose::{Kind, Node, Project};
use isopod_compose_executor::stored_variables;
use isopod_docker_cli::session::Session;

/// Replaces the stored values in a project by references to them.
pub(super) async fn conceal(session: &Session, project: &mut Project) -> Result<()> {
    let stored = stored_variables(&session.client, &project.name).await?;
    project.environment.retain(|name, _| !stored.contains_key(name));

    // A release may still run with a value that is no longer the stored one.
    let mut all = vec![stored];
    if let Lookup::Known(_) = session.client.apps().find(&project.name).await? {
        all.extend(
            session.client.apps().sources(&project.name).await?.into_values().map(|it| it.stored),
        );
    }
    let hide =
        |text: &str| all.iter().fold(text.to_owned(), |text, values| conceal_values(&text, values));
    for service in project.services.values_mut() {
        let Kind::Map(fields) = &mut service.node.kind else { continue };
        // The settings in `x-isopod` must stay valid, and are no secret.
        let others = fields.iter_mut().filter(|(field, _)| field != "x-isopod");
        others.for_each(|(_, node)| replace(node, &hide));
    }
    project.configs.values_mut().for_each(|node| replace(node, &hide));
    // The options of a network share may have its password.
    for resource in project.volumes.values_mut().chain(project.networks.values_mut()) {
        resource.visit("driver_opts", &mut |node| replace(node, &hide));
    }
    Ok(())
}

fn replace(node: &mut Node, hide: &dyn Fn(&str) -> String) {
    match &mut node.kind {
        Kind::Text(text) => *text = hide(text),
        Kind::List(items) => items.iter_mut().for_each(|item| replace(item, hide)),
        Kind::Map(fields) => fields.iter_mut().for_each(|(_, value)| replace(value, hide)),
        Kind::Null | Kind::Bool(_) | Kind::Int(_) | Kind::Float(_) => {}
    }
}
