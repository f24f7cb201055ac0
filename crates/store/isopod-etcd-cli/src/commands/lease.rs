//! Leases.

use std::io::Write;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_etcd_client::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};

use crate::context::Context;
use crate::failure::{BAD_CONNECTION, Failure};
use crate::flags::number_error;
use crate::output::{Format, header_fields, line, object, write};
use crate::quote::quote;

pub(crate) async fn grant(context: &Context) -> Result<(), Failure> {
    let [ttl] = context.exactly("lease grant command needs TTL argument")?;
    let bad = |_| Failure::arguments(format!("bad TTL ({})", number_error("ParseInt", ttl)));
    let request = LeaseGrantRequest { ttl: ttl.parse().map_err(bad)?, id: 0 };
    let client = context.client().await?;
    let granted = context.call(|| client.lease_grant(request)).await;
    let granted = granted.map_err(|failure| failure.within("failed to grant lease ({})"))?;
    let id = granted.id;
    let ttl = granted.ttl;
    context.output.document(
        || {
            let error = serde_json::Value::from(granted.error.as_str()).to_string();
            let own = [("ID", id.to_string()), ("TTL", ttl.to_string()), ("Error", error)];
            object(header_fields(&granted.header).chain(own))
        },
        &granted.header,
        |text| line!(text, "lease {id:016x} granted with TTL({ttl}s)"),
        |text| line!(text, "\"ID\" : {id}\n\"TTL\" : {ttl}"),
    )
}

/// The lease that an argument names.
fn lease(argument: &str) -> Result<i64, Failure> {
    i64::from_str_radix(argument, 16).map_err(|_| {
        let reason = number_error("ParseInt", argument);
        Failure::arguments(format!("bad lease ID arg ({reason}), expecting ID in Hex"))
    })
}

pub(crate) async fn revoke(context: &Context) -> Result<(), Failure> {
    let [id] = context.exactly("lease revoke command needs 1 argument")?;
    let request = LeaseRevokeRequest { id: lease(id)? };
    let client = context.client().await?;
    let revoked = context.call(|| client.lease_revoke(request)).await;
    let revoked = revoked.map_err(|failure| failure.within("failed to revoke lease ({})"))?;
    let line = format!("lease {:016x} revoked", request.id);
    context.output.confirm("LeaseRevokeResponse", &revoked, &revoked.header, &line)
}

pub(crate) async fn time_to_live(context: &Context) -> Result<(), Failure> {
    let [id] = context.exactly("lease timetolive command needs lease ID as argument")?;
    let request = LeaseTimeToLiveRequest { id: lease(id)?, keys: context.flags.is_on("keys") };
    let client = context.client().await?;
    let found = context.call(|| client.lease_time_to_live(request)).await;
    let found = found.map_err(|failure| failure.with_status(BAD_CONNECTION))?;
    let id = found.id;
    let ttl = found.ttl;
    let granted = found.granted_ttl;
    context.output.document(
        || {
            let keys: Vec<_> =
                found.keys.iter().map(|key| format!("\"{}\"", STANDARD.encode(key))).collect();
            let keys = match keys.is_empty() {
                true => "null".to_owned(),
                false => format!("[{}]", keys.join(",")),
            };
            let own = [
                ("id", id.to_string()),
                ("ttl", ttl.to_string()),
                ("granted-ttl", granted.to_string()),
                ("keys", keys),
            ];
            object(header_fields(&found.header).chain(own))
        },
        &found.header,
        |text| {
            if granted == 0 && ttl == -1 {
                return line!(text, "lease {id:016x} already expired");
            }
            write!(text, "lease {id:016x} granted with TTL({granted}s), remaining({ttl}s)")
                .expect("writing to memory cannot fail");
            if request.keys {
                text.extend_from_slice(b", attached keys([");
                text.extend_from_slice(&found.keys.join(&b' '));
                text.extend_from_slice(b"])");
            }
            text.push(b'\n');
        },
        |text| {
            line!(text, "\"ID\" : {id}\n\"TTL\" : {ttl}\n\"GrantedTTL\" : {granted}");
            found.keys.iter().for_each(|key| line!(text, "\"Key\" : {}", quote(key)));
        },
    )
}

pub(crate) async fn list(context: &Context) -> Result<(), Failure> {
    let client = context.client().await?;
    let found = context.call(|| client.lease_leases(LeaseLeasesRequest {})).await;
    let found = found.map_err(|failure| failure.with_status(BAD_CONNECTION))?;
    context.output.document(
        || {
            let leases: Vec<_> =
                found.leases.iter().map(|lease| format!("{{\"id\":{}}}", lease.id)).collect();
            let own = [("leases", format!("[{}]", leases.join(",")))];
            object(header_fields(&found.header).chain(own))
        },
        &found.header,
        |text| {
            line!(text, "found {} leases", found.leases.len());
            found.leases.iter().for_each(|lease| line!(text, "{:016x}", lease.id));
        },
        |text| found.leases.iter().for_each(|lease| line!(text, "\"ID\" : {}", lease.id)),
    )
}

pub(crate) async fn keep_alive(context: &Context) -> Result<(), Failure> {
    let [id] = context.exactly("lease keep-alive command needs lease ID as argument")?;
    let id = lease(id)?;
    let client = context.client().await?;
    let connection = |failure: Failure| failure.with_status(BAD_CONNECTION);
    loop {
        let renewed = context.call(|| renew(&client, id)).await.map_err(connection)?;
        if renewed.ttl <= 0 {
            break;
        }
        show_renewal(context, &renewed)?;
        if context.flags.is_on("once") {
            return Ok(());
        }
        // As often as etcd's own client.
        tokio::time::sleep(Duration::from_millis(renewed.ttl.unsigned_abs() * 1000 / 3)).await;
    }
    if context.flags.is_on("once") {
        return Err(Failure::new(BAD_CONNECTION, "etcdserver: requested lease not found"));
    }
    match context.output.format {
        Format::Simple => write(format!("lease {id:016x} expired or revoked.\n").as_bytes()),
        _ => Ok(()),
    }
}

/// Keeps a lease alive once. A time to live of 0 says that there is no such lease.
pub(super) async fn renew(
    client: &isopod_etcd_client::Client,
    id: i64,
) -> Result<LeaseKeepAliveResponse, isopod_etcd_client::Error> {
    let request = tokio_stream::once(LeaseKeepAliveRequest { id });
    let answer = client.lease_keep_alive(request).await?.message().await?;
    Ok(answer.unwrap_or_default())
}

fn show_renewal(context: &Context, renewed: &LeaseKeepAliveResponse) -> Result<(), Failure> {
    let id = renewed.id;
    let ttl = renewed.ttl;
    context.output.document(
        || {
            let own = [("ID", id.to_string()), ("TTL", ttl.to_string())];
            object(header_fields(&renewed.header).chain(own))
        },
        &renewed.header,
        |text| line!(text, "lease {id:016x} keepalived with TTL({ttl})"),
        |text| line!(text, "\"ID\" : {id}\n\"TTL\" : {ttl}"),
    )
}
