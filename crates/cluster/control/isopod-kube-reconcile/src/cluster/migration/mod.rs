//! StorageVersionMigrations: makes the server store each object of a resource in its current form.
//!
//! A migration becomes `Running`, records the store's revision, and sends an empty patch to every
//! object that has not been written since. It reads them from the server, page by page: the cache
//! cannot tell whether it has reached that revision. After a restart it begins at the first page.

mod definition;

use isopod_kube_types::meta::GroupResource;
use isopod_kube_types::storagemigration::StorageVersionMigration as Migration;
use isopod_kube_types::{Condition, ConditionType, Meta, PartialObject, message};
use serde_json::json;

use crate::action::{Failure, Query, Verb};
use crate::change::{Change, keys};
use crate::collection::escape;
use crate::controller::Controller;
use crate::plan::Plan;
use crate::{Cache, Collection, Key, Millis, SECOND};

pub(crate) const MIGRATOR: Controller<Migration, Progress> =
    Controller::stateful("storage-version-migrator-controller", reconcile)
        .only(|_, migration| !has_ended(migration))
        .triggered_by(triggers);

const RUNNING: &str = "Running";
const SUCCEEDED: &str = "Succeeded";
const PAGE_SIZE: usize = 100;
const RETRY: Millis = 5 * SECOND;
/// The time that a resource gets to appear, since its definition may be as new as the migration.
const DISCOVERY_TIMEOUT: Millis = 60 * SECOND;
const SECRETS_REFUSAL: &str = "a migration does not re-encrypt Secrets; run \
    `isopod cluster secrets-encrypt rotate-keys` on a server";

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Progress {
    position: Position,
    /// The position after the last run's patches, which counts once they have succeeded.
    pending: Option<Position>,
    /// The end of the pause after an error. Writing that error to the status must not end it.
    retry_at: Millis,
}

#[derive(Debug, Clone, Default, PartialEq)]
enum Position {
    #[default]
    Start,
    /// The token of the next page.
    Continue(String),
    End,
}

message! {
    struct Page {
        metadata: ListMeta = always("metadata"),
        items: Vec<PartialObject> = always("items"),
    }
}

message! {
    struct ListMeta {
        resource_version: String = omit_empty("resourceVersion"),
        continue_token: String = omit_empty("continue"),
    }
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.affects(has_ended) { keys(cache.every::<Migration>()) } else { Vec::new() }
}

fn reconcile<'a>(plan: &mut Plan<'a>, migration: &'a Migration, progress: &mut Progress) {
    // This comes first, because only the run after the patches learns of their failure.
    if let Some(next) = progress.pending.take() {
        match plan.last_failure {
            None => progress.position = next,
            Some((_, failure)) => return retry_or_fail(plan, migration, failure, progress),
        }
    }
    if !has_turn(plan.cache, migration) || !plan.has_passed(progress.retry_at) {
        return;
    }

    let Some(collection) = find_collection(plan.cache, &migration.spec.resource) else {
        if plan.has_date_passed(migration.created().millis() + DISCOVERY_TIMEOUT) {
            return finish(plan, migration, Err("resource does not exist in discovery"));
        }
        return plan.wake(plan.now + SECOND);
    };

    // The server does not write an unchanged built-in object. Its version is always current, but a
    // Secret's key may not be, and success would tell the user that the old key can go.
    if collection.qualified_plural() == "secrets" {
        return finish(plan, migration, Err(SECRETS_REFUSAL));
    }
    if !is_running(migration) {
        definition::begin(plan, migration);
        return report_running(plan, migration, "");
    }

    let mut path = format!("{}?limit={PAGE_SIZE}", collection.path("", ""));
    match &progress.position {
        Position::Start => {}
        Position::Continue(token) => path = format!("{path}&continue={}", escape(token)),
        Position::End => return finish(plan, migration, Ok(())),
    }
    match plan.ask::<Page>(Query::Get(path)) {
        Some(Ok(page)) => progress.pending = migrate(plan, migration, collection, page),
        // The token has expired.
        Some(Err(failure)) if failure.code == 410 => {
            progress.position = Position::Start;
            plan.wake(plan.now + RETRY);
        }
        Some(Err(failure)) => retry_or_fail(plan, migration, &failure, progress),
        None => {}
    }
}

fn is_running(migration: &Migration) -> bool {
    migration.status.conditions.is_true(RUNNING.into())
}

fn has_ended(migration: &Migration) -> bool {
    let conditions = &migration.status.conditions;
    conditions.is_true(SUCCEEDED.into()) || conditions.is_true(ConditionType::Failed)
}

/// The migrations of one resource run one at a time, the oldest first.
fn has_turn(cache: &Cache, migration: &Migration) -> bool {
    let is_queued = |own: &&Migration| own.spec == migration.spec && !has_ended(own);
    let queued = cache.every::<Migration>().filter(is_queued);
    let first = queued.min_by_key(|own| (!is_running(own), own.created()));
    first.is_some_and(|first| first.name() == migration.name())
}

fn find_collection<'a>(cache: &'a Cache, resource: &GroupResource) -> Option<&'a Collection> {
    let name = match (resource.group.as_str(), resource.resource.as_str()) {
        // Both groups serve the same stored Events.
        ("", plural) | ("events.k8s.io", plural @ "events") => plural.to_owned(),
        (group, plural) => format!("{plural}.{group}"),
    };
    cache.collections().find(|own| own.qualified_plural() == name)
}

/// Patches a page's objects, and returns the position after them. If the migration has no
/// revision yet, it only records that of the page, and returns `None`.
fn migrate(
    plan: &mut Plan<'_>,
    migration: &Migration,
    collection: &Collection,
    page: Page,
) -> Option<Position> {
    let ListMeta { resource_version, continue_token } = page.metadata;
    if migration.status.resource_version.is_empty() {
        let mut status = migration.status.clone();
        status.resource_version = resource_version;
        plan.set_status(migration, &status);
        return None;
    }

    // A revision that is too long to parse lies after all objects.
    let revision = migration.status.resource_version.parse().unwrap_or(u64::MAX);
    let kind = collection.kind_name();
    for object in page.items.iter().filter(|object| object.revision() <= revision) {
        // A conflict is no failure: the other write has migrated the object.
        let patch = json!({"metadata": {"resourceVersion": object.metadata.resource_version}});
        let key = Key::new(&kind, object.namespace(), object.name());
        plan.write(Verb::Patch, key, "", patch).even_after_failure();
    }

    plan.wake(plan.now);
    Some(if continue_token.is_empty() { Position::End } else { Position::Continue(continue_token) })
}

fn retry_or_fail(
    plan: &mut Plan<'_>,
    migration: &Migration,
    failure: &Failure,
    progress: &mut Progress,
) {
    let cause = &failure.message;
    let is_transient = matches!(failure.code, 0 | 404 | 429 | 500..);
    if !is_transient {
        let message = format!("migration encountered unhandled error: {cause}");
        return finish(plan, migration, Err(&message));
    }

    report_running(plan, migration, &format!("; transient error: {cause}"));
    progress.retry_at = plan.now + RETRY;
    plan.wake(progress.retry_at);
}

fn report_running(plan: &mut Plan<'_>, migration: &Migration, details: &str) {
    let message = format!("The migration is running{details}");
    let running = Condition::new(RUNNING.into(), true, "MigrationRunning", &message);
    let mut status = migration.status.clone();
    status.conditions.set(running, plan.time());
    plan.set_status(migration, &status).after_success();
}

/// Ends a migration. The CustomResourceDefinition is written first, so that a user who waits for
/// `Succeeded` finds it up to date.
fn finish(plan: &mut Plan<'_>, migration: &Migration, outcome: Result<(), &str>) {
    const COMPLETED: &str = "Migration completed";
    definition::end(plan, migration, outcome.is_ok());

    let (r#type, reason, message) = match outcome {
        Ok(()) => (SUCCEEDED.into(), "StorageVersionMigrationSucceeded", COMPLETED),
        Err(message) => (ConditionType::Failed, "StorageVersionMigrationFailed", message),
    };
    let stopped = Condition::new(RUNNING.into(), false, "MigrationCompleted", COMPLETED);
    let mut status = migration.status.clone();
    status.conditions.set(stopped, plan.time());
    status.conditions.set(Condition::new(r#type, true, reason, message), plan.time());
    plan.set_status(migration, &status).after_success();
}
