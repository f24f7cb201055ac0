//! The master's routes: checks each call, and hands it to the driver or redirects it to the leader.

use std::sync::{Arc, Mutex};

use http::StatusCode;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_types::Json;
use isopod_kube_types::coordination::Lease;
use isopod_offers_master::{
    AgentQuery, Master, Peer, Reply, operator_permissions, scheduler_permissions,
};
use isopod_offers_wire::{Encoding, Message, VERSION};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use crate::auth::{Authenticator, Caller, read_permission};
use crate::driver::{Call, Handle, Input};
use crate::web::{self, Exchange, Failure, Response};
use crate::{lock, stream};

/// The header in which a node names the source address of an executor's call.
pub(crate) const PEER_HEADER: &str = "isopod-executor-address";

/// The path at which the master takes a [`NodeQuery`].
pub(crate) const QUERY_PATH: &str = "/api/v1/agent-query";

/// A question that somebody has put to a node.
#[derive(Serialize, Deserialize)]
pub(crate) struct NodeQuery {
    pub(crate) caller: Caller,
    pub(crate) query: AgentQuery,
}

pub(crate) fn lease() -> Key {
    Key::new("kube-system", "isopod-offers")
}

pub(crate) struct Frontend {
    client: Client,
    url: String,
    authenticator: Authenticator,
    /// The driver's inbox. It is closed or absent while this process does not lead.
    pub(crate) inbox: Mutex<Option<mpsc::UnboundedSender<Input>>>,
}

impl Frontend {
    pub(crate) fn new(client: Client, url: String, authenticator: Authenticator) -> Self {
        Self { authenticator, client, url, inbox: Mutex::default() }
    }

    pub(crate) async fn respond(self: Arc<Self>, exchange: Exchange) -> Response {
        self.route(exchange).await.unwrap_or_else(Failure::response)
    }

    async fn route(&self, mut exchange: Exchange) -> Result<Response, Failure> {
        let path = exchange.endpoint(&["/master"]);
        let is_scheduler = match path.as_str() {
            "/version" => return Ok(web::json(&json!({"version": VERSION}))),
            "/health" => return Ok(web::empty(StatusCode::OK)),
            "/redirect" => return self.redirect("").await,
            path if Master::ENDPOINTS.contains(&path) => {
                return self.endpoint(path, exchange).await;
            }
            "/api/v1/scheduler" => true,
            "/api/v1" | "/api/v1/operator" => false,
            _ => {
                return Err(Failure::new(
                    StatusCode::NOT_FOUND,
                    "the APIs are at /api/v1/scheduler and /api/v1, and the state is at /state",
                ));
            }
        };
        if self.inbox().is_err() {
            return self.redirect(&path).await;
        }
        let caller = Caller::of(&exchange);
        let user = self.authenticator.authenticate(&caller, exchange.certified.as_ref()).await?;
        if is_scheduler {
            let stream = exchange.header("mesos-stream-id").map(str::to_owned);
            let (call, encoding) = exchange.call(Message::SchedulerCall).await?;
            self.authenticator.authorize(&user, scheduler_permissions(&call)).await?;
            let handle: Handle =
                Box::new(move |master| master.scheduler_call(&user, stream.as_deref(), &call));
            return self.submit(exchange, Message::SchedulerEvent, encoding, handle).await;
        }
        let (call, encoding) = exchange.call(Message::OperatorCall).await?;
        self.authenticator.authorize(&user, operator_permissions(&call)).await?;
        self.submit(
            exchange,
            Message::OperatorEvent,
            encoding,
            Box::new(move |master| master.operator_call(&call)),
        )
        .await
    }

    /// Answers one of the read-only endpoints.
    async fn endpoint(&self, path: &str, exchange: Exchange) -> Result<Response, Failure> {
        if exchange.request.method() != http::Method::GET {
            let text = format!("{path} is read-only; change settings through /api/v1");
            return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, text));
        }
        if self.inbox().is_err() {
            // A monitor asks each master whether it leads.
            if path == "/metrics/snapshot" {
                return Ok(web::json(&json!({"master/elected": 0.0})));
            }
            let target = exchange.request.uri().path_and_query().map_or(path, |it| it.as_str());
            return self.redirect(target).await;
        }

        let caller = Caller::of(&exchange);
        let user = self.authenticator.authenticate(&caller, exchange.certified.as_ref()).await?;
        self.authenticator.authorize(&user, read_permission()).await?;
        let path = path.to_owned();
        let parameters = exchange.parameters();
        let handle: Handle =
            Box::new(move |master| master.endpoint(&path, &parameters).map(Reply::Response));
        self.submit(exchange, Message::OperatorEvent, Encoding::Json, handle).await
    }

    /// Answers a node that relays a call or a question. Failures are Kubernetes' Status objects.
    pub(crate) async fn respond_to_node(self: Arc<Self>, exchange: Exchange) -> Response {
        self.relay(exchange).await.unwrap_or_else(|Failure(code, message)| {
            let mut response =
                web::json(&json!({"kind": "Status", "code": code.as_u16(), "message": message}));
            *response.status_mut() = code;
            response
        })
    }

    async fn relay(&self, mut exchange: Exchange) -> Result<Response, Failure> {
        let user = exchange
            .certified
            .as_ref()
            .filter(|user| user.groups.iter().any(|group| group == "system:nodes"));
        let node = user.and_then(|user| user.name.strip_prefix("system:node:")).map(str::to_owned);
        let forbidden =
            || Failure::new(StatusCode::FORBIDDEN, "this port serves only the cluster's nodes");
        let node = node.ok_or_else(forbidden)?;

        if exchange.request.uri().path() == QUERY_PATH {
            let (NodeQuery { caller, query }, _) =
                exchange.read_call(|_, it| serde_json::from_slice(it)).await?;
            let viewer = self.authenticator.viewer(&caller).await?;
            let handle: Handle = Box::new(move |master| {
                master.agent_query(&node, &viewer, query).map(Reply::Response)
            });
            return self.submit(exchange, Message::OperatorEvent, Encoding::Json, handle).await;
        }

        let address = exchange.header(PEER_HEADER).and_then(|address| address.parse().ok());
        let peer = Peer { node, address: address.ok_or_else(forbidden)? };
        let (call, encoding) = exchange.call(Message::ExecutorCall).await?;
        self.submit(
            exchange,
            Message::ExecutorEvent,
            encoding,
            Box::new(move |master| master.executor_call(&peer, &call)),
        )
        .await
    }

    fn inbox(&self) -> Result<mpsc::UnboundedSender<Input>, Failure> {
        lock(&self.inbox).clone().filter(|inbox| !inbox.is_closed()).ok_or_else(no_leader)
    }

    async fn submit(
        &self,
        exchange: Exchange,
        events: Message,
        encoding: Encoding,
        handle: Handle,
    ) -> Result<Response, Failure> {
        let (sink, body) = stream::channel(events, encoding, exchange.abort);
        let (reply, replied) = oneshot::channel();
        self.inbox()?.send(Input::Call(Call { handle, sink, reply })).map_err(|_| no_leader())?;
        Ok(match replied.await.map_err(|_| no_leader())?? {
            Reply::Accepted => web::empty(StatusCode::ACCEPTED),
            Reply::Response(response) if response.is_null() => web::empty(StatusCode::OK),
            Reply::Response(response) => web::whole(
                StatusCode::OK,
                encoding.media_type(),
                encoding.encode(Message::OperatorResponse, &response),
            ),
            Reply::Stream(id) => {
                let mut response = web::streamed(encoding, body);
                web::set_header(&mut response, "mesos-stream-id", &id);
                response
            }
        })
    }

    async fn redirect(&self, path: &str) -> Result<Response, Failure> {
        let url = if self.inbox().is_ok() {
            self.url.clone()
        } else {
            let lease = self.client.get(&Resource::LEASES, &lease()).await.ok();
            let lease = lease.and_then(|lease| Lease::from_json(&lease).ok());
            let holder = lease.and_then(|lease| lease.spec.holder_identity).unwrap_or_default();
            let url = holder.rsplit_once('@').map(|(_, url)| url.to_owned());
            url.filter(|url| *url != self.url).ok_or_else(no_leader)?
        };
        let mut response =
            Failure::new(StatusCode::TEMPORARY_REDIRECT, format!("the leading master is {url}"))
                .response();
        web::set_header(&mut response, "location", &format!("{url}{path}"));
        Ok(response)
    }
}

fn no_leader() -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "no master leads at this address yet; try again")
}
