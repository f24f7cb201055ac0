//! The names of nodes, and their certificates.
//!
//! A name belongs to the machine that first sent its node password, until the Node is deleted.

use std::net::IpAddr;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_certificates::{Profile, Purpose};
use isopod_kube_apiserver::{ApiError, NODE_PASSWORDS};
use isopod_kube_storage::{Key, Storage, StorageError, Write};
use serde_json::json;

use crate::ca::Authorities;
use crate::protocol::{NodeCertificates, NodeRequest};
use crate::sha256_hex;
use crate::token_records::WRITER;

/// The time that a machine has to create its Node before another may take the name.
const REGISTRATION_S: i64 = 30;
const NETWORK_GROUP: &str = "system:isopod-network";

/// The standing of a machine that asks for a name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claimant {
    /// It has only a token.
    Newcomer,
    /// It has the server's token, so a Node without a password is its own.
    Trusted,
    /// It has the node's certificate, which was issued at this time.
    Certified { issued_s: i64 },
    /// It is this server.
    Owner,
}

impl Claimant {
    /// Returns whether it may take a name that another password has had since `claimed_s`, if any.
    fn is_entitled(self, claimed_s: Option<i64>) -> bool {
        match self {
            Self::Owner => true,
            Self::Trusted => claimed_s.is_none(),
            // A restored snapshot can bring back the password of the machine's predecessor. The
            // holder of an older certificate has lost the name, and must not take it back.
            // A time in the future comes from a lifetime that has been lowered, and proves nothing.
            Self::Certified { issued_s } => claimed_s
                .is_none_or(|time_s| time_s < issued_s && issued_s <= Timestamp::now().seconds()),
            Self::Newcomer => false,
        }
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    let is_label = |label: &str| {
        (1..64).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    match name.len() <= 253 && name.split('.').all(is_label) {
        true => Ok(()),
        false => {
            Err(ApiError::bad_request(format!("{name:?} is not a valid name; set --node-name")))
        }
    }
}

pub(crate) fn is_claimed(storage: &Storage, name: &str) -> bool {
    storage.get(&Key::new(NODE_PASSWORDS, "", name)).is_some()
}

/// Gives a name to the machine with this password, or refuses it.
pub(crate) async fn claim(
    storage: &Storage,
    name: &str,
    password: &str,
    claimant: Claimant,
) -> Result<(), ApiError> {
    let key = Key::new(NODE_PASSWORDS, "", name);
    let digest = sha256_hex(password);
    loop {
        storage.sync().await?;
        let stored = storage.get(&key);
        let has_node = storage.get(&Key::new("nodes", "", name)).is_some();
        if stored.as_ref().is_some_and(|stored| stored.value()["digest"] == digest.as_str()) {
            return Ok(());
        }

        let claimed_s = stored.as_ref().map(|stored| stored.written_s);
        if !claimant.is_entitled(claimed_s) {
            check_free(name, has_node, claimed_s)?;
        }

        let write = Write::new(&key, stored.map_or(0, |stored| stored.revision), WRITER);
        match storage.put(write, &json!({"metadata": {"name": name}, "digest": digest})).await {
            // Another claim came first, so decide again.
            Err(StorageError::Conflict) => {}
            written => return Ok(written.map(drop)?),
        }
    }
}

/// Refuses a name that has a Node, or that another machine has just claimed, at `claimed_s`.
fn check_free(name: &str, has_node: bool, claimed_s: Option<i64>) -> Result<(), ApiError> {
    if has_node {
        let message = format!(
            "the node name {name:?} belongs to another machine (the node password differs); \
             set --node-name, or if that machine is gone, run: kubectl delete node {name}"
        );
        return Err(ApiError::new(409, "Conflict", message));
    }
    if claimed_s.is_some_and(|claimed_s| Timestamp::now().seconds() < claimed_s + REGISTRATION_S) {
        let message = format!("another machine is joining with the node name {name:?}");
        return Err(ApiError::new(503, "ServiceUnavailable", message));
    }
    Ok(())
}

/// Returns the alternative names for a kubelet's certificate.
///
/// The same CA signs the certificates of the API servers and of the metrics API, so a kubelet must
/// not get a `reserved` name or the name of a Service. The address `peer`, which the request came
/// from, is allowed, because a node may share a machine with a server.
pub(crate) fn kubelet_names(
    request: &NodeRequest,
    peer: IpAddr,
    reserved: &[String],
) -> Result<Vec<String>, ApiError> {
    let is_reserved = |name: &str| reserved.iter().any(|own| own.eq_ignore_ascii_case(name));
    let mut names = Vec::new();
    for address in request.addresses.iter().map(IpAddr::to_canonical) {
        let is_own = address == peer || (address.is_loopback() && peer.is_loopback());
        if !is_own && (address.is_loopback() || is_reserved(&address.to_string())) {
            let cause = if address.is_loopback() { "a loopback address" } else { "a server's" };
            return Err(ApiError::bad_request(format!(
                "this node's address {address} is {cause}; set --node-ip, or add a default route"
            )));
        }
        names.push(address.to_string());
    }
    let name = &request.name;
    let is_service = name.split('.').any(|label| label == "svc");
    if !is_reserved(name) && !is_service && name.parse::<IpAddr>().is_err() {
        names.push(name.clone());
    }
    Ok(names)
}

/// Returns the start of every client certificate's validity: the year 2020.
///
/// A certificate that was issued while the clock was ahead then still works, so the node can renew
/// it. Nor can it pass for a certificate that was issued after a deletion of the Node.
fn client_start() -> Timestamp {
    Timestamp::from_nanos(1_577_840_400 * 1_000_000_000)
}

/// Signs a node's three certificates. The client certificates get `mark` as an alternative name,
/// which tells them from those that a deletion of the Node has revoked.
pub(crate) fn certify(
    authorities: &Authorities,
    request: &NodeRequest,
    kubelet_names: Vec<String>,
    mark: Option<String>,
    lifetime: Duration,
) -> Result<NodeCertificates, ApiError> {
    let sign = |text: &str, name: String, group: Option<&str>, purpose, names| {
        let now = Timestamp::now();
        let (ca, start) = match purpose {
            Purpose::Client => (&authorities.clients, client_start().min(now)),
            Purpose::Server => (&authorities.servers, now),
        };
        let lifetime = start.elapsed_at(now) + lifetime;
        let organization = group.map(str::to_owned);
        let profile = Profile { name, organization, purposes: vec![purpose], names, lifetime };
        let signed = ca.certify(&profile, text, start);
        signed.map_err(|error| ApiError::bad_request(isopod_base::chain(&error)))
    };
    let client = |text, name, group| {
        sign(text, name, Some(group), Purpose::Client, Vec::from_iter(mark.clone()))
    };
    let NodeRequest { name, requests, .. } = request;
    Ok(NodeCertificates {
        node: client(&requests.node, format!("system:node:{name}"), "system:nodes")?,
        network: client(&requests.network, format!("{NETWORK_GROUP}:{name}"), NETWORK_GROUP)?,
        kubelet: sign(&requests.kubelet, name.clone(), None, Purpose::Server, kubelet_names)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kubelet_never_gets_a_name_of_the_api() {
        let reserved = ["kubernetes", "10.43.0.1", "192.0.2.1"].map(String::from);
        let names = |name: &str, address: &str, peer: &str| {
            let requests =
                NodeCertificates { node: "".into(), network: "".into(), kubelet: "".into() };
            let addresses = vec![address.parse().expect("an address")];
            let request =
                NodeRequest { name: name.into(), password: "".into(), addresses, requests };
            let names = kubelet_names(&request, peer.parse().expect("an address"), &reserved);
            names.map_or("refused".into(), |names| names.join(" "))
        };
        for (name, address, peer, expected) in [
            ("a", "192.0.2.7", "192.0.2.9", "192.0.2.7 a"),
            ("kubernetes", "192.0.2.7", "192.0.2.7", "192.0.2.7"),
            ("hook.default.svc", "192.0.2.7", "192.0.2.7", "192.0.2.7"),
            ("192.0.2.2", "192.0.2.7", "192.0.2.7", "192.0.2.7"),
            ("a", "192.0.2.1", "192.0.2.1", "192.0.2.1 a"),
            ("a", "192.0.2.1", "192.0.2.7", "refused"),
            ("a", "::ffff:10.43.0.1", "192.0.2.7", "refused"),
            ("a", "127.0.0.1", "192.0.2.7", "refused"),
        ] {
            assert_eq!(names(name, address, peer), expected, "{name} {address}");
        }
    }

    #[test]
    fn only_a_later_certificate_replaces_a_password() {
        let certified = |issued_s| Claimant::Certified { issued_s };
        assert!(certified(101).is_entitled(Some(100)) && certified(99).is_entitled(None));
        for claimant in [
            certified(100),
            certified(99),
            certified(i64::MAX),
            Claimant::Trusted,
            Claimant::Newcomer,
        ] {
            assert!(!claimant.is_entitled(Some(100)));
        }
    }
}
