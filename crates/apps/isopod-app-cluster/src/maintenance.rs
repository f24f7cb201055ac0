//! Turns the maintenance page of a domain, a service or a project on and off.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::PROJECT_LABEL;
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::networking::Ingress;
use isopod_kube_workload::{WORKLOAD_LABEL, label_value, object_name};
use isopod_proxy::settings::RouteOptions;
use isopod_proxy::{Middleware, PathMatch, Route};

pub(crate) const ANNOTATION: &str = "proxy.isopod.io/maintenance";
const HTTPS_PORT: u16 = 443;

/// Gives the Ingresses of `target` a page, or takes it away. Returns each as `NAMESPACE/NAME`.
pub async fn set(client: &Client, target: &str, page: Option<&str>) -> Result<BTreeSet<String>> {
    let mut ingresses: Vec<Ingress> = objects::list(client, &Query::default()).await?;
    ingresses.retain(|ingress| is_named(ingress, target));
    ensure!(!ingresses.is_empty(), "no Ingress has the domain, project or service {target}");
    if page.is_some() {
        ingresses.iter().try_for_each(|ingress| check_other_hosts(ingress, target))?;
    } else {
        ingresses.retain(|ingress| ingress.annotation(ANNOTATION).is_some());
        ensure!(!ingresses.is_empty(), "{target} is not in maintenance");
    }

    for ingress in &ingresses {
        let annotate = |ingress: &mut Ingress| match page {
            Some(page) => ingress.metadata.annotations.insert(ANNOTATION, page),
            None => drop(ingress.metadata.annotations.remove(ANNOTATION)),
        };
        objects::patch(client, ingress, annotate).await?;
    }

    Ok(ingresses.iter().map(|ingress| ingress.key().to_string()).collect())
}

/// Reports whether a value of [`ANNOTATION`] shows a page. The proxy's own parser decides, since
/// several words mean "off", and any other text is the page.
pub(crate) fn shows_page(value: &str) -> bool {
    let mut options = RouteOptions::default();
    if options.set("maintenance", value).is_err() {
        return false;
    }

    let mut route = Route::new("", "", PathMatch::Fallback);
    options.apply(&mut route, HTTPS_PORT);
    route.middlewares.iter().any(|step| matches!(step, Middleware::Maintenance(_)))
}

fn is_named(ingress: &Ingress, target: &str) -> bool {
    let has_project = |name: &str| ingress.label(PROJECT_LABEL) == Some(&label_value(name));
    match target.split_once('/') {
        Some((project, service)) => {
            let has_service = ingress.label(WORKLOAD_LABEL) == Some(&object_name(service));
            has_project(project) && has_service || ingress.key().to_string() == target
        }
        None => has_project(target) || hosts(ingress).any(|it| it.eq_ignore_ascii_case(target)),
    }
}

/// Fails if the user has named a domain, and its Ingress would take others with it.
fn check_other_hosts(ingress: &Ingress, target: &str) -> Result<()> {
    let (named, others): (Vec<_>, Vec<_>) =
        hosts(ingress).partition(|host| host.eq_ignore_ascii_case(target));
    ensure!(
        named.is_empty() || others.is_empty(),
        "the Ingress of {target} also serves {}: name {} to close all of them",
        others.join(", "),
        ingress.key()
    );
    Ok(())
}

fn hosts(ingress: &Ingress) -> impl Iterator<Item = &str> {
    ingress.spec.rules.iter().map(|rule| rule.host.as_str())
}
