//! An operator's commands: snapshots, leadership and versions.

use std::io::Write;
use std::path::{Path, PathBuf};

use isopod_etcd_client::proto::etcdserverpb::downgrade_request::DowngradeAction;
use isopod_etcd_client::proto::etcdserverpb::{
    DefragmentRequest, DowngradeRequest, MoveLeaderRequest, SnapshotRequest, StatusRequest,
};
use tokio::time::timeout;

use super::endpoint::endpoints;
use crate::context::Context;
use crate::failure::{ERROR, Failure, INTERRUPTED};
use crate::flags::number_error;
use crate::help::{API_VERSION, VERSION, complain};
use crate::output::write;

pub(crate) async fn version(_: &Context) -> Result<(), Failure> {
    write(format!("etcdctl version: {VERSION}\nAPI version: {API_VERSION}\n").as_bytes())
}

pub(crate) async fn defrag(context: &Context) -> Result<(), Failure> {
    let mut failed = false;
    for endpoint in endpoints(context).await? {
        let done = match context.client_of(&endpoint).await {
            Ok(client) => context.call(|| client.defragment(DefragmentRequest {})).await,
            Err(failure) => Err(failure),
        };
        match done {
            Ok(_) => {
                let text = format!("Finished defragmenting etcd member[{endpoint}]\n");
                write(text.as_bytes())?;
            }
            Err(failure) => {
                failed = true;
                let reason = failure.message.unwrap_or_default();
                complain(&format!("Failed to defragment etcd member[{endpoint}] ({reason})\n"));
            }
        }
    }
    if failed { Err(Failure::silent(ERROR)) } else { Ok(()) }
}

pub(crate) async fn snapshot_save(context: &Context) -> Result<(), Failure> {
    let [path] = context.exactly("snapshot save expects one argument")?;
    if context.endpoints().len() != 1 {
        let text = format!(
            "snapshot must be requested to one selected node, not multiple {:?}",
            context.endpoints()
        );
        return Err(Failure::new(INTERRUPTED, text));
    }
    let client = context.client().await?;
    let saving = save(&client, Path::new(path));
    // Only who says so wants it to be cut short.
    let saved = match context.flags.is_given("command-timeout") {
        false => saving.await,
        true => timeout(context.flags.duration("command-timeout"), saving)
            .await
            .unwrap_or_else(|_| Err(Failure::new(ERROR, "context deadline exceeded"))),
    };
    saved.map_err(|failure| failure.with_status(INTERRUPTED))?;
    write(format!("Snapshot saved at {path}\n").as_bytes())
}

/// Writes to a file beside, which gets its name when it is whole and on the disk.
async fn save(client: &isopod_etcd_client::Client, path: &Path) -> Result<(), Failure> {
    let mut stream = client.snapshot(SnapshotRequest {}).await?;
    let mut partial = path.as_os_str().to_owned();
    partial.push(".part");
    let partial = PathBuf::from(partial);
    let written = async {
        let mut file = std::fs::File::create(&partial).map_err(|error| {
            Failure::new(ERROR, format!("could not open {} ({error})", partial.display()))
        })?;
        let mut size = 0;
        while let Some(piece) = stream.message().await? {
            file.write_all(&piece.blob)?;
            size += piece.blob.len();
        }
        // The checksum is what a whole snapshot has beyond its sectors.
        if size % 512 != 32 {
            let text = format!("sha256 checksum not found [bytes: {size}]");
            return Err(Failure::new(ERROR, text));
        }
        file.sync_all()?;
        Ok(std::fs::rename(&partial, path)?)
    };
    let outcome: Result<(), Failure> = written.await;
    if outcome.is_err() {
        // The first error is the one to report.
        std::fs::remove_file(&partial).ok();
    }
    outcome
}

pub(crate) async fn move_leader(context: &Context) -> Result<(), Failure> {
    let [target] = context.exactly("move-leader command needs 1 argument")?;
    let target_id = u64::from_str_radix(target, 16)
        .map_err(|_| Failure::arguments(number_error("ParseUint", target)))?;
    for endpoint in context.endpoints() {
        let client = context.client_of(&endpoint).await?;
        let status = context.call(|| client.status(StatusRequest {})).await?;
        let leader = status.leader;
        if status.header.as_ref().is_none_or(|header| header.member_id != leader) {
            continue;
        }
        let request = MoveLeaderRequest { target_id };
        let moved = context.call(|| client.move_leader(request)).await?;
        let line = format!("Leadership transferred from {leader:x} to {target_id:x}");
        return context.output.confirm("MoveLeaderResponse", &moved, &moved.header, &line);
    }
    let endpoints = context.endpoints().join(" ");
    Err(Failure::arguments(format!("no leader endpoint given at [{endpoints}]")))
}

pub(crate) async fn downgrade_validate(context: &Context) -> Result<(), Failure> {
    let [version] = context.exactly("TARGET_VERSION not provided")?;
    downgrade(context, DowngradeAction::Validate, "validate", version).await
}

pub(crate) async fn downgrade_enable(context: &Context) -> Result<(), Failure> {
    let [version] = context.exactly("TARGET_VERSION not provided")?;
    downgrade(context, DowngradeAction::Enable, "enable", version).await
}

pub(crate) async fn downgrade_cancel(context: &Context) -> Result<(), Failure> {
    downgrade(context, DowngradeAction::Cancel, "cancel", "").await
}

async fn downgrade(
    context: &Context,
    action: DowngradeAction,
    name: &str,
    version: &str,
) -> Result<(), Failure> {
    let request = DowngradeRequest { action: action.into(), version: version.to_owned() };
    let client = context.client().await?;
    let done = context.call(|| client.downgrade(request.clone())).await?;
    let line = format!("Downgrade {name} success, cluster version {}", done.version);
    context.output.confirm("DowngradeResponse", &done, &done.header, &line)
}
