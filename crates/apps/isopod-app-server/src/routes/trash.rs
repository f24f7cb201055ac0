//! The route that lists deleted and replaced data.

use std::sync::Arc;

use anyhow::Result;
use axum::extract::State;
use axum::response::Response;
use isopod_app_api::{Problem, Role, Scope, TrashEntry, TrashList};
use isopod_app_cluster::trash as cluster;
use isopod_base::times::Timestamp;
use isopod_compose_executor::is_copy;
use isopod_trash::{Entry, Trash};

use super::answer::{Answer, Sender};
use super::apps::read;
use crate::authorize::{Access, authorize, covers};
use crate::operations::queue::Queue;
use crate::place::Search;

/// Lists the data that was deleted or replaced in the last week.
#[utoipa::path(get, path = "/v1/trash", responses((status = OK, body = TrashList), (status = "default", body = Problem)))]
pub(super) async fn trash(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Response> {
    authorize(&caller, Access::Site(&Scope::default()))?;
    let trash = Trash::of(&queue.machine.data_root);
    read(&queue, Scope::default(), async move |search| {
        let mut list = list(&trash, search).await?;
        list.entries.retain(|entry| covers(&caller.role, &entry.application));
        if caller.role != Role::Admin {
            list.problems.clear();
        }
        Ok(list)
    })
    .await
}

/// Lists the entries of the engine and of the cluster.
async fn list(trash: &Trash, search: &Search<'_>) -> Result<TrashList> {
    let mut all = Vec::new();
    if let Some((reach, address)) = &search.cluster {
        match Box::pin(reach.trash(address)).await {
            Ok(entries) => all.extend(entries.into_iter().map(|it| it.map(cluster_summary))),
            Err(error) => all.push(Err(error.context("the cluster cannot be asked"))),
        }
    }
    all.extend(trash.list()?.into_iter().map(|entry| Ok(summary(entry?))));

    let mut list = TrashList::default();
    for entry in all {
        match entry {
            Ok(entry) => match list.entries.iter_mut().find(|it| is_part_of(&entry, it)) {
                Some(whole) => whole.data.extend(entry.data),
                None => list.entries.push(entry),
            },
            Err(error) => list.problems.push(format!("{error:#}")),
        }
    }
    list.entries.sort_by_key(|entry| Timestamp::parse(&entry.expires).ok());
    Ok(list)
}

/// Reports whether `part` has the directories on this node that belong to the cluster's entry `whole`.
fn is_part_of(part: &TrashEntry, whole: &TrashEntry) -> bool {
    part.namespace.is_none() && part.id == whole.id && part.application == whole.application
}

fn cluster_summary(entry: cluster::Entry) -> TrashEntry {
    TrashEntry {
        data: entry.data(),
        expires: entry.expires().rfc3339(),
        id: entry.id,
        application: entry.application,
        namespace: Some(entry.namespace),
        author: entry.author,
    }
}

fn summary(entry: Entry) -> TrashEntry {
    // The copies of a project's files are part of its releases, and no data of its own.
    let data = entry.items.iter().map(|item| item.origin.name()).filter(|name| !is_copy(name));
    TrashEntry {
        data: data.collect(),
        expires: entry.expires().rfc3339(),
        id: entry.id,
        application: entry.application,
        namespace: None,
        author: entry.author,
    }
}
