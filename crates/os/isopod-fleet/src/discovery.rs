//! Finding a cluster's first members, by etcd's v3 discovery protocol or by SRV records.

use std::time::Duration;

use isopod_etcd_client::Client;
use isopod_etcd_client::proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::Error;

/// Registers `NAME=URL` under a token, waits until the cluster has its size, and returns the
/// members in the order of their registration. Repeating it gives the same answer.
pub async fn discover_by_token(
    store: &Client,
    token: &str,
    name: &str,
    url: &str,
) -> Result<Vec<String>, Error> {
    let prefix = format!("/_etcd/registry/{token}");
    let size_key = format!("{prefix}/_config/size");
    let request = RangeRequest { key: size_key.clone().into(), ..Default::default() };
    let size = store.range(request).await?.kvs.pop();
    let size = size.and_then(|size| std::str::from_utf8(&size.value).ok()?.parse::<usize>().ok());
    let size =
        size.ok_or_else(|| Error::Refused(format!("put the cluster's size in {size_key}")))?;
    let own = format!("{name}={url}");
    let id = isopod_base::Digest::sha256(name.as_bytes());
    let key = format!("{prefix}/members/{}", &id.hex()[..16]);
    let first = format!("{prefix}/members/");
    let end = format!("{prefix}/members0");
    let all = RangeRequest { key: first.into(), range_end: end.into(), ..Default::default() };
    store
        .put(PutRequest { key: key.into(), value: own.clone().into(), ..Default::default() })
        .await?;
    loop {
        let mut members = store.range(all.clone()).await?.kvs;
        if members.len() >= size {
            members.sort_by_key(|member| member.create_revision);
            let members = members
                .iter()
                .take(size)
                .map(|member| String::from_utf8_lossy(&member.value).into());
            let members: Vec<String> = members.collect();
            let full = || Error::Refused(format!("the cluster already has its {size} members"));
            return if members.contains(&own) { Ok(members) } else { Err(full()) };
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Returns `HOST=URL` for each of a domain's `_etcd-server-ssl` and `_etcd-server` records.
pub fn discover_by_dns(domain: &str) -> Result<Vec<String>, Error> {
    let mut members = Vec::new();
    let mut failures = Vec::new();
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let service = format!("_{service}._tcp.{domain}");
        match isopod_dns::services(&service) {
            Ok(found) => members.extend(
                found.iter().map(|(host, port)| format!("{host}={scheme}://{host}:{port}")),
            ),
            Err(failure) => failures.push(format!("{service}: {failure}")),
        }
    }
    members.sort();
    if members.is_empty() { Err(Error::Refused(failures.join("; "))) } else { Ok(members) }
}
