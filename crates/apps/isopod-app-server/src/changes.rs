//! The terms of a [`Change`] as each runtime takes them.

mod cluster;
mod engine;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_app::{PullRequest, Variable, VariableChanges, VariableUpdate, parent_of};
use isopod_app_api::{
    Caller, Change, Checkout, Code, Problem, Request, Role, Scope, SetVariables, is_variable_name,
};
use isopod_base::times::Timestamp;
use isopod_compose::MAX_SCALE;
use isopod_compose_executor::WholeModel;
use serde::Deserialize;

pub use self::cluster::on_cluster;
pub(crate) use self::engine::on_engine;
pub use self::engine::without_record;
use crate::place::{Effect, OnCluster, Search};
use crate::{forks, uploads};

/// The lengths of random values, in hexadecimal digits. A password has 128 bits, and needs no
/// escaping in a URL.
const REVISION_DIGITS: usize = 16;
const PASSWORD_DIGITS: usize = 32;
/// The audit log keeps them all.
const CONSENTS_BYTES_MAX: usize = 16 << 10;

const NO_BACKUPS: &str = "only a site's own server makes backups and restores";

/// Fails if a request is malformed, whatever the application's state.
pub fn check(request: &Request) -> Result<(), Problem> {
    let invalid = |message: String| Err(Problem::new(Code::Invalid, message));
    check_name(&request.application)?;
    forks::check_change(request)?;
    let consents = request.accepted_losses.iter().map(|it| " --accept ".len() + it.len());
    if consents.sum::<usize>() > CONSENTS_BYTES_MAX {
        return invalid("the accepted losses have over 16 KiB".to_owned());
    }

    let (has_dry_run, has_checkout) = match &request.change {
        Change::Start(_) | Change::Stop(_) | Change::Restart(_) | Change::Down(_) => (true, true),
        Change::Up(_) | Change::Deploy(_) | Change::Rollback(_) | Change::Restore(_) => {
            (true, false)
        }
        Change::SetVariables(_)
        | Change::Fetch(_)
        | Change::Backup
        | Change::Scale(_)
        | Change::RunJob(_)
        | Change::Undelete(_)
        | Change::Erase(_)
        | Change::Fork(_)
        | Change::TakeCheckpoint(_)
        | Change::EraseCheckpoint(_)
        | Change::ImportCommits(_)
        | Change::Cancel => (false, false),
    };
    if request.is_dry_run && !has_dry_run {
        return invalid("this change has no dry run".to_owned());
    }
    if request.checkout.is_some() && !has_checkout {
        return invalid("this change takes no checkout".to_owned());
    }

    match &request.change {
        Change::Up(terms) => {
            terms.promotion.iter().try_for_each(|from| check_name(&from.application))?;
            return uploads::check_terms(terms);
        }
        Change::Fetch(terms) => {
            let pull = PullRequest::of(&request.application);
            if pull.is_none() && parent_of(&request.application).is_some() {
                return invalid(
                    "only an application or a pull request has a repository".to_owned(),
                );
            }
            if terms.approved.is_some() && !pull.is_some_and(|it| it.is_guest) {
                return invalid("only a guest's pull request takes an approval".to_owned());
            }
            if request.scope != Scope::default() {
                return invalid("fetch takes no scope".to_owned());
            }
        }
        Change::Fork(terms) => return forks::parse(&request.application, terms).map(drop),
        Change::TakeCheckpoint(terms) => return crate::checkpoints::parse(terms).map(drop),
        Change::SetVariables(terms) => {
            // The message must not repeat the name, which may be `NAME=SECRET`.
            if !terms.values.keys().chain(&terms.generate).all(|name| is_variable_name(name)) {
                return invalid(
                    "a variable's name has only letters, digits and underscores".into(),
                );
            }
            if !terms.values.is_empty() && !terms.generate.is_empty() {
                return invalid("values and generate are incompatible".to_owned());
            }
            if terms.values.values().flatten().any(|value| value.contains('\0')) {
                return invalid(
                    "a variable cannot hold a NUL byte: encode it, as with base64".into(),
                );
            }
        }
        Change::Backup | Change::Restore(_)
            if request.scope.kubeconfig.is_some() || request.scope.context.is_some() =>
        {
            return invalid("a server's backups are of its own cluster: name no other".to_owned());
        }
        Change::Restore(_)
            if request.scope.namespace.is_some() || request.scope.existing.is_some() =>
        {
            return invalid(
                "a restore takes its namespace from the backup, and no other scope than cluster"
                    .into(),
            );
        }
        Change::Restore(terms)
            if terms.backup.len() < 8 || !terms.backup.bytes().all(|it| it.is_ascii_hexdigit()) =>
        {
            return invalid("name the backup by at least 8 digits of its ID".to_owned());
        }
        Change::ImportCommits(all) if !all.iter().all(|it| is_commit_id(&it.commit.id)) => {
            return invalid("a commit's ID has 40 or 64 hexadecimal digits".to_owned());
        }
        Change::Scale(terms) if terms.replicas.is_empty() => {
            return invalid("name a service in replicas".to_owned());
        }
        Change::Scale(terms) if terms.replicas.values().any(|count| *count > MAX_SCALE) => {
            return invalid(format!("a service has at most {MAX_SCALE} replicas"));
        }
        Change::Rollback(terms) if terms.data && !terms.services.is_empty() => {
            return invalid("--data returns the whole project, and takes no service".to_owned());
        }
        Change::Rollback(terms)
            if terms.passwords && (terms.to.is_none() || !terms.services.is_empty()) =>
        {
            return invalid("--passwords needs a RELEASE, and takes no service".to_owned());
        }
        Change::Rollback(terms)
            if terms.checkpoint.is_some() && (!terms.data || terms.to.is_some()) =>
        {
            return invalid("--checkpoint needs --data, and takes no RELEASE".to_owned());
        }
        _ => {}
    }
    Ok(())
}

fn is_commit_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|it| it.is_ascii_hexdigit())
}

/// Fails unless a text can be an application's name.
pub(crate) fn check_name(name: &str) -> Result<(), Problem> {
    isopod_release::check_name(name).map_err(|message| Problem::new(Code::Invalid, message))
}

/// Returns the application of a request on the cluster, or `None` if it belongs to the engine.
pub async fn locate(search: &Search<'_>, request: &Request) -> Result<Option<OnCluster>> {
    let effect = match &request.change {
        Change::Up(_)
        | Change::Fetch(_)
        | Change::Deploy(_)
        | Change::SetVariables(_)
        | Change::Scale(_) => Effect::Starts,
        Change::Down(_) => Effect::Removes,
        Change::Undelete(entry) => {
            return search.find_trashed(&request.application, &entry.id, Effect::Starts).await;
        }
        Change::Erase(entry) => {
            return search.find_trashed(&request.application, &entry.id, Effect::None).await;
        }
        // The checkpoints are the engine's, wherever the application runs now.
        Change::EraseCheckpoint(_) => return Ok(None),
        Change::Rollback(_)
        | Change::Backup
        | Change::Restore(_)
        | Change::Start(_)
        | Change::Stop(_)
        | Change::Restart(_)
        | Change::RunJob(_)
        | Change::Fork(_)
        | Change::TakeCheckpoint(_)
        | Change::ImportCommits(_)
        | Change::Cancel => Effect::None,
    };
    let defined = project_of(request)?.model.services;
    let named = request.change.services();
    let known = Vec::from_iter(defined.keys().chain(named).cloned());

    let found = search.find(&request.application, &known, effect).await?;
    if let Some(found) = &found {
        found.check_services(named, |name| defined.contains_key(name))?;
    }
    Ok(found)
}

/// Returns the request's checkout. That of a fork's sender is production's, whose volumes it may name.
fn checkout_of(request: &Request) -> Option<&Checkout> {
    request.checkout.as_ref().filter(|_| !isopod_app::is_fork(&request.application))
}

/// Returns the project of the request's checkout, or an empty one.
fn project_of(request: &Request) -> Result<WholeModel> {
    let Some(checkout) = checkout_of(request) else { return Ok(WholeModel::default()) };
    // The parser's message may quote a secret.
    let model = WholeModel::deserialize(&checkout.model).ok();
    model.context("the server does not understand the project: use the same version of isopod")
}

fn variable_update(terms: &SetVariables, caller: &Caller) -> VariableUpdate {
    let SetVariables { values, generate, password, keep_passwords, previews, no_release, stand_in } =
        terms.clone();
    let keeps_values = !generate.is_empty();
    let random = |digits: usize| isopod_base::id::full()[..digits].to_owned();
    let variable = |value: String| Variable {
        value,
        revision: random(REVISION_DIGITS),
        time: Timestamp::now().rfc3339(),
        is_password: password || keeps_values,
    };

    let generated = generate.into_iter().map(|name| (name, Some(random(PASSWORD_DIGITS))));
    let all = values.into_iter().chain(generated);
    let values = BTreeMap::from_iter(all.map(|(name, value)| (name, value.map(variable))));
    VariableUpdate {
        changes: VariableChanges { is_for_previews: previews, values },
        is_deferred: no_release,
        is_limited: caller.role != Role::Admin,
        keeps_values,
        keeps_passwords: keep_passwords,
        stand_in,
    }
}

/// Zero is Compose's default, and means that no time is given. The limit keeps deadlines from overflowing.
fn timeout(seconds: Option<u64>) -> Option<Duration> {
    seconds.filter(|it| *it > 0).map(|it| Duration::from_secs(it.min(u32::MAX.into())))
}

/// Fails if a term is given that has no meaning for pods.
fn refuse_on_cluster(flag: &str, is_given: bool) -> Result<()> {
    ensure!(!is_given, "the project runs on the cluster, which does not support --{flag}");
    Ok(())
}
