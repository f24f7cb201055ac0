//! A FleetLock server. Its state is in the store, so that several servers can run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use isopod_etcd_client::Client;
use isopod_etcd_client::proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, compare, request_op,
};
use isopod_http::server::{Http, serve_forever};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use crate::fleetlock::{ACQUIRE, HEADER, MAX_BODY_BYTES, RELEASE};

/// Each group has one key below this prefix, with a JSON list of the slots' holders.
const PREFIX: &str = "/isopod/fleetlock/v1/";
const CONNECTIONS: usize = 4096;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// A status, an error kind and a message.
type Refusal = (StatusCode, &'static str, String);

/// The server's store and groups.
pub struct LockServer {
    /// The store.
    pub store: Client,
    /// The number of slots in each group.
    pub groups: BTreeMap<String, usize>,
}

impl LockServer {
    /// Answers requests for ever.
    pub async fn serve(self, listener: TcpListener) {
        let server = Arc::new(self);
        let connection = |stream| Arc::clone(&server).serve_connection(stream);
        serve_forever(listener, CONNECTIONS, connection).await;
    }

    async fn serve_connection(self: Arc<Self>, stream: TcpStream) {
        let handler = |request| async { respond(self.handle(request).await) };
        let connection = Http::new().without_keep_alive().serve(stream, handler);
        // This also bounds a body that trickles in. A client that is cut off asks again.
        tokio::time::timeout(CONNECTION_TIMEOUT, connection).await.ok();
    }

    async fn handle(&self, request: Request<Incoming>) -> Result<(), Refusal> {
        let bad = |kind, message: &str| (StatusCode::BAD_REQUEST, kind, message.to_owned());
        let acquires = match (request.method(), request.uri().path()) {
            (&Method::POST, ACQUIRE) => true,
            (&Method::POST, RELEASE) => false,
            _ => return Err((StatusCode::NOT_FOUND, "not_found", "no such endpoint".into())),
        };
        if request.headers().get(HEADER).is_none_or(|value| value != "true") {
            return Err(bad("missing_header", "the header fleet-lock-protocol must be true"));
        }
        let body = Limited::new(request.into_body(), MAX_BODY_BYTES).collect().await;
        let body = body.map(|body| body.to_bytes()).unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let parameter =
            |name: &str| body["client_params"][name].as_str().filter(|text| !text.is_empty());
        let (id, group) = parameter("id")
            .zip(parameter("group"))
            .ok_or_else(|| bad("invalid_body", "client_params needs an id and a group"))?;
        let slots = self.groups.get(group).ok_or_else(|| bad("unknown_group", "no such group"))?;
        while !self.try_change(group, *slots, id, acquires).await? {}
        Ok(())
    }

    /// Adds or removes a holder. Returns false if another request changed the group meanwhile.
    async fn try_change(
        &self,
        group: &str,
        slots: usize,
        id: &str,
        acquires: bool,
    ) -> Result<bool, Refusal> {
        let failed = |error: &dyn std::fmt::Display| {
            (StatusCode::INTERNAL_SERVER_ERROR, "store_failed", error.to_string())
        };
        let key = format!("{PREFIX}{group}");
        let read = self.store.range(RangeRequest { key: key.clone().into(), ..Default::default() });
        let found = read.await.map_err(|error| failed(&error))?.kvs.pop();
        let mut holders: BTreeSet<String> = match &found {
            Some(found) => serde_json::from_slice(&found.value).map_err(|error| failed(&error))?,
            None => BTreeSet::new(),
        };
        if !(if acquires { holders.insert(id.into()) } else { holders.remove(id) }) {
            return Ok(true);
        }
        if acquires && holders.len() > slots {
            let message = format!("all {slots} slots of the group {group} are taken");
            return Err((StatusCode::LOCKED, "failed_lock_semaphore_full", message));
        }
        let revision = found.map_or(0, |found| found.mod_revision);
        let unchanged = Compare {
            key: key.clone().into(),
            target: compare::CompareTarget::Mod.into(),
            target_union: Some(compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let put = PutRequest {
            key: key.into(),
            value: json!(holders).to_string().into(),
            ..Default::default()
        };
        let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
        let transaction = TxnRequest { compare: vec![unchanged], success, ..Default::default() };
        let succeeded =
            self.store.txn(transaction).await.map_err(|error| failed(&error))?.succeeded;
        if succeeded {
            tracing::info!(group, id, acquires, "changed a reboot slot");
        }
        Ok(succeeded)
    }
}

fn respond(outcome: Result<(), Refusal>) -> Response<Full<Bytes>> {
    let Err((status, kind, value)) = outcome else { return Response::default() };
    let mut response = Response::new(json!({"kind": kind, "value": value}).to_string().into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert("content-type", hyper::header::HeaderValue::from_static("application/json"));
    response
}
