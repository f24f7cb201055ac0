//! `isopod explain` for the cluster: fetches what a diagnosis needs, and prints its result.

mod evidence;
mod ingresses;

use std::sync::OnceLock;

use anyhow::{Context, Result, bail};
use futures_util::future::{LocalBoxFuture, join_all};
use isopod_base::times::Timestamp;
use isopod_command::output::{print_json, sanitize, wants_json};
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_diagnosis::Report;
use isopod_http::Url;
use isopod_kube_client::{Client, Query, Resource};
use isopod_kube_diagnosis::{ALL_KINDS, Cluster, Coverage, Destination, Reach};

use crate::session::{CONNECTION, Session};
use crate::{Action, notice, say};

/// The flags that an advised command repeats. Credentials are never printed.
const REPEATED_FLAGS: [&str; 5] = ["kubeconfig", "context", "cluster", "user", "server"];

/// Removes the stored variables of applications from a report. This area does not know them.
pub type Conceal = for<'a> fn(&'a Client, &'a mut Report) -> LocalBoxFuture<'a, ()>;

pub(crate) static CONCEAL: OnceLock<Conceal> = OnceLock::new();

pub(crate) static EXPLAIN: Action = Action {
    names: &["explain"],
    usage: "[NAME...]\ncontainer/NAME...\ncompose/PROJECT[/SERVICE]...\nKIND/NAME...\nURL",
    summary: "Say why a container, a compose service or a Kubernetes object is unhealthy",
    details: "NAME is a container, a compose service or a project of the engine. KIND/NAME is an \
        object of the cluster. A URL is followed hop by hop, and requested once. Without an \
        operand, the engine and the cluster are examined, or with -n one namespace. The exit code \
        is 0 whether or not a problem is found.",
    examples: &[
        ("explain", "Find every problem on the engine and in the cluster"),
        ("explain web", "Find out why a container or service does not stay up"),
        ("explain deployment/web", "Find out why a rollout does not finish"),
        ("explain https://shop.example.org/", "Find the hop at which a request fails"),
    ],
    flags: &[CONNECTION, &[text("output", 'o', "Format: json")]],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, explain),
    ..Action::DEFAULT
};

pub(crate) static REPORT: Action = Action {
    names: &["kube-report"],
    usage: "[URL]",
    summary: "Print the cluster's problems, or the hops to a URL, as JSON",
    flags: &[
        CONNECTION,
        &[
            list("address", ' ', "Address of the URL's host"),
            boolean("brief", ' ', "Examine only availability, and read only the API"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, report),
    ..Action::DEFAULT
};

async fn report(session: Session) -> Result<()> {
    let mut report = match session.flags.operands.first() {
        Some(url) => trace(&session, url).await?,
        None if session.flags.on("brief") => survey(&session, Coverage::Availability).await?,
        None => survey(&session, Coverage::Everything).await?,
    };
    conceal(&session, &mut report).await;
    Ok(print_json(&report)?)
}

async fn conceal(session: &Session, report: &mut Report) {
    let conceal = CONCEAL.get().expect("each entry point sets it");
    conceal(session.client.connection(), report).await;
}

async fn explain(session: Session) -> Result<()> {
    let is_json = wants_json(&session.flags)?;
    let namespace = session.flags.get("namespace");
    let mut reports = match &session.flags.operands[..] {
        [] => {
            let subject =
                namespace.map_or("cluster".to_owned(), |name| format!("namespace/{name}"));
            if let Some(name) = namespace {
                check_namespace(&session, name).await?;
            }
            let report = survey(&session, Coverage::Everything).await?;
            report.warnings(is_json).for_each(|line| notice(sanitize(&line)));
            vec![(subject, report)]
        }
        // Only a build without the engine gets a URL here.
        [url] if url.contains("://") => vec![(url.clone(), trace(&session, url).await?)],
        [name]
            if !name.contains(['/', ','])
                && name != "all"
                && session.discovery.resolve(name).is_none() =>
        {
            bail!(
                "no container, service, project or resource type matches {name:?}; \
                 name an object of the cluster with its kind, such as deployment/{name}"
            )
        }
        _ => named(&session).await?,
    };
    for (_, report) in &mut reports {
        conceal(&session, report).await;
    }

    if is_json {
        let problems = reports.iter().flat_map(|(_, report)| &report.problems);
        return Ok(print_json(&Vec::from_iter(problems))?);
    }
    if reports.is_empty() {
        notice(format!("No resources found in {} namespace.", session.namespace));
    }
    let shows_namespaces = session.flags.operands.is_empty() && namespace.is_none();
    let mut lines = reports.iter().flat_map(|(name, report)| report.lines(name, shows_namespaces));
    lines.try_for_each(|line| say(sanitize(&line)))
}

/// Refuses a mistyped namespace, which would otherwise have no problems.
async fn check_namespace(session: &Session, name: &str) -> Result<()> {
    let target = session.target(&Resource::NAMESPACES, name);
    match session.client.get(&target.resource, &target.key).await {
        Err(error) if error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}

async fn named(session: &Session) -> Result<Vec<(String, Report)>> {
    let objects = session.objects().await?;
    let (mut cluster, gaps) = load(session, Some(&session.namespace)).await?;
    for what in &gaps.unchecked {
        notice(format!("Warning: the answer may be incomplete: {}", sanitize(what)));
    }

    objects.iter().for_each(|(_, object)| drop(cluster.diagnose(object)));
    let unread = evidence::gather(session, &mut cluster, evidence::Exec::Allowed).await;
    let diagnose = |(target, object): &(crate::session::Target, _)| {
        let mut report = cluster.diagnose(object);
        report.merge(unread.clone());
        (target.to_string(), report)
    };
    Ok(objects.iter().map(diagnose).collect())
}

async fn survey(session: &Session, coverage: Coverage) -> Result<Report> {
    let namespace = session.flags.get("namespace");
    let (mut cluster, mut gaps) = load(session, namespace).await?;
    cluster.is_brief = coverage == Coverage::Availability;
    if cluster.is_brief {
        gaps.merge(ingresses::automatic_certificates(session, namespace).await?);
    } else {
        cluster.survey(namespace, coverage);
        gaps.merge(evidence::gather(session, &mut cluster, evidence::Exec::Never).await);
    }

    let mut report = cluster.survey(namespace, coverage);
    report.merge(gaps);
    Ok(report)
}

async fn trace(session: &Session, url: &str) -> Result<Report> {
    let url = Url::parse(url)?;
    let addresses = session.flags.list("address").iter().map(|address| address.parse());
    let mut destination = Destination {
        host: url.host().to_lowercase(),
        port: url.port(),
        path: url.target().split('?').next().unwrap_or("/").to_owned(),
        addresses: addresses.collect::<Result<_, _>>().context("invalid --address")?,
        namespace: session.namespace.clone(),
    };
    destination.addresses.extend(url.host().parse::<std::net::IpAddr>());

    let (mut cluster, mut gaps) = load(session, None).await?;
    cluster.trace(&destination);
    gaps.merge(evidence::gather(session, &mut cluster, evidence::Exec::Allowed).await);

    let mut report = cluster.trace(&destination);
    report.merge(gaps);
    Ok(report)
}

/// Lists the objects of one namespace or of all. The report holds the certificates, and the kinds
/// that the user may not list.
async fn load(session: &Session, namespace: Option<&str>) -> Result<(Cluster, Report)> {
    let list = async |resource: Resource, reach: Reach| {
        let own = Query::in_namespace(namespace.unwrap_or(&session.namespace));
        if namespace.is_none() || reach == Reach::All {
            match session.client.list(&resource, &Query::default()).await {
                Err(error) if error.code() == 403 && resource.namespaced => {}
                listed => return (resource, true, listed),
            }
        }
        let listed = session.client.list(&resource, &own).await;
        (resource, false, listed)
    };
    let lists = ALL_KINDS
        .into_iter()
        .filter_map(|(version, kind, reach)| Some(list(Resource::of_kind(version, kind)?, reach)));

    let mut cluster = Cluster::new(Timestamp::now().seconds());
    let mut gaps = Report::default();
    let mut routing = Vec::new();
    for (resource, is_complete, listed) in join_all(lists).await {
        let objects = match listed {
            Err(error) if error.code() == 403 => {
                gaps.skip(format!("{}, which you may not list", resource.plural));
                cluster.forbidden_kinds.insert(resource.kind.to_string());
                continue;
            }
            listed => listed?,
        };
        if is_complete {
            cluster.complete_kinds.insert(resource.kind.to_string());
        } else if namespace.is_none() {
            gaps.skip(format!("namespaces other than {}", session.namespace));
        }
        cluster.add(&objects);
        if ingresses::KINDS.contains(&resource) {
            routing.extend(objects);
        }
    }

    cluster.connection_flags = connection_flags(&session.flags);
    ingresses::judge(session, routing, &mut cluster, &mut gaps).await;
    Ok((cluster, gaps))
}

fn connection_flags(flags: &Parsed) -> String {
    let given = REPEATED_FLAGS.into_iter().filter_map(|name| Some((name, flags.get(name)?)));
    given.map(|(name, value)| format!(" --{name} {}", isopod_diagnosis::quote(value))).collect()
}
