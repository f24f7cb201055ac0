//! The routes of `/v1`. Each is declared once, for the router and for the OpenAPI document.

mod access;
mod answer;
mod apps;
mod audit;
mod checkpoints;
mod door;
mod git;
mod images;
mod operations;
mod past;
mod people;
mod present;
mod sign_in;
#[cfg(test)]
mod tests;
mod trash;
mod uploads;

use std::sync::Arc;

use axum::{Json, Router};
use isopod_app_api::{Change, Info, Problem, Scope};
use utoipa::openapi::{self, OpenApi, OpenApiBuilder};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::answer::{Answer, Sender};
pub(crate) use self::door::Door;
pub use self::door::Page;
use crate::LIMITS;
use crate::authorize::{Access, authorize};
use crate::operations::queue::Queue;

/// Returns the router, and the document that describes it.
pub(crate) fn router(queue: Arc<Queue>) -> (Router, OpenApi) {
    let head = OpenApiBuilder::new().info(openapi::Info::new("isopod's site", "1")).build();
    let (router, document) = OpenApiRouter::with_openapi(head)
        .routes(routes!(info))
        .routes(routes!(apps::list))
        .routes(routes!(apps::show))
        .routes(routes!(apps::output))
        .routes(routes!(apps::variables))
        .routes(routes!(apps::preview_variables))
        .routes(routes!(apps::jobs))
        .routes(routes!(apps::source))
        .routes(routes!(apps::backups))
        .routes(routes!(present::health))
        .routes(routes!(present::overview))
        .routes(routes!(present::diagnosis))
        .routes(routes!(present::live_output))
        .routes(routes!(present::terminal))
        .routes(routes!(operations::operations))
        .routes(routes!(checkpoints::checkpoints))
        .routes(routes!(images::list_images, images::import_images))
        .routes(routes!(images::export_image))
        .routes(routes!(past::timeline, past::note))
        .routes(routes!(past::logs))
        .routes(routes!(past::comparison))
        .routes(routes!(uploads::missing))
        .routes(routes!(uploads::receive))
        .routes(routes!(trash::trash))
        .routes(routes!(access::tokens, access::add_token))
        .routes(routes!(access::remove_token))
        .routes(routes!(access::domain, access::set_domain))
        .routes(routes!(people::people))
        .routes(routes!(people::set_person, people::remove_person))
        .routes(routes!(people::invite))
        .routes(routes!(people::keys))
        .routes(routes!(sign_in::methods))
        .routes(routes!(sign_in::begin))
        .routes(routes!(sign_in::finish))
        .routes(routes!(sign_in::sign_out))
        .routes(routes!(sign_in::approve))
        .routes(routes!(sign_in::set_provider))
        .routes(routes!(audit::audit))
        .routes(routes!(git::links))
        .routes(routes!(git::link, git::unlink))
        .routes(routes!(git::deliver))
        .routes(routes!(operations::submit, operations::inspect))
        .routes(routes!(operations::follow))
        .routes(routes!(operations::cancel))
        .split_for_parts();

    let served = Json(document.clone());
    let router = router.route("/v1/openapi.json", axum::routing::get(|| async { served }));
    (router.with_state(queue), document)
}

/// Describes the server and the caller's role.
#[utoipa::path(get, path = "/v1", responses((status = OK, body = Info), (status = "default", body = Problem)))]
async fn info(Sender(caller): Sender) -> Answer<Json<Info>> {
    authorize(&caller, Access::Site(&Scope::default()))?;
    Ok(Json(Info {
        version: isopod_base::version::current().to_owned(),
        changes: Change::KINDS.iter().copied().map(str::to_owned).collect(),
        role: caller.role,
        name: caller.name,
        person: caller.person,
        limits: LIMITS,
    }))
}
