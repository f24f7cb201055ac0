//! Compares a connecting peer's address with its certificate's SAN, as etcd's `checkCertSAN` does.

use std::net::IpAddr;

use isopod_certificates::Description;
use tokio::task::JoinSet;

use crate::PeerError;

/// Refuses a certificate that was issued for other machines than `caller`.
pub(crate) async fn check(certificate: &[u8], caller: IpAddr) -> Result<(), PeerError> {
    let description = Description::of_der(certificate);
    let names = description.map_err(|_| PeerError::Protocol("a malformed certificate"))?.names;
    let caller = caller.to_canonical();
    if covers(&names, caller).await {
        return Ok(());
    }

    tracing::warn!(
        %caller,
        ?names,
        "refused a peer whose certificate is not for its address; reissue the certificate, or give \
         --peer-skip-client-san-verification"
    );
    Err(PeerError::WrongAddress)
}

/// Returns whether one of a certificate's names is the caller's. One without names fits everyone.
async fn covers(names: &[String], caller: IpAddr) -> bool {
    if names.is_empty() || names.iter().any(|name| name.parse() == Ok(caller)) {
        return true;
    }
    let hosts = Vec::from_iter(names.iter().filter(|it| it.parse::<IpAddr>().is_err()).cloned());
    if hosts.is_empty() {
        return false;
    }

    // The lookups run together, so that a slow one does not use up the handshake's time.
    let mut lookups = JoinSet::new();
    for host in hosts.iter().filter(|host| !host.starts_with('*')) {
        let host = host.clone();
        lookups.spawn(async move {
            isopod_http::lookup(&host).await.is_ok_and(|addresses| addresses.contains(&caller))
        });
    }
    lookups.spawn_blocking(move || {
        isopod_dns::name_of(caller).is_some_and(|own| hosts.iter().any(|it| matches(it, &own)))
    });
    while let Some(outcome) = lookups.join_next().await {
        if matches!(outcome, Ok(true)) {
            return true;
        }
    }
    false
}

/// Returns whether a PTR record's name fits a SAN. As in etcd, a wildcard covers any number of labels.
fn matches(pattern: &str, name: &str) -> bool {
    let name = name.trim_end_matches('.');
    match pattern.strip_prefix('*') {
        Some(suffix) => suffix.starts_with('.') && name.ends_with(suffix),
        None => name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_certificate_must_name_its_caller_or_nobody() {
        for (names, expected) in
            [("", true), ("192.0.2.1 127.0.0.1", true), ("localhost", true), ("192.0.2.1", false)]
        {
            let names = Vec::from_iter(names.split_whitespace().map(String::from));
            assert_eq!(covers(&names, [127, 0, 0, 1].into()).await, expected, "{names:?}");
        }
    }

    #[test]
    fn a_wildcard_covers_only_its_subdomains() {
        assert!(matches("*.etcd.test", "a.b.etcd.test.") && matches("etcd.test", "etcd.test."));
        assert!(!matches("*.etcd.test", "notetcd.test") && !matches("etcd.test", "a.etcd.test"));
    }
}
