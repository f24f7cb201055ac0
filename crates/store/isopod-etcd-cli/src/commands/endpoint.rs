//! The `endpoint` commands: each endpoint's health, status and hash.

use std::io::Write;
use std::time::Instant;

use isopod_etcd_client::proto::etcdserverpb::{
    AlarmRequest, HashKvRequest, HashKvResponse, MemberListRequest, RangeRequest, StatusRequest,
    StatusResponse,
};

use crate::context::Context;
use crate::failure::{ERROR, Failure};
use crate::help::complain;
use crate::output::{Document, Format, Table, header_lines, human_bytes, line, object};
use crate::quote::quote;

/// The endpoints that are asked: those given, or with `--cluster` those of all members.
pub(super) async fn endpoints(context: &Context) -> Result<Vec<String>, Failure> {
    if !context.flags.is_on("cluster") {
        return Ok(context.endpoints());
    }
    let client = context.client().await?;
    let found = context.call(|| client.member_list(MemberListRequest::default())).await;
    let found = found.map_err(|failure| {
        failure.within("failed to fetch endpoints from etcd cluster member list: {}")
    })?;
    Ok(found.members.into_iter().flat_map(|member| member.client_ur_ls).collect())
}

struct Health {
    endpoint: String,
    took: String,
    error: String,
}

pub(crate) async fn health(context: &Context) -> Result<(), Failure> {
    let mut found = Vec::new();
    for endpoint in endpoints(context).await? {
        let began = Instant::now();
        let error = check(context, &endpoint).await.err().and_then(|failure| failure.message);
        let took = format!("{:?}", began.elapsed());
        found.push(Health { endpoint, took, error: error.unwrap_or_default() });
    }
    let healthy = found.iter().all(|health| health.error.is_empty());
    show_health(context, &found)?;
    if healthy { Ok(()) } else { Err(Failure::new(ERROR, "unhealthy cluster")) }
}

/// Reads a key, for which most members have to agree. That it may not be read is fine.
async fn check(context: &Context, endpoint: &str) -> Result<(), Failure> {
    let client = context.client_of(endpoint).await?;
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    match context.call(|| client.range(request.clone())).await {
        Err(failure) if failure.message.as_deref() != Some("etcdserver: permission denied") => {
            return Err(failure);
        }
        _ => {}
    }
    let alarms = context.call(|| client.alarm(AlarmRequest::default())).await;
    let alarms = alarms.map_err(|_| Failure::new(ERROR, "Unable to fetch the alarm list"))?.alarms;
    if alarms.is_empty() {
        return Ok(());
    }
    let names = alarms.iter().map(|alarm| format!("{} ", alarm.alarm().as_str_name()));
    Err(Failure::new(ERROR, format!("Active Alarm(s): {}", names.collect::<String>())))
}

fn show_health(context: &Context, found: &[Health]) -> Result<(), Failure> {
    if context.output.format == Format::Simple {
        for Health { endpoint, took, error } in found {
            if error.is_empty() {
                let text = "is healthy: successfully committed proposal: took";
                crate::output::write(format!("{endpoint} {text} = {took}\n").as_bytes())?;
            } else {
                complain(&format!("{endpoint} is unhealthy: failed to commit proposal: {error}\n"));
            }
        }
        return Ok(());
    }
    let row = |health: &Health| {
        let healthy = health.error.is_empty().to_string();
        vec![health.endpoint.clone(), healthy, health.took.clone(), health.error.clone()]
    };
    let table = Table {
        head: &["endpoint", "health", "took", "error"],
        rows: found.iter().map(row).collect(),
    };
    context.output.rows(
        &table,
        || {
            let objects = found.iter().map(|health| {
                let text = |text: &str| serde_json::Value::from(text).to_string();
                let mut fields = vec![
                    ("endpoint", text(&health.endpoint)),
                    ("health", health.error.is_empty().to_string()),
                    ("took", text(&health.took)),
                ];
                if !health.error.is_empty() {
                    fields.push(("error", text(&health.error)));
                }
                object(fields)
            });
            format!("[{}]", objects.collect::<Vec<_>>().join(","))
        },
        |text| {
            for Health { endpoint, took, error } in found {
                line!(text, "\"Endpoint\" : {}", quote(endpoint.as_bytes()));
                line!(text, "\"Health\" : {}", error.is_empty());
                line!(text, "\"Took\" : {took}\n\"Error\" : {error}\n");
            }
        },
    )
}

/// Asks every endpoint; one that fails is reported, and the others are shown nevertheless.
async fn ask_all<T>(
    context: &Context,
    what: &str,
    ask: impl AsyncFn(isopod_etcd_client::Client) -> Result<T, Failure>,
) -> Result<(Vec<(String, T)>, bool), Failure> {
    let mut found = Vec::new();
    let mut failed = false;
    for endpoint in endpoints(context).await? {
        let answer = match context.client_of(&endpoint).await {
            Ok(client) => ask(client).await,
            Err(failure) => Err(failure),
        };
        match answer {
            Ok(answer) => found.push((endpoint, answer)),
            Err(failure) => {
                failed = true;
                let reason = failure.message.unwrap_or_default();
                complain(&format!("Failed to get the {what} of endpoint {endpoint} ({reason})\n"));
            }
        }
    }
    Ok((found, failed))
}

pub(crate) async fn status(context: &Context) -> Result<(), Failure> {
    let ask = async |client: isopod_etcd_client::Client| {
        context.call(|| client.status(StatusRequest {})).await
    };
    let (found, failed) = ask_all(context, "status", ask).await?;
    let table = Table {
        head: &[
            "endpoint",
            "ID",
            "version",
            "db size",
            "is leader",
            "is learner",
            "raft term",
            "raft index",
            "raft applied index",
            "errors",
        ],
        rows: found.iter().map(status_row).collect(),
    };
    context.output.rows(
        &table,
        || documents("Status", "StatusResponse", &found),
        |text| {
            for (endpoint, status) in &found {
                header_lines(text, &status.header);
                line!(text, "\"Version\" : {}", quote(status.version.as_bytes()));
                line!(text, "\"DBSize\" : {}", status.db_size);
                line!(text, "\"Leader\" : {}", status.leader);
                line!(text, "\"IsLearner\" : {}", status.is_learner);
                line!(text, "\"RaftIndex\" : {}", status.raft_index);
                line!(text, "\"RaftTerm\" : {}", status.raft_term);
                line!(text, "\"RaftAppliedIndex\" : {}", status.raft_applied_index);
                line!(text, "\"Errors\" : [{}]", status.errors.join(" "));
                line!(text, "\"Endpoint\" : {}\n", quote(endpoint.as_bytes()));
            }
        },
    )?;
    if failed { Err(Failure::silent(ERROR)) } else { Ok(()) }
}

fn status_row((endpoint, status): &(String, StatusResponse)) -> Vec<String> {
    let member = status.header.as_ref().map_or(0, |header| header.member_id);
    vec![
        endpoint.clone(),
        format!("{member:x}"),
        status.version.clone(),
        human_bytes(status.db_size.unsigned_abs()),
        (status.leader == member).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
    ]
}

fn documents<M: prost::Message>(field: &str, name: &str, found: &[(String, M)]) -> String {
    let objects = found.iter().map(|(endpoint, message)| {
        let endpoint = serde_json::Value::from(endpoint.as_str()).to_string();
        object([("Endpoint", endpoint), (field, Document::new(name, message).to_string())])
    });
    format!("[{}]", objects.collect::<Vec<_>>().join(","))
}

pub(crate) async fn hash_kv(context: &Context) -> Result<(), Failure> {
    let request = HashKvRequest { revision: context.flags.number("rev") };
    let ask =
        async |client: isopod_etcd_client::Client| context.call(|| client.hash_kv(request)).await;
    let (found, failed) = ask_all(context, "hash", ask).await?;
    let row =
        |(endpoint, hash): &(String, HashKvResponse)| vec![endpoint.clone(), hash.hash.to_string()];
    let table = Table { head: &["endpoint", "hash"], rows: found.iter().map(row).collect() };
    context.output.rows(
        &table,
        || documents("HashKV", "HashKVResponse", &found),
        |text| {
            for (endpoint, hash) in &found {
                header_lines(text, &hash.header);
                line!(text, "\"Endpoint\" : {}", quote(endpoint.as_bytes()));
                line!(text, "\"Hash\" : {}\n", hash.hash);
            }
        },
    )?;
    if failed { Err(Failure::silent(ERROR)) } else { Ok(()) }
}
