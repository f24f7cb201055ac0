//! The report of the standalone stores on this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_base::chain;
use isopod_base::units::human_size;
use isopod_etcd_client::proto::etcdserverpb::{StatusRequest, StatusResponse};
use isopod_http::{Client, Method, Options, Request, RequestError, Timeouts, Url};
use serde_json::{Value, json};

use crate::block_on;
use crate::parts::TIMEOUT;
use crate::processes::Process;
use crate::status::{Fault, Report, State};

/// etcdctl's default. It leaves time for `/health`.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const URLS_SETTING: &str = "listen-client-urls";
const DEFAULT_URL: &str = "http://127.0.0.1:2379";

pub(crate) fn report(all: &[Process]) -> Report {
    let members = Vec::from_iter(all.iter().filter(|it| it.runs("store")).map(member));
    if members.is_empty() {
        return Report::stopped("store");
    }

    let summary = Vec::from_iter(members.iter().map(|it| it.summary.as_str())).join("; ");
    let faults = members.iter().flat_map(|it| it.faults.clone()).collect();
    let details = members.iter().map(|it| it.details.clone()).collect();
    let mut report = Report::running("store", summary, faults, details);
    report.is_partial = members.iter().any(|it| it.state == State::Unknown);
    if report.is_partial && report.state == State::Running {
        report.state = State::Unknown;
    }
    report
}

fn member(process: &Process) -> Report {
    let pid = process.pid;
    let unknown = |why: String, url: &str| Report {
        details: json!({"pid": pid, "url": url, "status": null}),
        ..Report::new("store", State::Unknown, format!("process {pid}: {why}"))
    };
    let url = match client_url(process) {
        Ok(url) => url,
        Err(error) => return unknown(chain(error.as_ref()).to_string(), ""),
    };

    let Ok(status) = block_on(status(&url)) else {
        // It may need a login or a client certificate.
        let summary = format!("process {pid}; ask it with isopod kv endpoint status");
        let details = json!({"pid": pid, "url": url, "status": null});
        return match block_on(health(&url)) {
            Ok(fault) => Report::running("store", summary, Vec::from_iter(fault), details),
            Err(error) => unknown(chain(error.as_ref()).to_string(), &url),
        };
    };

    let StatusResponse { header, version, db_size, leader, errors, .. } = status;
    let revision = header.map_or(0, |header| header.revision);
    let summary = format!("{url}, revision {revision}, {}", human_size(db_size.unsigned_abs()));
    let faults = errors.iter().map(|error| Fault::plain(format!("{url}: {error}"))).collect();
    // The names are those of `kv endpoint status`.
    let status = json!({
        "header": {"revision": revision},
        "version": version,
        "dbSize": db_size,
        "leader": leader,
        "errors": errors,
    });
    Report::running("store", summary, faults, json!({"pid": pid, "url": url, "status": status}))
}

async fn status(url: &str) -> Result<StatusResponse> {
    let ask = async {
        let client = isopod_etcd_client::Client::connect(isopod_etcd_client::Options::new([url]));
        client.await?.status(StatusRequest {}).await
    };
    Ok(tokio::time::timeout(STATUS_TIMEOUT, ask).await??)
}

/// Returns the first URL on which a store listens. As in etcd, a file overrules all other settings.
fn client_url(process: &Process) -> Result<String> {
    let setting = |name: &str, variable: &str| {
        let flag = ["--", "-"].iter().find_map(|dashes| process.flag(&format!("{dashes}{name}")));
        flag.map(str::to_owned).or_else(|| process.variable(variable))
    };
    let urls = match setting("config-file", "ETCD_CONFIG_FILE") {
        Some(file) => {
            let path = process.path(&file);
            let unreadable = || format!("cannot read {}", path.display());
            let yaml = std::fs::read_to_string(&path).with_context(unreadable)?;
            let settings: Option<BTreeMap<String, Value>> =
                isopod_yaml::from_str(&yaml).with_context(unreadable)?;
            settings.and_then(|all| Some(all.get(URLS_SETTING)?.as_str()?.to_owned()))
        }
        None => setting(URLS_SETTING, "ETCD_LISTEN_CLIENT_URLS"),
    };

    let first = urls.as_deref().and_then(|list| list.split(',').next()).unwrap_or(DEFAULT_URL);
    Ok(first.trim().replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//[::1]:"))
}

/// Asks `/health`, which needs no login. Fails if the store does not answer at all.
async fn health(url: &str) -> Result<Option<Fault>> {
    let request = Request::to(Method::GET, Url::parse(url)?.with_target("/health".to_owned()));
    let timeouts = Timeouts { connect: TIMEOUT, response: TIMEOUT, ..Timeouts::default() };
    let client = Client::new(&Options { timeouts, ..Options::default() })?;

    match client.send(&request).await {
        Ok(response) => {
            let is_sick = response.status.is_server_error();
            Ok(is_sick.then(|| Fault::plain(format!("{url}: its health check fails"))))
        }
        Err(RequestError::Dial { .. } | RequestError::Timeout { .. }) => {
            bail!("{url} does not answer")
        }
        // Only a store that runs can refuse a handshake.
        Err(_) => Ok(None),
    }
}
