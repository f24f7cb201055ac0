//! The members of the cluster.

use std::io::Write;

use isopod_etcd_client::proto::etcdserverpb::{
    Member, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, ResponseHeader,
};

use crate::commands::kv::is_linearizable;
use crate::context::Context;
use crate::failure::Failure;
use crate::flags::number_error;
use crate::output::{Document, Format, Table, header_lines, line, write};
use crate::quote::quote;

const COLUMNS: &[&str] =
    &["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner", "Is Witness"];

pub(crate) async fn list(context: &Context) -> Result<(), Failure> {
    let client = context.client().await?;
    let linearizable = is_linearizable(&context.flags)?;
    let request = MemberListRequest { linearizable };
    let found = context.call(|| client.member_list(request)).await?;
    if context.output.format == Format::Protobuf {
        return context.output.message("MemberListResponse", &found, &None, |_| {}, |_| {});
    }
    // etcdctl has no such column: only those who have a witness see it.
    let has_witness = found.members.iter().any(|member| member.is_witness);
    let columns = COLUMNS.len() - usize::from(!has_witness);
    let row = |member| row(member).into_iter().take(columns).collect();
    let rows = found.members.iter().map(row).collect();
    let table = Table { head: &COLUMNS[..columns], rows };
    context.output.rows(
        &table,
        || {
            let document = Document::new("MemberListResponse", &found);
            document.hex_ids(context.output.hex).to_string()
        },
        |text| {
            header_lines(text, &found.header);
            for member in &found.members {
                line!(text, "\"ID\" : {}", member.id);
                line!(text, "\"Name\" : {}", quote(member.name.as_bytes()));
                for url in &member.peer_ur_ls {
                    line!(text, "\"PeerURL\" : {}", quote(url.as_bytes()));
                }
                for url in &member.client_ur_ls {
                    line!(text, "\"ClientURL\" : {}", quote(url.as_bytes()));
                }
                line!(text, "\"IsLearner\" : {}", member.is_learner);
                if member.is_witness {
                    line!(text, "\"IsWitness\" : true");
                }
                line!(text, "");
            }
        },
    )
}

fn row(member: &Member) -> Vec<String> {
    let status = if member.name.is_empty() { "unstarted" } else { "started" };
    vec![
        format!("{:x}", member.id),
        status.to_owned(),
        member.name.clone(),
        member.peer_ur_ls.join(","),
        member.client_ur_ls.join(","),
        member.is_learner.to_string(),
        member.is_witness.to_string(),
    ]
}

fn peer_urls(context: &Context) -> Result<Vec<String>, Failure> {
    match context.flags.text("peer-urls") {
        "" => Err(Failure::arguments("member peer urls not provided")),
        urls => Ok(urls.split(',').map(str::to_owned).collect()),
    }
}

fn member_id(context: &Context) -> Result<u64, Failure> {
    let [id] = context.exactly("member ID is not provided")?;
    u64::from_str_radix(id, 16).map_err(|_| {
        let reason = number_error("ParseUint", id);
        Failure::arguments(format!("bad member ID arg ({reason}), expecting ID in Hex"))
    })
}

fn cluster(header: &Option<ResponseHeader>) -> u64 {
    header.as_ref().map_or(0, |header| header.cluster_id)
}

pub(crate) async fn add(context: &Context) -> Result<(), Failure> {
    let name = match context.arguments.as_slice() {
        [] => return Err(Failure::arguments("member name not provided")),
        [name] => name,
        words => {
            let urls = words.iter().filter(|word| word.to_lowercase().starts_with("http"));
            let hints = urls.map(|url| format!(", did you mean --peer-urls={url}"));
            return Err(Failure::arguments(format!(
                "too many arguments{}",
                hints.collect::<String>()
            )));
        }
    };
    let peer_ur_ls = peer_urls(context)?;
    let request = MemberAddRequest { peer_ur_ls, is_learner: context.flags.is_on("learner") };
    let client = context.client().await?;
    let added = context.call(|| client.member_add(request.clone())).await?;
    let id = added.member.as_ref().map_or(0, |member| member.id);
    context.output.message(
        "MemberAddResponse",
        &added,
        &added.header,
        |text| line!(text, "Member {id:16x} added to cluster {:16x}", cluster(&added.header)),
        |text| line!(text, "\"ID\" : {id}"),
    )?;
    if context.output.format != Format::Simple {
        return Ok(());
    }
    let members = added.members.iter().flat_map(|member| {
        let name = if member.id == id { name } else { &member.name };
        member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
    });
    let members = members.collect::<Vec<_>>().join(",");
    let variables = [
        ("ETCD_NAME", name.as_str()),
        ("ETCD_INITIAL_CLUSTER", &members),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", context.flags.text("peer-urls")),
        ("ETCD_INITIAL_CLUSTER_STATE", "existing"),
    ];
    let lines = variables.map(|(name, value)| format!("\n{name}={}", quote(value.as_bytes())));
    write(format!("{}\n", lines.concat()).as_bytes())
}

pub(crate) async fn remove(context: &Context) -> Result<(), Failure> {
    let request = MemberRemoveRequest { id: member_id(context)? };
    let client = context.client().await?;
    let done = context.call(|| client.member_remove(request)).await?;
    let id = request.id;
    let cluster = cluster(&done.header);
    let line = format!("Member {id:16x} removed from cluster {cluster:16x}");
    context.output.confirm("MemberRemoveResponse", &done, &done.header, &line)
}

pub(crate) async fn update(context: &Context) -> Result<(), Failure> {
    let id = member_id(context)?;
    let request = MemberUpdateRequest { id, peer_ur_ls: peer_urls(context)? };
    let client = context.client().await?;
    let done = context.call(|| client.member_update(request.clone())).await?;
    let line = format!("Member {id:16x} updated in cluster {:16x}", cluster(&done.header));
    context.output.confirm("MemberUpdateResponse", &done, &done.header, &line)
}

pub(crate) async fn promote(context: &Context) -> Result<(), Failure> {
    let request = MemberPromoteRequest { id: member_id(context)? };
    let client = context.client().await?;
    let done = context.call(|| client.member_promote(request)).await?;
    let id = request.id;
    let cluster = cluster(&done.header);
    let line = format!("Member {id:16x} promoted in cluster {cluster:16x}");
    context.output.confirm("MemberPromoteResponse", &done, &done.header, &line)
}
