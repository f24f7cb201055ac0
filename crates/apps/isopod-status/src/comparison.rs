//! The part of `explain` that compares a bad period with the time before it. The site's server does that.

use std::io::Write;

use anyhow::{Result, ensure};
use isopod_app_api::Scope;
use isopod_app_api::timeline::{Comparison, ComparisonQuery};
use isopod_app_client::Stream;
use isopod_app_commands::timeline::{comparison_lines, comparison_query};
use isopod_client::Client;
use isopod_command::Parsed;
use isopod_command::output::{print_json, sanitize, stderr, stdout};

use crate::parts::TIMEOUT;

/// Runs `explain --at`, for the named applications or else for all that had trouble then.
pub(crate) async fn explain_at(engine: &Client, flags: &Parsed, is_json: bool) -> Result<()> {
    let query = comparison_query(flags)?;
    let site = site_of(engine);
    let named = flags.operands.iter().map(|name| name.strip_prefix("compose/").unwrap_or(name));
    let mut names = Vec::from_iter(named.map(str::to_owned));
    ensure!(names.iter().all(|name| !name.contains('/')), "--at takes the names of applications");

    let scope = flags.get("namespace").map(on_cluster).unwrap_or_default();
    let is_all = names.is_empty();
    if is_all {
        let list = site.apps(&scope).await?;
        ensure!(list.problems.is_empty(), "{}; name an application", list.problems.join("; "));
        ensure!(!list.applications.is_empty(), "there is no application, so nothing was recorded");
        names.extend(list.applications.into_iter().map(|application| application.name));
    }

    let mut comparisons = std::collections::BTreeMap::new();
    for name in names {
        let comparison = site.ask(&name, &query, &scope).await?;
        comparisons.insert(name, comparison);
    }
    if is_all && comparisons.values().any(|it| !it.symptoms.is_empty()) {
        comparisons.retain(|_, it| !it.symptoms.is_empty());
    }
    if is_json {
        return Ok(print_json(&comparisons)?);
    }
    comparisons.iter().try_for_each(|(name, comparison)| print(name, comparison))
}

/// Prints the comparison of an application's present trouble, if it has one. The report before it
/// stands without this, so a failure is a warning.
pub(crate) async fn print_present(
    engine: &Client,
    name: &str,
    namespace: Option<&str>,
) -> Result<()> {
    let ask = async {
        let on_engine = Scope { cluster: Some(false), ..Scope::default() };
        let scope = namespace.map_or(on_engine, on_cluster);
        anyhow::Ok(site_of(engine).ask(name, &ComparisonQuery::default(), &scope).await?)
    };
    match tokio::time::timeout(TIMEOUT, ask).await.unwrap_or_else(|late| Err(late.into())) {
        Ok(comparison) if comparison.new_lines.is_empty() && comparison.shifts.is_empty() => Ok(()),
        Ok(comparison) => print(name, &comparison),
        Err(error) => {
            let line = format!("Warning: {name} was not compared with its past: {error:#}");
            Ok(writeln!(stderr(), "{}", sanitize(&line))?)
        }
    }
}

fn on_cluster(namespace: &str) -> Scope {
    Scope { cluster: Some(true), namespace: Some(namespace.to_owned()), ..Scope::default() }
}

fn site_of(engine: &Client) -> isopod_app_client::Client<'_> {
    isopod_app_client::Client::new(async || Ok(Box::new(engine.dial().await?) as Box<dyn Stream>))
}

fn print(name: &str, comparison: &Comparison) -> Result<()> {
    let lines = comparison_lines(name, comparison);
    Ok(lines.iter().try_for_each(|line| writeln!(stdout(), "{}", sanitize(line)))?)
}
