//! `/logArchive` and `/timeline`: this node's share of a compose project's past.

use std::io;

use http::StatusCode;
use http_body_util::{BodyExt, Full};
use isopod_base::times::Timestamp;
use isopod_log_archive::{Pattern, Query};
use isopod_timeline::Range;

use super::{Parameters, Refusal, Response, respond};
use crate::agent::Agent;
use crate::{log_archive, stats};

pub(super) async fn logs(
    agent: &Agent,
    project: (&str, &str),
    parameters: &Parameters,
) -> Result<Response, Refusal> {
    if let Some(index) = parameters.all("part").next() {
        let index = index.parse().map_err(Refusal::bad_request)?;
        return bytes(log_archive::export(agent, project, index).await);
    }

    let pattern = parameters.all("regex").next().map(|regex| Pattern::regex(regex, false));
    let query = Query {
        pattern: pattern.transpose().map_err(Refusal::bad_request)?,
        since: time(parameters, "sinceTime")?,
        until: time(parameters, "untilTime")?,
        ..Query::default()
    };
    let stored_since = time(parameters, "storedSinceTime")?;
    bytes(log_archive::read(agent, project, query, stored_since, parameters.flag("present")).await)
}

pub(super) async fn timeline(
    agent: &Agent,
    (namespace, project): (&str, &str),
    parameters: &Parameters,
) -> Result<Response, Refusal> {
    let since_s = time(parameters, "sinceTime")?.map_or(0, Timestamp::seconds);
    let range = match time(parameters, "untilTime")? {
        Some(until) => Range::by_minute(since_s, until.seconds()),
        None => Range::ALL,
    };
    bytes(stats::timeline::share(agent, namespace, project, range).await)
}

fn time(parameters: &Parameters, name: &'static str) -> Result<Option<Timestamp>, Refusal> {
    parameters.all(name).next().map(Timestamp::parse).transpose().map_err(Refusal::bad_request)
}

fn bytes(body: io::Result<Vec<u8>>) -> Result<Response, Refusal> {
    let body = Full::from(body.map_err(Refusal::internal)?);
    let response = respond(StatusCode::OK, "application/octet-stream", String::new());
    Ok(response.map(|_| body.boxed_unsync()))
}
