//! The routes that manage people and their SSH keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use isopod_app_api::{
    AppRole, Invitation, Invite, Key, Person, PersonRole, Problem, Removal, Role, Scope,
};

use super::access::{check_role, origin, registry};
use super::answer::{Answer, Sender, read_json};
use super::apps::compute;
use super::audit::Note;
use crate::authorize::{Access, authorize};
use crate::operations::queue::Queue;
use crate::place::Search;
use crate::reads::{self, EFFECT};

/// Lists the people.
#[utoipa::path(get, path = "/v1/people", responses((status = OK, body = Vec<Person>), (status = "default", body = Problem)))]
pub(super) async fn people(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Json<Vec<Person>>> {
    authorize(&caller, Access::Settings)?;
    Ok(Json(registry(&queue)?.call(|people, _| people.list()).await?))
}

/// Adds a person, or replaces their role. Their sessions, tokens and keys get it within seconds.
#[utoipa::path(put, path = "/v1/people/{name}", params(("name" = String, Path)), request_body = PersonRole, responses((status = OK, body = Person), (status = "default", body = Problem)))]
pub(super) async fn set_person(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    body: Body,
) -> Answer<(Extension<Note>, Json<Person>)> {
    authorize(&caller, Access::Settings)?;
    let terms: PersonRole = read_json(body).await?;
    check_role(&terms.role)?;

    let note = Note::of(format!("site people set {name} {}", terms.role));
    let person = registry(&queue)?.call(move |people, now| people.set(&name, &terms, now)).await?;
    Ok((note, Json(person)))
}

/// Makes the link with which a person adds a way to sign in.
#[utoipa::path(post, path = "/v1/people/{name}/invitations", params(("name" = String, Path)), request_body = Invite, responses((status = OK, body = Invitation), (status = "default", body = Problem)))]
pub(super) async fn invite(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    body: Body,
) -> Answer<(Extension<Note>, Json<Invitation>)> {
    authorize(&caller, Access::Settings)?;
    let Invite { reset } = read_json(body).await?;
    let note =
        Note::of(format!("site people invite {name}{}", if reset { " --reset" } else { "" }));
    let origin = origin(&queue).await?;

    let made = registry(&queue)?.call(move |people, now| {
        if reset {
            people.reset(&name, now)?;
        }
        people.invite(&name, now)
    });
    let (secret, expires) = made.await?;
    // As a fragment, the secret appears in no request line, and so in no log.
    let url = format!("{origin}#invitation={secret}");
    Ok((note, Json(Invitation { url, expires: expires.rfc3339() })))
}

/// Removes a person, which ends their sessions, tokens, keys, streams and terminals. The operations that
/// they have submitted go on.
#[utoipa::path(delete, path = "/v1/people/{name}", params(("name" = String, Path)), responses((status = OK, body = Removal), (status = "default", body = Problem)))]
pub(super) async fn remove_person(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
) -> Answer<(Extension<Note>, Json<Removal>)> {
    authorize(&caller, Access::Settings)?;
    let note = Note::of(format!("site people rm {name}"));
    let is_system = queue.machine.is_system;

    let removed = registry(&queue)?.call(move |people, _| {
        let role = people.remove(&name)?;
        Ok((role, crate::keys::withdraw(&name, is_system)))
    });
    let (role, problems) = removed.await?;

    let mut removal = removal(&queue, role).await;
    removal.problems.extend(problems);
    Ok((note, Json(removal)))
}

/// Lists the limited SSH keys of this server's accounts.
#[utoipa::path(get, path = "/v1/keys", responses((status = OK, body = Vec<Key>), (status = "default", body = Problem)))]
pub(super) async fn keys(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Json<Vec<Key>>> {
    authorize(&caller, Access::Settings)?;
    let is_system = queue.machine.is_system;
    let list = registry(&queue)?.call(move |people, now| crate::keys::list(people, is_system, now));
    Ok(Json(list.await?))
}

/// Lists the secrets that a role could read. The role has ended already, so a failure is only reported.
pub(super) async fn removal(queue: &Queue, role: Role) -> Removal {
    let ended = role.clone();
    let listed = compute(queue, Scope::default(), async move |search| secrets(search, ended).await);
    listed.await.unwrap_or_else(|error| Removal {
        role,
        secrets: BTreeMap::new(),
        problems: vec![format!("cannot list the secrets: {error:#}")],
    })
}

async fn secrets(search: &Search<'_>, role: Role) -> Result<Removal> {
    let list = reads::apps(search).await?;
    let mut names = Vec::from_iter(list.applications.iter().map(|it| it.name.as_str()));
    // An application that is not deployed yet may have variables.
    names.extend(role.applications().unwrap_or_default().into_keys());
    // A deployer's code reads every variable of the application and of its previews.
    names.retain(|name| role.over(name) >= Some(AppRole::Deployer));

    let mut secrets = BTreeMap::new();
    let mut problems = list.problems.clone();
    for name in std::collections::BTreeSet::from_iter(names) {
        match variable_names(search, name).await {
            Ok(variables) if variables.is_empty() => {}
            Ok(variables) => drop(secrets.insert(name.to_owned(), variables)),
            Err(error) => problems.push(format!("cannot list the variables of {name}: {error:#}")),
        }
    }
    Ok(Removal { role, secrets, problems })
}

async fn variable_names(search: &Search<'_>, name: &str) -> Result<Vec<String>> {
    let found = search.find(name, &[], EFFECT).await?;
    let own = reads::variables(search.engine, found.as_ref(), name, false).await?;
    let of_previews = reads::variables(search.engine, found.as_ref(), name, true).await?;

    let of_previews = of_previews.into_iter().map(|it| format!("{} (previews)", it.name));
    Ok(own.into_iter().map(|it| it.name).chain(of_previews).collect())
}
