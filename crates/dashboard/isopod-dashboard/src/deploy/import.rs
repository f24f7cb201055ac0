//! Brings the revisions that isopod 0.3 has stored for a compose project into its history of releases.
//!
//! Each revision ran `up`, so the site has its release, but without the commit. Only the time links the
//! two, and both come from this machine's clock.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_app_api::{App, Change, ReleaseCommit, Request, Scope};
use isopod_app_client::Client;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Commit, Origin, Outcome, Release};

use super::record::{Application, Revision};
use super::upload::{git, with_site};
use crate::server::Dashboard;

/// The longest time from a revision to its release, in which the images were built.
const BUILD_TIME_MAX: Duration = Duration::from_secs(3600);

/// The applications whose commits this process has sent, each with the cause of a failure.
pub(crate) type Imports = Arc<Mutex<BTreeMap<String, Option<String>>>>;

/// Notes each revision's release, and begins to give that release the revision's commit.
pub(super) async fn run(dashboard: &Dashboard, application: &mut Application) -> Result<()> {
    let name = application.name.clone();
    let find = async move |site: &Client<'_>| Ok(site.app(&name, &engine_only()).await?);
    let Some(App { releases, .. }) = with_site(&dashboard.options, find).await? else {
        return Ok(());
    };
    assign(&mut application.revisions, &releases)?;

    match lock(&dashboard.imports).entry(application.name.clone()) {
        Entry::Occupied(earlier) => return earlier.get().clone().map_or(Ok(()), |it| bail!(it)),
        Entry::Vacant(first) => first.insert(None),
    };
    // The change waits for any release that is under way, and the list must not.
    let (imports, own) = (Arc::clone(&dashboard.imports), application.clone());
    tokio::spawn(with_site(&dashboard.options, async move |site| {
        let problem = send_commits(site, &own, &releases).await.err().map(super::describe);
        lock(&imports).insert(own.name, problem);
        Ok(())
    }));
    Ok(())
}

async fn send_commits(
    site: &Client<'_>,
    application: &Application,
    releases: &[Release],
) -> Result<()> {
    let mut commits = Vec::new();
    for release in releases.iter().filter(|release| release.commit.is_none()) {
        if let Some(id) = commit_of(release, releases, &application.revisions) {
            let commit = describe(application, id);
            commits.push(ReleaseCommit { request_id: release.request_id.clone(), commit });
        }
    }
    if commits.is_empty() {
        return Ok(());
    }

    let request = Request::new(&application.name, Change::ImportCommits(commits));
    let verdict = site.change(&Request { scope: engine_only(), ..request }, |_| ()).await?;
    verdict.problem.map_or(Ok(()), |problem| bail!(problem))
}

fn engine_only() -> Scope {
    Scope { cluster: Some(false), ..Scope::default() }
}

/// Gives each revision the release that it has made. One that has changed no service gets the release that
/// was running, and one that is older than the history gets none.
fn assign(revisions: &mut [Revision], releases: &[Release]) -> Result<()> {
    let parse = |time: &str| Timestamp::parse(time).with_context(|| format!("the time {time:?}"));
    let starts: Vec<_> = revisions.iter().map(|it| parse(&it.time)).collect::<Result<_>>()?;
    let times: Vec<_> = releases.iter().map(|it| parse(&it.author.time)).collect::<Result<_>>()?;

    for (index, revision) in revisions.iter_mut().enumerate() {
        let start = starts[index];
        let is_in_time = |time: Timestamp| {
            let precedes_next = starts.get(index + 1).is_none_or(|next| time < *next);
            start <= time && precedes_next && start.elapsed_at(time) < BUILD_TIME_MAX
        };
        let dated = || releases.iter().zip(&times);

        let own = dated().find(|(release, time)| is_deployment(release) && is_in_time(**time));
        let running = dated().rfind(|(it, time)| **time < start && it.outcome != Outcome::Failed);
        revision.release = own.or(running).map(|(release, _)| release.number);
    }
    Ok(())
}

fn is_deployment(release: &Release) -> bool {
    release.origin == Origin::Up && release.author.command == "up"
}

/// Returns the commit whose files a release has run last. After `env set` or a rollback, that is the commit
/// of the release whose code it reuses.
fn commit_of<'a>(
    release: &Release,
    releases: &[Release],
    revisions: &'a [Revision],
) -> Option<&'a str> {
    let own = |release: &Release| {
        // A revision whose build has failed is listed under the release that went on running.
        let has_run = |it: &Revision| it.has_succeeded || release.outcome == Outcome::Failed;
        let last = revisions.iter().rfind(|it| it.release == Some(release.number) && has_run(it));
        Some(last?.draft.git.as_ref()?.commit.as_str())
    };
    let is_source = |it: &&Release| is_deployment(it) && it.deployment() == release.deployment();
    own(release).or_else(|| own(releases.iter().find(is_source)?))
}

/// Adds the author and the subject. A commit that the repository has lost is still worth its ID.
fn describe(application: &Application, id: &str) -> Commit {
    let shown =
        git(application, &["show", "--no-patch", "--format=%an%n%s", "--end-of-options", id]);
    let text = shown.unwrap_or_default().unwrap_or_default();
    let (author, subject) = text.trim_end().split_once('\n').unwrap_or_default();
    Commit { id: id.into(), author: author.into(), subject: subject.into(), ..Commit::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn at(time: &str) -> String {
        format!("2026-11-02T{time}:00Z")
    }

    fn release(number: u64, time: &str, mut fields: Value) -> Release {
        fields["number"] = number.into();
        fields["request_id"] = number.to_string().into();
        fields["author"] =
            json!({"time": at(time), "command": fields["command"].as_str().unwrap_or("up")});
        from_value(fields).unwrap()
    }

    #[test]
    fn each_revision_finds_its_release_and_each_release_its_commit() {
        let releases = [
            release(3, "09:01", json!({})),
            release(4, "10:02", json!({"outcome": "failed"})),
            // An `env set` that changed no service has merged into it.
            release(5, "11:00", json!({"deployment_id": "own"})),
            release(6, "11:10", json!({"deployment_id": "own", "command": "env"})),
            release(7, "12:10", json!({"origin": {"rollback": 3}, "deployment_id": "3"})),
            release(8, "15:00", json!({})),
        ];
        let cases = [
            ("08:00", "expired", true, None),
            ("09:00", "first", true, Some(3)),
            ("09:30", "only-files", true, Some(3)),
            ("09:40", "failed-build", false, Some(3)),
            ("10:00", "failed-release", false, Some(4)),
            ("11:00", "second", true, Some(5)),
            ("12:00", "unbuilt", false, Some(6)),
        ];
        let mut revisions = cases.map(|(time, commit, has_succeeded, _)| {
            let draft = json!({"name": "a", "format": "compose", "git": {"commit": commit}});
            let revision =
                json!({"number": 1, "time": at(time), "hasSucceeded": has_succeeded, "draft": draft});
            from_value::<Revision>(revision).unwrap()
        });

        assign(&mut revisions, &releases).unwrap();
        assert_eq!(revisions.each_ref().map(|it| it.release), cases.map(|it| it.3));
        assert_eq!(
            releases.each_ref().map(|it| commit_of(it, &releases, &revisions).unwrap_or("")),
            ["only-files", "failed-release", "second", "second", "only-files", ""]
        );
    }
}
