//! The rules of an application's history: which release is good, which one to return to, and which
//! ones to keep. It does no IO.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{Application, Commit, FirstRequest, Origin, Outcome, Release, ServiceKind};

use isopod_app::verdict::Health;

/// The number of different working releases whose images and files stay.
const KEPT_RELEASES: usize = 5;
/// The length of the history.
const ENTRIES_MAX: usize = 100;

/// The state of each service that has containers.
pub type Healths = BTreeMap<String, Health>;

/// The reason why there is no release to return to.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum RollbackError {
    #[error("project {0:?} has no previous release: see `isopod releases`")]
    NoPrevious(String),
    #[error("there is no release {0}: see `isopod releases`")]
    Unknown(u64),
    #[error("release {0} has failed: see `isopod releases` for the good ones")]
    Failed(u64),
    #[error("the images and files of release {0} are no longer kept: see `isopod releases`")]
    Expired(u64),
    #[error("release {0} has no service {1:?} to return to, and jobs are not rolled back")]
    NoService(u64, String),
}

/// Appends a release under the next number.
pub fn push(application: &mut Application, release: Release) -> u64 {
    let number = next_number(application);
    application.releases.push(Release { number, is_kept: true, first: None, ..release });
    number
}

/// Returns the number that the next release gets.
pub fn next_number(application: &Application) -> u64 {
    application.releases.last().map_or(1, |last| last.number + 1)
}

/// Makes the last release the current one, and returns its number. A release that changes nothing
/// merges with its predecessor, so that repeating `up` does not push releases out of the history.
pub(crate) fn commit(application: &mut Application) -> u64 {
    if let [.., before, last] = &mut application.releases[..]
        && application.current == Some(before.number)
        && before.outcome != Outcome::Failed
        // A release with a backup stays apart: its jobs may have changed the data, and
        // `rollback --data` needs that backup.
        && last.backup.is_none()
        // A return of the data discards writes, and the history must show who did that.
        && last.data_from.is_none()
        && content(before, &[]) == content(last, &[])
    {
        let id = std::mem::replace(&mut before.request_id, std::mem::take(&mut last.request_id));
        before.first.get_or_insert(FirstRequest { id, commit: before.commit.clone() });
        before.deployment_id = std::mem::take(&mut last.deployment_id);
        before.commit = last.commit.take().or(before.commit.take());
        // The earlier checkpoint is the one from before these definitions met the data.
        before.checkpoint = before.checkpoint.take().or(last.checkpoint.take());
        before.services = std::mem::take(&mut last.services);
        if last.outcome == Outcome::Good {
            before.outcome = Outcome::Good;
        }
        application.releases.pop();
    }

    let number = application.releases.last().map_or(0, |last| last.number);
    application.current = Some(number);
    number
}

/// Gives the releases of these requests a commit, unless they have one. It fails for an unknown request.
pub fn import_commits(
    application: &mut Application,
    commits: BTreeMap<String, Commit>,
) -> Result<(), String> {
    for (request_id, commit) in commits {
        let mut releases = application.releases.iter_mut();
        let release = releases.find(|release| release.request_id == request_id);
        let release = release.ok_or_else(|| format!("no release has the request {request_id}"))?;
        release.commit.get_or_insert(commit);
    }
    Ok(())
}

/// Returns what tells releases apart: the name, configuration hash and image IDs of each `named`
/// service, or of all if `named` is empty. Replicas do not count.
fn content<'a>(release: &'a Release, named: &[String]) -> Vec<[&'a str; 4]> {
    let services = release.services.iter();
    let selected = services.filter(|(name, _)| named.is_empty() || named.contains(name));
    selected
        .map(|(name, it)| [name.as_str(), &it.config_hash, &it.image_id, &it.mounted_image_ids])
        .collect()
}

/// Updates the outcome of the current release from the health of its containers. This applies only
/// to a release that nobody has waited for, or that has failed and was left running.
pub fn judge_current(application: &mut Application, healths: &Healths) {
    let current = application.current;
    let Some(release) = application.releases.iter_mut().find(|it| Some(it.number) == current)
    else {
        return;
    };
    if release.outcome != Outcome::Unchecked && !release.has_stayed {
        return;
    }

    let crashing = serving(release, healths).find(|(_, health)| *health == Some(Health::Crashing));
    match crashing.map(|(name, _)| name.clone()) {
        // It is marked as failed already, and keeps its first cause.
        Some(_) if release.has_stayed => {}
        Some(name) => {
            release.cause = format!("service {name} was found crashing or unhealthy");
            release.outcome = Outcome::Failed;
        }
        None if works(release, healths) => {
            release.outcome = Outcome::Good;
            release.has_stayed = false;
            release.cause.clear();
            note_jobs(release, healths);
        }
        None => {}
    }
}

/// Marks the services that have ended by themselves as jobs, which no return runs again.
pub fn note_jobs(release: &mut Release, healths: &Healths) {
    for (name, summary) in &mut release.services {
        if healths.get(name) == Some(&Health::Completed)
            && summary.policy.kind != ServiceKind::Server
        {
            summary.is_job = true;
            summary.policy.kind = ServiceKind::Job;
        }
    }
}

/// Returns the services of a release that should run, each with its state if it has containers.
fn serving<'a>(
    release: &'a Release,
    healths: &'a Healths,
) -> impl Iterator<Item = (&'a String, Option<Health>)> {
    let services = release.services.iter().filter(|(_, it)| !it.is_job && it.replicas > 0);
    services.map(|(name, _)| (name, healths.get(name).copied()))
}

/// Reports whether the worst serving service is ready. One without containers counts as stopped.
fn works(release: &Release, healths: &Healths) -> bool {
    let worst = serving(release, healths).map(|(_, it)| it.unwrap_or(Health::Stopped)).max();
    worst == Some(Health::Ready)
}

/// Reports whether the application can return to a release.
pub fn is_usable(release: &Release) -> bool {
    release.is_kept && matches!(release.outcome, Outcome::Good | Outcome::Unchecked)
}

/// Returns the releases whose definitions a service may have: the last good one, and those after it.
pub fn possibly_applied(application: &Application) -> &[Release] {
    let last_good = application.releases.iter().rposition(is_usable);
    &application.releases[last_good.unwrap_or(0)..]
}

/// Returns the release to go back to if the next release fails. Call it before that release begins.
pub fn fallback(application: &Application, healths: &Healths) -> Option<u64> {
    // An application that is down, or that others have replaced, has no state to return to.
    let current = application.current_release()?;
    let last_good = application.releases.iter().rfind(|release| is_usable(release));

    // A failed release that was left running may have migrated the data, so no earlier release is
    // started unless the user asks for it.
    let was_left_running = current.has_stayed && current.is_kept;
    if is_usable(current) || was_left_running {
        return Some(current.number);
    }
    if let Some(release) = last_good {
        return Some(release.number);
    }

    // A first release that was only too slow for its `up` is better than none.
    let has_recovered = current.is_kept && works(current, healths);
    has_recovered.then_some(current.number)
}

/// Returns the release that `rollback` goes to, for the `named` services or all.
///
/// After a failed `up`, that is the last good release even if the application runs it already:
/// `up || rollback` must not go back two steps.
pub fn rollback_target<'a>(
    application: &'a Application,
    to: Option<u64>,
    named: &[String],
) -> Result<&'a Release, RollbackError> {
    let target = match to {
        Some(number) => {
            let release = application.release(number).ok_or(RollbackError::Unknown(number))?;
            if release.outcome == Outcome::Failed {
                return Err(RollbackError::Failed(number));
            }
            // A rollback repeats an earlier release, and only the later of the two is kept.
            let mut usable = application.releases.iter().filter(|it| is_usable(it));
            let twin = usable.rfind(|it| content(it, &[]) == content(release, &[]));
            twin.ok_or(RollbackError::Expired(number))?
        }
        None => {
            let has_failed =
                application.releases.last().is_some_and(|last| last.outcome == Outcome::Failed);
            let now = application.current_release().map(|current| content(current, named));
            let mut usable = application.releases.iter().filter(|it| is_usable(it));
            let found = usable.rfind(|it| has_failed || Some(content(it, named)) != now);
            found.ok_or_else(|| RollbackError::NoPrevious(application.name.clone()))?
        }
    };

    let lacks = |name: &&String| target.services.get(*name).is_none_or(|it| it.is_job);
    match named.iter().find(lacks) {
        Some(name) => Err(RollbackError::NoService(target.number, name.clone())),
        None => Ok(target),
    }
}

/// Returns the services whose containers go when the application returns from one release to another.
pub fn added_since(from: &Release, to: &Release) -> BTreeSet<String> {
    // An adopted release lacks the services that another tool had made.
    if to.origin == Origin::Adopted {
        return BTreeSet::new();
    }
    from.services.keys().filter(|name| !to.services.contains_key(*name)).cloned().collect()
}

/// Returns the warning for a rollback to release `number` that changes the secrets of some services.
pub fn old_secrets_warning(number: u64, services: &[&str]) -> String {
    format!(
        "release {number} brings back earlier secrets of {}. A database refuses its earlier \
         password, unless its data of that time has been restored. `env set --password` keeps \
         a variable out of rollbacks",
        services.join(", ")
    )
}

/// Marks the releases that no rollback needs as no longer kept, and shortens the history.
/// Returns the copies of files that only those releases used.
pub fn expire(application: &mut Application) -> BTreeSet<String> {
    let mut distinct = Vec::new();
    let mut kept = BTreeSet::from_iter(application.current);
    for release in application.releases.iter().rev().filter(|release| is_usable(release)) {
        let content = content(release, &[]);
        if distinct.len() < KEPT_RELEASES && !distinct.contains(&content) {
            distinct.push(content);
            kept.insert(release.number);
        }
    }

    let mut unused = BTreeSet::new();
    for release in application.releases.iter_mut().filter(|it| !kept.contains(&it.number)) {
        release.is_kept = false;
        unused.append(&mut release.copies);
    }
    unused.retain(|copy| !application.releases.iter().any(|it| it.copies.contains(copy)));

    // The oldest entries go first, but a kept release is never dropped.
    let mut surplus = application.releases.len().saturating_sub(ENTRIES_MAX);
    application.releases.retain(|release| {
        let goes = surplus > 0 && !release.is_kept;
        surplus -= usize::from(goes);
        !goes
    });
    unused
}

/// Expires all releases of an application that was taken down, and returns their copies of files.
pub fn expire_all(application: &mut Application) -> BTreeSet<String> {
    application.current = None;
    application.releases.iter_mut().for_each(|release| release.is_kept = false);
    expire(application)
}

#[cfg(test)]
mod tests {
    use isopod_app::ServiceSummary;

    use super::*;

    /// Returns a release of one service whose definition is `version`.
    fn release(version: &str, outcome: Outcome) -> Release {
        let web = ServiceSummary { config_hash: version.into(), replicas: 1, ..Default::default() };
        let copies = [format!("copy-{version}")].into();
        Release {
            outcome,
            services: [("web".to_owned(), web)].into(),
            copies,
            ..Release::default()
        }
    }

    /// Builds a history from words such as `a b! c?`: good, failed and reverted, and unchecked.
    fn history(text: &str) -> Application {
        let mut application = Application::new("shop");
        for word in text.split_whitespace() {
            let (version, mark) = word.split_at(1);
            let outcome = match mark {
                "!" => Outcome::Failed,
                "?" => Outcome::Unchecked,
                _ => Outcome::Good,
            };
            push(&mut application, release(version, outcome));
            if outcome != Outcome::Failed {
                commit(&mut application);
            }
            expire(&mut application);
        }
        application
    }

    fn survey(health: Health) -> Healths {
        [("web".to_owned(), health)].into()
    }

    #[test]
    fn a_repeated_release_remembers_its_first_request() {
        let commit_of = |id: &str| Some(isopod_app::Commit { id: id.into(), ..Default::default() });
        let mut application = Application::new("shop");
        for id in ["1", "2", "3"] {
            let same = release("a", Outcome::Good);
            push(
                &mut application,
                Release { request_id: id.into(), commit: commit_of(id), ..same },
            );
            commit(&mut application);
        }

        let [only] = &application.releases[..] else { panic!("{application:?}") };
        assert_eq!((&*only.request_id, &only.commit), ("3", &commit_of("3")));
        assert_eq!(only.first, Some(FirstRequest { id: "1".into(), commit: commit_of("1") }));
    }

    #[test]
    fn rollback_goes_to_the_last_good_release() {
        let no_previous = || Err(RollbackError::NoPrevious("shop".to_owned()));
        for (text, to, expected) in [
            ("a", None, no_previous()),
            ("a a a", None, no_previous()),
            ("a!", None, no_previous()),
            ("a b", None, Ok(1)),
            ("a b! c!", None, Ok(1)),
            ("a b c!", None, Ok(2)),
            ("a b! c", None, Ok(1)),
            ("a b a", None, Ok(2)),
            ("a b a c", Some(1), Ok(3)),
            ("a b! c", Some(2), Err(RollbackError::Failed(2))),
            ("a b", Some(7), Err(RollbackError::Unknown(7))),
            ("a b c d e f", Some(1), Err(RollbackError::Expired(1))),
            ("a b c d e f", Some(2), Ok(2)),
            ("a b! c! d! e! f! g! h", Some(1), Ok(1)),
        ] {
            let application = history(text);
            let found = rollback_target(&application, to, &[]).map(|it| it.number);
            assert_eq!(found, expected, "{text}, to {to:?}");
        }
    }

    #[test]
    fn a_release_that_nobody_waited_for_is_judged_before_the_next() {
        for (health, outcome, expected) in [
            (Health::Ready, Outcome::Good, 2),
            (Health::Stopped, Outcome::Unchecked, 2),
            (Health::Crashing, Outcome::Failed, 1),
        ] {
            let mut application = history("a b?");
            judge_current(&mut application, &survey(health));
            assert_eq!(application.releases[1].outcome, outcome, "{health:?}");
            assert_eq!(fallback(&application, &survey(health)), Some(expected), "{health:?}");
        }
    }

    #[test]
    fn a_copy_goes_with_its_last_release() {
        let mut application = history("a b a c d e");
        push(&mut application, release("f", Outcome::Good));
        commit(&mut application);
        assert_eq!(Vec::from_iter(expire(&mut application)), ["copy-b"]);
        assert_eq!(expire_all(&mut application).len(), KEPT_RELEASES);
    }

    #[test]
    fn a_long_history_loses_only_releases_that_are_not_kept() {
        let application = history(&format!("a {}", "b! ".repeat(2 * ENTRIES_MAX)));
        assert_eq!(application.releases.len(), ENTRIES_MAX);
        assert_eq!(application.current_release().map(|it| it.number), Some(1));
    }
}
