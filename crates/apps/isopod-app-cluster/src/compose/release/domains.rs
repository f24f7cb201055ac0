//! The rule that a domain belongs to the first project that claims it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use isopod_kube_addons::HttpRoute;
use isopod_kube_client::{Client, Key, Query, Resource};
use isopod_kube_compose::{Application, PROJECT_LABEL};
use isopod_kube_operations::objects;
use isopod_kube_types::core::Secret;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Meta};
use serde::Deserialize;

use super::super::model::is_of;
use crate::gateway_api::http_routes;

/// The projects that a domain's owner lets use other paths of it, separated by commas.
const SHARE_WITH: &str = "proxy.isopod.io/share-with";

/// The part of the site's accounts that names the domains of its dashboard.
#[derive(Deserialize)]
struct Accounts {
    #[serde(default)]
    domains: BTreeSet<String>,
}

/// Fails if a service would claim a domain that the site or another project, Ingress or HTTPRoute has.
pub(in crate::compose) async fn check(
    client: &Client,
    project: &str,
    application: &Application,
) -> Result<()> {
    let wanted = ingresses(application)?;
    if wanted.is_empty() {
        return Ok(());
    }

    // A node that does not serve the dashboard would give its visitors, and their sessions, to the service.
    let hosts = hosts_of(&wanted);
    for own in site_domains(client).await? {
        if let Some(host) =
            hosts.iter().find(|host| !host.is_empty() && isopod_proxy::covers_host(host, &own))
        {
            bail!("{host} would take the site's own domain {own}: see `isopod site expose`");
        }
    }

    let existing = list_all(client).await?;
    let routes = http_routes(client).await?;
    wanted.iter().try_for_each(|ingress| ensure_free(project, ingress, &existing, &routes))
}

/// Returns the hosts of each project's Ingresses.
pub(in crate::compose) async fn by_project(
    client: &Client,
) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut all = BTreeMap::<String, BTreeSet<String>>::new();
    for ingress in list_all(client).await? {
        if let Some(project) = ingress.label(PROJECT_LABEL) {
            let hosts = ingress.spec.rules.iter().map(|rule| rule.host.clone());
            all.entry(project.to_owned()).or_default().extend(hosts.filter(|it| !it.is_empty()));
        }
    }
    Ok(all)
}

/// Returns the hosts that a release adds to the project's Ingresses.
pub(super) async fn new_hosts(
    client: &Client,
    query: &Query,
    application: &Application,
) -> Result<BTreeSet<String>> {
    let mut hosts = hosts_of(&ingresses(application)?);
    if !hosts.is_empty() {
        let present = hosts_of(&objects::list(client, query).await?);
        hosts.retain(|host| !present.contains(host));
    }
    Ok(hosts)
}

/// Fails if another project has claimed one of a release's new hosts since [`check`]. Of two
/// releases at once, the one with the older Ingress wins, as it does in the proxy.
pub(super) async fn check_race(
    client: &Client,
    query: &Query,
    new_hosts: &BTreeSet<String>,
) -> Result<()> {
    if new_hosts.is_empty() {
        return Ok(());
    }

    let all = list_all(client).await?;
    let routes = http_routes(client).await?;
    for mut own in objects::list::<Ingress>(client, query).await? {
        own.spec.rules.retain(|rule| new_hosts.contains(&rule.host));
        let is_earlier = |it: &&Ingress| (it.created(), it.key()) < (own.created(), own.key());
        let rivals = all.iter().filter(is_earlier).filter(|it| !is_of_same_project(it, &own));
        let project = own.label(PROJECT_LABEL).unwrap_or_default();
        ensure_free(project, &own, &Vec::from_iter(rivals.cloned()), &routes)?;
    }
    Ok(())
}

fn ingresses(application: &Application) -> Result<Vec<Ingress>> {
    let all = application.services.iter().flat_map(|component| &component.objects);
    let wanted = all.filter(|object| is_of(object, &Resource::INGRESSES));
    Ok(wanted.map(Ingress::from_json).collect::<Result<_, _>>()?)
}

async fn site_domains(client: &Client) -> Result<BTreeSet<String>> {
    let found =
        match client.find(&Resource::SECRETS, &Key::new("kube-system", "isopod-accounts")).await {
            // Such a user has a kubeconfig, and can write any Ingress without a release.
            Err(error) if error.code() == 403 => None,
            found => found?,
        };
    let Some(object) = found else { return Ok(BTreeSet::new()) };
    let secret = Secret::from_json(&object)?;
    let document = secret.data.get("document").map_or(&[][..], |bytes| &bytes.0);
    Ok(serde_json::from_slice::<Accounts>(document)?.domains)
}

async fn list_all(client: &Client) -> Result<Vec<Ingress>> {
    match objects::list(client, &Query::default()).await {
        // The proxy still serves the oldest claim.
        Err(error) if error.code() == 403 => Ok(Vec::new()),
        listed => Ok(listed?),
    }
}

fn ensure_free(
    project: &str,
    wanted: &Ingress,
    existing: &[Ingress],
    routes: &[HttpRoute],
) -> Result<()> {
    if let Some((host, owner)) = route_conflict(wanted, existing, routes) {
        bail!(
            "the domain {host} belongs to the HTTPRoute {} in the namespace {}: choose another \
             domain, or remove it there",
            owner.name(),
            owner.namespace()
        );
    }

    let Some((host, owner)) = conflict(project, wanted, existing) else { return Ok(()) };
    bail!(
        "the domain {host} belongs to the Ingress {} in the namespace {}: choose another \
         domain, or remove it there. If that is this same application, remove nothing: give its \
         name with `-p NAME`, or as `name:` in the compose file",
        owner.name(),
        owner.metadata.namespace
    )
}

fn hosts_of(ingresses: &[Ingress]) -> BTreeSet<String> {
    ingresses.iter().flat_map(urls).map(|(host, _)| host.to_owned()).collect()
}

fn is_of_same_project(one: &Ingress, other: &impl Meta) -> bool {
    one.namespace() == other.namespace() && one.label(PROJECT_LABEL) == other.label(PROJECT_LABEL)
}

/// Returns the host and path of each rule.
pub(crate) fn urls(ingress: &Ingress) -> impl Iterator<Item = (&str, &str)> {
    ingress.spec.rules.iter().flat_map(|rule| {
        let paths = rule.http.iter().flat_map(|http| &http.paths);
        paths.map(|path| (rule.host.as_str(), if path.path.is_empty() { "/" } else { &path.path }))
    })
}

fn conflict<'a>(
    project: &str,
    wanted: &'a Ingress,
    existing: &'a [Ingress],
) -> Option<(&'a str, &'a Ingress)> {
    let is_own = |it: &&Ingress| is_of_same_project(it, wanted);
    let (own, others): (Vec<_>, Vec<_>) = existing.iter().partition(is_own);

    urls(wanted).find_map(|url @ (host, _)| {
        let has_host = |it: &Ingress| urls(it).any(|(other, _)| other == host);
        let is_shared = others.iter().filter(|it| has_host(it)).any(|it| {
            let names = it.annotation(SHARE_WITH).unwrap_or_default();
            names.split(',').any(|name| name.trim() == project)
        });
        let may_add_paths = is_shared || own.iter().any(|it| has_host(it));
        let is_kept = own.iter().any(|it| urls(it).any(|other| other == url));

        // Plain manifests share hosts as Kubernetes lets them.
        let is_in_the_way = |it: &&&Ingress| {
            let owns_host = it.label(PROJECT_LABEL).is_some() && has_host(it) && !may_add_paths;
            !is_kept && (owns_host || urls(it).any(|other| other == url))
        };
        others.iter().find(is_in_the_way).map(|owner| (host, *owner))
    })
}

/// Returns an HTTPRoute that would lose a path to the Ingress, which wins a tie in the proxy. Like a
/// plain Ingress, it shares the other paths of its hosts.
fn route_conflict<'a>(
    wanted: &'a Ingress,
    existing: &[Ingress],
    routes: &'a [HttpRoute],
) -> Option<(&'a str, &'a HttpRoute)> {
    let own = existing.iter().filter(|it| is_of_same_project(it, wanted));
    let kept = Vec::from_iter(own.flat_map(urls));

    let mut added = urls(wanted).filter(|url| !kept.contains(url));
    added.find_map(|(host, path)| {
        let mut others = routes.iter().filter(|it| !is_of_same_project(wanted, *it));
        others.find(|it| has_url(it, host, path)).map(|owner| (host, owner))
    })
}

fn has_url(route: &HttpRoute, host: &str, path: &str) -> bool {
    let rules = &route.spec.rules;
    let has_default = rules.is_empty() || rules.iter().any(|rule| rule.matches.is_empty());
    let matches = rules.iter().flat_map(|rule| &rule.matches);
    let given = matches.map(|it| it.path.value.as_deref().unwrap_or("/"));

    route.spec.hostnames.iter().any(|it| it == host)
        && given.chain(has_default.then_some("/")).any(|it| it == path)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Reads `PROJECT HOST/PATH [SHARE-WITH]`. The project `-` is none.
    fn ingress(text: &str) -> Ingress {
        let words = Vec::from_iter(text.split(' '));
        let (host, path) = words[1].split_at(words[1].find('/').unwrap());
        let mut ingress = Ingress::from_json(&json!({"metadata": {"namespace": words[0]},
            "spec": {"rules": [{"host": host, "http": {"paths": [{"path": path}]}}]}}))
        .unwrap();
        ingress.metadata.labels.extend((words[0] != "-").then_some((PROJECT_LABEL, words[0])));
        ingress.metadata.annotations.extend(words.get(2).map(|names| (SHARE_WITH, *names)));
        ingress
    }

    #[test]
    fn a_domain_stays_with_its_first_project() {
        for (existing, wanted, is_refused) in [
            (&["shop a.test/"][..], "shop a.test/", false),
            (&["shop a.test/"], "staging a.test/", true),
            (&["shop a.test/"], "staging a.test/api", true),
            (&["shop a.test/"], "staging b.test/", false),
            (&["shop a.test/ blog,docs"], "docs a.test/docs", false),
            (&["shop a.test/ docs"], "docs a.test/", true),
            (&["shop a.test/ docs", "docs a.test/docs"], "shop a.test/api", false),
            (&["shop a.test/", "staging a.test/"], "shop a.test/", false),
            (&["- a.test/"], "shop a.test/", true),
            (&["- a.test/"], "shop a.test/api", false),
        ] {
            let all = Vec::from_iter(existing.iter().map(|text| ingress(text)));
            let project = wanted.split(' ').next().unwrap();
            let found = conflict(project, &ingress(wanted), &all).is_some();
            assert_eq!(found, is_refused, "{wanted} beside {existing:?}");
        }
    }

    #[test]
    fn a_path_stays_with_its_http_route() {
        let api = json!([{"matches": [{"path": {"value": "/api"}}]}]);
        for (rules, existing, wanted, is_refused) in [
            (json!([]), None, "shop a.test/", true),
            (json!([{}]), None, "shop a.test/", true),
            (json!([{}]), None, "shop b.test/", false),
            (json!([{}]), Some("shop a.test/"), "shop a.test/", false),
            (api.clone(), None, "shop a.test/", false),
            (api, Some("shop a.test/"), "shop a.test/api", true),
        ] {
            let route = json!({"metadata": {"namespace": "other"},
                "spec": {"hostnames": ["a.test"], "rules": rules}});
            let routes = [HttpRoute::from_json(&route).unwrap()];
            let all = Vec::from_iter(existing.map(ingress));
            let found = route_conflict(&ingress(wanted), &all, &routes).is_some();
            assert_eq!(found, is_refused, "{wanted} beside {route}");
        }
    }
}
