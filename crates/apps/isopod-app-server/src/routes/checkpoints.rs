//! The route that lists an application's checkpoints.

use std::sync::Arc;

use axum::extract::{Path, Query, State};
use axum::response::Response;
use isopod_app_api::{CheckpointList, Problem, Scope};
use isopod_release::Directories;

use super::answer::{Answer, Sender};
use super::apps::read;
use crate::authorize::{Access, authorize};
use crate::changes::check_name;
use crate::checkpoints::NONE_ON_CLUSTER;
use crate::operations::queue::Queue;
use crate::reads::EFFECT;

/// Lists the checkpoints to which `rollback --data` can return.
#[utoipa::path(
    get,
    path = "/v1/apps/{name}/checkpoints",
    params(("name" = String, Path), Scope),
    responses((status = OK, body = CheckpointList), (status = "default", body = Problem)),
)]
pub(super) async fn checkpoints(
    State(queue): State<Arc<Queue>>,
    Sender(caller): Sender,
    Path(name): Path<String>,
    Query(scope): Query<Scope>,
) -> Answer<Response> {
    check_name(&name)?;
    authorize(&caller, Access::Read(&name, &scope))?;
    let data_root = queue.machine.data_root.clone();
    read(&queue, scope, async move |search| {
        anyhow::ensure!(search.find(&name, &[], EFFECT).await?.is_none(), NONE_ON_CLUSTER);
        let directories = Directories { data_root: &data_root, run_directory: ".".as_ref() };
        let (checkpoints, mut problems) = isopod_release::checkpoints::list(directories, &name)?;
        let spans = isopod_release::wal::spans(directories, &name, &checkpoints);
        // A damaged log must not hide the checkpoints.
        let spans = spans.map_err(|error| problems.push(error.summary())).unwrap_or_default();
        Ok(CheckpointList { checkpoints, problems, spans })
    })
    .await
}
