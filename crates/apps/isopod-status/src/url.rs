//! `isopod explain URL`: the name, the hops in the engine or the cluster, and one real request.

use std::fs::File;
use std::io::Write;
use std::net::{IpAddr, UdpSocket};
use std::os::fd::AsRawFd;

use anyhow::{Result, anyhow};
use isopod_base::times::Timestamp;
use isopod_client::Endpoint;
use isopod_command::Parsed;
use isopod_diagnosis::{Cause, HopState, Report};
use isopod_engine_diagnosis::{Entrance, Failures};
use isopod_http::Url;
use rustix::fs::{MemfdFlags, memfd_create};

use crate::cluster_access::{self, Cluster};
use crate::connection::Connection;
use crate::parts::TIMEOUT;
use crate::proxy;
use crate::request::{Outcome, Visitor};

/// A request that has been sent.
struct Answer {
    sent_at: Timestamp,
    outcome: Outcome,
    /// Whether it has needed isopod's private CA.
    is_private: bool,
}

/// The findings before the request, which decide what its failure means.
#[derive(Debug, Default)]
struct Route {
    is_local: bool,
    /// Whether the hops lead to a container or a pod.
    is_known: bool,
    /// The place at which it reaches the engine's containers.
    entrance: Option<Entrance>,
    /// A container that may have been meant.
    hint: Option<Cause>,
    /// A rule of this machine's firewall that may be at fault.
    firewall: Option<Cause>,
}

/// Returns the URL without its secrets, and the hops of a request to it.
pub(crate) async fn trace(
    flags: &Parsed,
    connection: &Connection,
    operand: &str,
) -> Result<(String, Report)> {
    let (url, login) =
        Url::parse_with_login(operand).map_err(|error| anyhow!("invalid URL: {}", error.reason))?;
    let answer = request(flags, connection, &url, login);
    Ok((url.without_query(), follow(flags, connection, &url, answer).await?))
}

/// Requests a URL, and returns the hops unless a program answers well. To find them on a cluster
/// takes the objects of all namespaces.
pub(crate) async fn trace_failure(
    flags: &Parsed,
    connection: &Connection,
    url: &Url,
) -> Result<Option<Report>> {
    let answer = request(flags, connection, url, None).await?;
    if matches!(answer.outcome, Outcome::Status(..500)) {
        return Ok(None);
    }
    follow(flags, connection, url, async { Ok(answer) }).await.map(Some)
}

/// Returns the hops of a request. `answer` is awaited only if the name resolves.
async fn follow(
    flags: &Parsed,
    connection: &Connection,
    url: &Url,
    answer: impl Future<Output = Result<Answer>>,
) -> Result<Report> {
    let host = url.host();
    let lookup = isopod_http::lookup(host).await;
    let addresses = lookup.as_deref().unwrap_or_default();

    let mut route = Route { is_local: addresses.iter().any(|it| is_own(*it)), ..Route::default() };
    let inner = inner_hops(flags, connection, url, addresses, &mut route).await?;
    route.is_known = !inner.hops.is_empty();

    let mut report = Report::default();
    let is_internal = inner.hops.first().is_some_and(|hop| hop.name == "dns");
    match &lookup {
        Ok(addresses) => {
            let list = Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(", ");
            let place = if route.is_local { ", this machine" } else { "" };
            report.hop("name", HopState::Ok, format!("{list}{place}"));
        }
        Err(_) if is_internal => {}
        Err(error) => {
            let advice = "Check its spelling, and add a DNS record or a line in /etc/hosts.";
            let cause = Cause::new(format!("the name does not resolve: {error}"), advice);
            report.judge("name", host, [cause.of(host)]);
        }
    }
    report.merge(inner);
    if addresses.is_empty() {
        report.skip("the request itself, because the name resolves only inside the cluster");
        return Ok(report);
    }

    let Answer { sent_at, outcome, is_private } = answer.await?;
    route.firewall = firewall().filter(|_| route.is_local);
    let mut detail = outcome.describe();
    if is_private {
        detail += ", for a client that trusts isopod's private CA";
    }

    // The first container may be a front that only passes on the error of another.
    let is_server_error = matches!(
        outcome,
        Outcome::Status(500..) | Outcome::Forbidden | Outcome::Slow(_) | Outcome::Broken(_)
    );
    let is_unexplained = is_server_error && report.problems.is_empty();
    if let Some(entrance) = route.entrance.as_ref().filter(|_| is_unexplained) {
        let failures = Failures::of_request(sent_at);
        let behind =
            isopod_engine_diagnosis::examine_behind(connection.client()?, entrance, &failures)
                .await?;
        let problems = connection.address(behind).problems;
        if !problems.is_empty() {
            report.judge("project", "the services behind it", problems);
        }
    }

    judge_request(&mut report, url, &route, &outcome, detail);
    Ok(report)
}

/// Adds the last hop: the request itself, which `detail` describes.
fn judge_request(report: &mut Report, url: &Url, route: &Route, outcome: &Outcome, detail: String) {
    let name = url.without_query();
    match outcome.cause(url, route) {
        // An earlier hop has given the reason.
        Some(_) if !report.problems.is_empty() => report.hop("request", HopState::Failed, detail),
        Some(cause) if outcome.blames_firewall(route) => {
            _ = report.judge("firewall", detail, [cause.of(&name)])
        }
        cause => _ = report.judge("request", detail, cause.map(|cause| cause.of(&name))),
    }

    if !route.is_known {
        report.skip("the server behind it, which is no container or pod that isopod knows here");
    }
}

/// Returns the hops in the engine or, if the request leads to no container, in the cluster.
async fn inner_hops(
    flags: &Parsed,
    connection: &Connection,
    url: &Url,
    addresses: &[IpAddr],
    route: &mut Route,
) -> Result<Report> {
    if let Ok(client) = connection.client()
        && is_engine_machine(&client.endpoint, addresses).await
        && let Some((mut report, backend)) = proxy::trace(client, url).await
    {
        if let Some(backend) = backend {
            let entrance =
                Entrance { addresses: vec![backend.ip()], is_local: false, port: backend.port() };
            let (behind, _) = isopod_engine_diagnosis::trace(client, &entrance).await?;
            report.merge(behind);
            route.entrance = Some(entrance);
        }
        return Ok(connection.address(report));
    }

    let mut in_engine = Report::default();
    if let Ok(client) = connection.client() {
        let is_local = is_engine_machine(&client.endpoint, addresses).await;
        let entrance = Entrance { addresses: addresses.to_vec(), is_local, port: url.port() };
        (in_engine, route.hint) = isopod_engine_diagnosis::trace(client, &entrance).await?;
        in_engine = connection.address(in_engine);
        route.hint.iter_mut().for_each(|hint| connection.address_advice(&mut hint.advice));
        // A stopped container's old port must not hide the Ingress that has the port now.
        if in_engine.hops.iter().any(|hop| hop.name == "socket") && in_engine.problems.is_empty() {
            route.entrance = Some(entrance);
            return Ok(in_engine);
        }
    }

    let Some(address) = cluster_access::find(flags) else { return Ok(in_engine) };
    let trace = async || Cluster::open(&address)?.trace(url, addresses).await;
    match trace().await {
        Ok(in_cluster)
            if !in_cluster.hops.is_empty()
                && (in_engine.hops.is_empty() || in_cluster.hops.len() > 1) =>
        {
            return Ok(in_cluster);
        }
        Ok(_) => {}
        Err(error) if cluster_access::CONNECTION_FLAGS.iter().any(|name| flags.given(name)) => {
            return Err(error);
        }
        Err(error) => in_engine.skip(format!("the cluster: {error:#}")),
    }
    Ok(in_engine)
}

/// Returns whether one of the addresses is that of the machine on which an engine publishes ports.
async fn is_engine_machine(endpoint: &Endpoint, addresses: &[IpAddr]) -> bool {
    let is_here = |addresses: &[IpAddr]| addresses.iter().any(|it| is_own(*it));
    let Some(host) = remote_host(endpoint) else { return is_here(addresses) };

    let engine = isopod_http::lookup(&host).await.unwrap_or_default();
    is_here(&engine) && is_here(addresses) || engine.iter().any(|it| addresses.contains(it))
}

pub(crate) fn remote_host(endpoint: &Endpoint) -> Option<String> {
    let Endpoint::Tcp(place) = endpoint else { return None };
    let authority = place.trim_start_matches("ssh://").rsplit('@').next()?.split('/').next()?;
    isopod_http::split_authority(authority).map(|(host, _)| host)
}

/// Returns whether an address is this machine's: the kernel then chooses it as the source too.
/// Connecting a UDP socket sends nothing.
fn is_own(address: IpAddr) -> bool {
    let any: IpAddr = if address.is_ipv4() { [0u8; 4].into() } else { [0u8; 16].into() };
    let source = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect((address, 9))?;
        socket.local_addr()
    });
    address.is_loopback() || address.is_unspecified() || source.is_ok_and(|it| it.ip() == address)
}

fn firewall() -> Option<Cause> {
    let mut findings = isopod_network::diagnose().into_iter().filter(|it| it.check == "firewall");
    findings.find_map(|finding| {
        Some(Cause::new(finding.message, format!("To fix it, {}.", finding.advice?)))
    })
}

/// Requests the URL. A certificate of isopod's own private CA is no fault, so a request that fails on
/// TLS, or is redirected and may have, is sent again with that CA.
async fn request(
    flags: &Parsed,
    connection: &Connection,
    url: &Url,
    login: Option<(String, String)>,
) -> Result<Answer> {
    let sent_at = Timestamp::now();
    let answer = |outcome, is_private| Answer { sent_at, outcome, is_private };
    let mut visitor = Visitor { login, ..Visitor::default() };
    let outcome = visitor.get(url).await?;
    let is_untrusted = matches!(outcome, Outcome::Tls(_));
    if !is_untrusted && !matches!(outcome, Outcome::Status(300..400)) {
        return Ok(answer(outcome, false));
    }

    // A CA may be absent, or unreadable for this user. The certificate then merely stays untrusted.
    let mut authorities = String::new();
    if let Some(address) = cluster_access::find(flags)
        && let Ok(cluster) = Cluster::open(&address)
    {
        authorities.extend(cluster.private_ca().await);
    }
    if let Ok(client) = connection.client()
        && let Ok(Ok(status)) = tokio::time::timeout(TIMEOUT, client.proxy().status()).await
    {
        authorities.extend(["\n".to_owned(), status.private_ca.unwrap_or_default()]);
    }
    if authorities.trim().is_empty() {
        return Ok(answer(outcome, false));
    }

    // The client takes CAs only as files, and `explain` writes none.
    let mut file = File::from(memfd_create("private-ca", MemfdFlags::CLOEXEC)?);
    file.write_all(authorities.as_bytes())?;
    visitor.authority_files.push(format!("/proc/self/fd/{}", file.as_raw_fd()).into());

    Ok(match visitor.get(url).await? {
        Outcome::Tls(_) => answer(outcome, false),
        trusted => answer(trusted, is_untrusted),
    })
}

impl Outcome {
    /// A refusal is a firewall's only if a socket is known to wait behind it.
    fn blames_firewall(&self, route: &Route) -> bool {
        *self == Self::Silent || route.is_known && matches!(self, Self::Refused | Self::Unreachable)
    }

    fn cause(&self, url: &Url, route: &Route) -> Option<Cause> {
        let (port, observed) = (url.port(), self.describe());
        if self.blames_firewall(route) {
            let problem = match route.is_known {
                true => format!(
                    "{observed} although the hops before are in order: a firewall blocks port {port}"
                ),
                false => {
                    format!("{observed}: a firewall drops port {port}, or the machine is down")
                }
            };
            return Some(match &route.firewall {
                Some(rule) => Cause::new(format!("{problem}; {}", rule.problem), &rule.advice),
                None => Cause::new(
                    problem,
                    format!(
                        "Allow the port, as with `ufw allow {port}/tcp`. `nft list ruleset` shows the rules."
                    ),
                ),
            });
        }

        let advice = match self {
            Self::Status(404) if route.is_known => {
                "The route works, but the program has no such path."
            }
            Self::Status(502..=504) if !route.is_local && !route.is_known => {
                "A proxy answers, but its backend does not. Run this command on that machine."
            }
            Self::Status(502..=504) if route.entrance.is_some() => {
                "A proxy answers, but its backend does not. The logs of the containers on the way should say why."
            }
            Self::Status(502..=504) => {
                "A proxy answers, but its backend does not. Run `isopod explain`."
            }
            Self::Status(500..) => "The route works, but the program fails. Read its log.",
            Self::Status(_) | Self::Maintenance | Self::Forbidden | Self::Welcome => return None,
            Self::RedirectLoop => Self::LOOP_ADVICE,
            Self::RefusedHost(_) => Self::HOST_ADVICE,
            Self::Refused if route.is_local => {
                let problem = format!("nothing listens on port {port} of this machine");
                let advice = "`isopod ps` lists the published ports. A Service needs the type NodePort or LoadBalancer.";
                return Some(route.hint.clone().unwrap_or_else(|| Cause::new(problem, advice)));
            }
            Self::Refused => "Run this command on that machine.",
            Self::Unreachable | Self::Silent => "Check the address, and this machine's routes.",
            Self::Slow(_) => "The program accepts connections but does not answer. Read its log.",
            Self::Tls(_) => {
                "Check that the certificate is for this name, and signed by a CA that this machine trusts."
            }
            Self::Broken(_) if route.is_known => {
                "The connection ends without a response. The program's log should say why, unless the port speaks another protocol."
            }
            Self::Broken(_) => {
                "Check the scheme: the port may speak HTTPS, plain HTTP or another protocol."
            }
        };
        Some(Cause::new(observed, advice))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_engine_names_its_machine() {
        for (text, expected) in [
            ("unix:///s", None),
            ("tcp://[::1]:2376", Some("::1")),
            ("ssh://me@server.test:22", Some("server.test")),
        ] {
            let endpoint = Endpoint::parse(text, 0).expect("an endpoint");
            assert_eq!(remote_host(&endpoint).as_deref(), expected);
        }
    }

    #[test]
    fn a_backend_on_another_machine_is_explained_there() {
        let url = Url::parse("https://shop.example.com/").expect("a URL");
        let cause = Outcome::Status(502).cause(&url, &Route::default()).expect("a cause");
        assert!(cause.advice.ends_with("on that machine."), "{}", cause.advice);
    }

    #[test]
    fn a_failed_request_is_read_in_the_light_of_its_route() {
        let url = Url::parse("http://localhost:8080/").expect("a URL");
        for (outcome, is_known, expected) in [
            (Outcome::Status(200), true, ""),
            (Outcome::Status(401), true, ""),
            (Outcome::Status(404), false, ""),
            (Outcome::Status(500), true, "GET answers 500"),
            (Outcome::RedirectLoop, true, "redirected in a loop"),
            (Outcome::Refused, false, "nothing listens on port 8080"),
            (Outcome::Refused, true, "a firewall blocks port 8080"),
            (Outcome::Silent, true, "a firewall blocks port 8080"),
            (Outcome::Silent, false, "or the machine is down"),
        ] {
            let route = Route { is_local: true, is_known, ..Route::default() };
            let problem = outcome.cause(&url, &route).unwrap_or_default().problem;
            assert!(
                problem.contains(expected) && problem.is_empty() == expected.is_empty(),
                "{problem}"
            );
        }
    }
}
