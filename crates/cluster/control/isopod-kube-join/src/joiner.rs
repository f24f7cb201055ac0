//! The joining machine's side: it finds the cluster's CA, checks it, and asks for credentials.

use std::time::Duration;

use http::Method;
use isopod_base::Backoff;
use isopod_base::times::Timestamp;
use isopod_kube_apiserver::ROUTES_PATH;
use isopod_kube_client::{Client, Config, Error};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ca::Trust;
use crate::protocol::{
    ClusterInfo, NodeAnswer, NodeGrant, NodeOffer, NodeRequest, Proven, ServerGrant, ServerRequest,
};
use crate::token::Side;
use crate::{JoinError, Result, SERVER_NAME, Token, sha256_hex};

const CLOCK_SKEW_MAX_S: u64 = 300;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The pause before a server that lacks a route is asked again.
const OLD_SERVER_RETRY: Duration = Duration::from_secs(10);

/// A server, and the CA that it must have.
pub struct Cluster {
    /// The server's URL.
    pub url: String,
    /// The CA certificate, in PEM.
    pub ca: String,
}

impl Cluster {
    /// Asks a server for its CA. Nothing about the answer is verified yet.
    pub async fn unverified(url: &str) -> Result<Self> {
        Ok(Self { url: url.into(), ca: info(url).await?.ca })
    }

    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        identity: Option<(Vec<u8>, Vec<u8>)>,
        route: &str,
        body: &impl Serialize,
    ) -> Result<T> {
        let config = Config {
            server: self.url.clone(),
            ca: Some(self.ca.clone().into()),
            tls_server_name: Some(SERVER_NAME.into()),
            identity,
            ..Config::default()
        };
        let body = serde_json::to_value(body).map_err(refused)?;
        let answer = send(&config, Method::POST, route, &body).await?.map_err(classify)?;
        serde_json::from_value(answer).map_err(refused)
    }
}

/// A machine that wants to join, or to renew its certificates.
#[derive(Default)]
pub struct Joiner {
    /// Its token.
    pub token: Option<Token>,
    /// The CA of the cluster that it has joined before.
    pub known_ca: Option<String>,
    /// Its node's certificate and key, in PEM, which stand in for the token while they are valid.
    pub identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Joiner {
    /// Joins as a node, through the first of the servers that answers. It waits for one.
    pub async fn join_node(
        &self,
        urls: &[String],
        request: &NodeRequest,
    ) -> Result<(Trust, NodeGrant)> {
        let offer = NodeOffer { request, follows_rotations: true };
        let (_, NodeAnswer { grant, trust }) = self.join(urls, "node", &offer).await?;
        Ok((trust, grant))
    }

    /// Joins as a server. It waits until the cluster can take one.
    pub async fn join_server(&self, url: &str, request: &ServerRequest) -> Result<ServerGrant> {
        Ok(self.join(&[url.into()], "server", request).await?.1)
    }

    /// Asks one server of a known cluster for new certificates, once. Versions and clocks are not
    /// compared: a node that has joined must not lose its certificate over them.
    pub async fn renew(
        &self,
        url: String,
        known: &Trust,
        request: &NodeRequest,
    ) -> Result<(Trust, NodeGrant)> {
        let cluster = Cluster { url, ca: known.ca.clone() };
        let offer = NodeOffer { request, follows_rotations: true };
        let NodeAnswer { grant, trust } = self.ask(&cluster, &known.bundle, "node", &offer).await?;
        Ok((trust, grant))
    }

    async fn join<T: DeserializeOwned>(
        &self,
        urls: &[String],
        route: &str,
        request: &impl Serialize,
    ) -> Result<(Cluster, T)> {
        let mut backoff = Backoff::without_jitter(RETRY_MIN, RETRY_MAX);
        let mut reported = vec![String::new(); urls.len()];
        loop {
            for (url, reported) in urls.iter().zip(&mut reported) {
                let attempt = async {
                    let cluster = self.discover(url).await?;
                    let grant = self.ask(&cluster, &cluster.ca, route, request).await?;
                    Ok((cluster, grant))
                };
                match attempt.await {
                    Err(JoinError::Unavailable(cause)) if cause == *reported => {}
                    Err(JoinError::Unavailable(cause)) => {
                        tracing::warn!("waiting to join: {cause}");
                        *reported = cause;
                    }
                    outcome => return outcome,
                }
            }
            tokio::time::sleep(backoff.next_wait()).await;
        }
    }

    async fn discover(&self, url: &str) -> Result<Cluster> {
        let info = info(url).await?;
        if self.token.as_ref().is_some_and(|token| !token.accepts(&info.ca)) {
            return Err(JoinError::Refused(format!(
                "the token is for another cluster, or from before a rotation of the CA: the CA of \
                 {url} has the hash {}",
                sha256_hex(&info.ca)
            )));
        }
        if self.known_ca.as_ref().is_some_and(|known| *known != info.ca) {
            return Err(JoinError::Refused(format!(
                "{url} is not the cluster that this machine joined before; to leave that one, \
                 delete the data directory. If it is, and this machine has missed a rotation of its \
                 CA, delete only agent/credentials.json"
            )));
        }
        check_compatibility(&info, isopod_base::version::current(), Timestamp::now().seconds())
            .map_err(refused)?;
        Ok(Cluster { url: url.into(), ca: info.ca })
    }

    /// Posts to a server whose certificate is from one of the CAs in `bundle`.
    async fn ask<T: DeserializeOwned>(
        &self,
        cluster: &Cluster,
        bundle: &str,
        route: &str,
        content: &impl Serialize,
    ) -> Result<T> {
        let proof = |side| self.token.as_ref().map(|token| token.proof(side, &cluster.ca));
        let request = Proven { proof: proof(Side::Joiner), content };
        let server = Cluster { url: cluster.url.clone(), ca: bundle.into() };
        let grant: Proven<T> = server.post(self.identity.clone(), route, &request).await?;
        let is_proven = grant.proof.is_some() && grant.proof == proof(Side::Cluster);
        match is_proven || self.known_ca.as_ref() == Some(&cluster.ca) {
            true => Ok(grant.content),
            false => Err(JoinError::Refused(format!(
                "{} answered, but does not know the token: it is not your cluster",
                cluster.url
            ))),
        }
    }
}

/// Returns the URLs of the cluster's servers, once they differ from `known`.
pub async fn wait_for_servers(client: &Client, known: &[String]) -> Vec<String> {
    let path = format!("{ROUTES_PATH}join/servers?{}", known_query(known));
    loop {
        let answer = client.send(Method::GET, &path, &Value::Null).await.ok();
        let urls = answer.and_then(|answer| Vec::<String>::deserialize(&answer["servers"]).ok());
        match urls {
            Some(urls) if urls != known => return urls,
            _ => tokio::time::sleep(RETRY_MAX).await,
        }
    }
}

/// Reports the ID of the [`Trust`] that a node has stored, and returns once the cluster has another.
pub async fn wait_for_other_trust(client: &Client, id: &str) {
    let path = format!("{ROUTES_PATH}join/trust/{id}");
    loop {
        match client.send(Method::POST, &path, &Value::Null).await {
            Ok(answer) if answer["id"] != id => return,
            Err(error) if error.is_not_found() => tokio::time::sleep(OLD_SERVER_RETRY).await,
            _ => tokio::time::sleep(RETRY_MAX).await,
        }
    }
}

pub(crate) fn known_query(urls: &[String]) -> String {
    format!("known={}", sha256_hex(urls.join(",")))
}

async fn info(url: &str) -> Result<ClusterInfo> {
    let config = Config { server: url.into(), is_insecure: true, ..Config::default() };
    let foreign = || {
        JoinError::Refused(format!(
            "{url} does not accept isopod machines: it is not an isopod server, or too old"
        ))
    };
    match send(&config, Method::GET, "cluster", &Value::Null).await?.map_err(classify) {
        Ok(answer) => serde_json::from_value(answer).map_err(|_| foreign()),
        Err(JoinError::Refused(_)) => Err(foreign()),
        Err(error) => Err(error),
    }
}

async fn send(
    config: &Config,
    method: Method,
    route: &str,
    body: &Value,
) -> Result<std::result::Result<Value, Error>> {
    let client = Client::new(config, "isopod-join").map_err(refused)?;
    let path = format!("{ROUTES_PATH}join/{route}");
    let answer = tokio::time::timeout(REQUEST_TIMEOUT, client.send(method, &path, body)).await;
    answer.map_err(|_| JoinError::Unavailable(format!("{} does not answer", config.server)))
}

fn classify(error: Error) -> JoinError {
    let cause = isopod_base::chain(&error).to_string();
    match (&error, error.code()) {
        (Error::Transport { .. }, _) | (_, 429 | 500..) => JoinError::Unavailable(cause),
        _ => JoinError::Refused(cause),
    }
}

fn refused(error: impl ToString) -> JoinError {
    JoinError::Refused(error.to_string())
}

/// The reason why this machine cannot work with a server.
#[derive(Debug, thiserror::Error)]
enum Incompatible {
    #[error(
        "incompatible versions: this machine runs isopod {own} and the server {server:.40}; they \
         may be at most one minor release apart"
    )]
    Version { own: String, server: String },
    #[error(
        "this machine's clock is {skew_s} seconds {direction} the server's, and may differ by at \
         most {CLOCK_SKEW_MAX_S}; synchronize the clocks, for example with NTP"
    )]
    Clock { skew_s: u64, direction: &'static str },
}

/// Machines may be one minor release apart, which a rolling upgrade needs.
fn check_compatibility(
    info: &ClusterInfo,
    version: &str,
    now_s: i64,
) -> std::result::Result<(), Incompatible> {
    let release = |version: &str| {
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
        numbers.next()?.zip(numbers.next()?)
    };
    let releases = release(version).zip(release(&info.version));
    if !releases.is_some_and(|(own, other)| own.0 == other.0 && own.1.abs_diff(other.1) <= 1) {
        let server = info.version.escape_debug().to_string();
        return Err(Incompatible::Version { own: version.to_owned(), server });
    }

    let skew_s = now_s.abs_diff(info.time_s);
    if skew_s > CLOCK_SKEW_MAX_S {
        let direction = if now_s > info.time_s { "ahead of" } else { "behind" };
        return Err(Incompatible::Clock { skew_s, direction });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_and_clocks_may_differ_a_little() {
        for (server, time_s, expected) in [
            ("1.4.9", 1300, ""),
            ("1.5.0-rc.1", 700, ""),
            ("1.3.0", 1000, ""),
            ("1.5.0+20270105093000", 1000, ""),
            ("1.6.0+20270105093000", 1000, "incompatible versions"),
            ("1.6.0", 1000, "incompatible versions"),
            ("1.2.0", 1000, "incompatible versions"),
            ("2.4.0", 1000, "incompatible versions"),
            ("unknown", 1000, "incompatible versions"),
            ("1.4.0", 1301, "301 seconds behind"),
            ("1.4.0", 699, "301 seconds ahead of"),
        ] {
            let info = ClusterInfo { version: server.into(), time_s, ca: String::new() };
            let error = check_compatibility(&info, "1.4.2+20261229153052", 1000).err();
            let message = error.map(|error| error.to_string()).unwrap_or_default();
            assert!(
                message.contains(expected) && message.is_empty() == expected.is_empty(),
                "{server}: {message}"
            );
        }
    }
}
