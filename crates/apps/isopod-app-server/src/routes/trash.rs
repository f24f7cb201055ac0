//! The route that lists deleted and replaced data.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use isopod_app_api::{Problem, Role, Scope, TrashEntry, TrashList};
use isopod_compose_executor::is_copy;
use isopod_trash::{Entry, Trash};

use super::answer::{Answer, Sender};
use crate::authorize::{Access, authorize, covers};
use crate::operations::queue::Queue;

/// Lists the data that was deleted or replaced in the last week.
#[utoipa::path(get, path = "/v1/trash", responses((status = OK, body = TrashList), (status = "default", body = Problem)))]
pub(super) async fn trash(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
) -> Answer<Json<TrashList>> {
    authorize(&caller, Access::Site(&Scope::default()))?;
    let trash = Trash::of(&queue.machine.data_root);

    let mut list = TrashList::default();
    for entry in tokio::task::spawn_blocking(move || trash.list()).await?? {
        match entry {
            Ok(entry) if covers(&caller.role, &entry.application) => {
                list.entries.push(summary(entry))
            }
            Err(error) if caller.role == Role::Admin => {
                list.problems.push(isopod_base::chain(&error).to_string());
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(Json(list))
}

fn summary(entry: Entry) -> TrashEntry {
    // The copies of a project's files are part of its releases, and no data of its own.
    let data = entry.items.iter().map(|item| item.origin.name()).filter(|name| !is_copy(name));
    TrashEntry {
        data: data.collect(),
        expires: entry.expires().rfc3339(),
        id: entry.id,
        application: entry.application,
        author: entry.author,
    }
}
