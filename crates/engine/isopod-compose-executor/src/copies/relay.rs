//! Takes the copies of a project's files from one engine to another.

use std::path::PathBuf;

use isopod_client::{Client, Payload, next_piece};
use isopod_compose::{Node, Project, Service};

use super::volume::{COMPLETE, DISCARD, MOUNT_POINT, create_uploader};
use super::{CONTENT, name_in};
use crate::data;
use crate::error::Result;
use crate::execute::Executor;
use crate::observe::text;

/// Returns the project's own files that its services mount by their paths, and not as copies.
#[must_use]
pub fn uncopied_files(project: &Project) -> Vec<PathBuf> {
    let (written, read_only): (Vec<_>, Vec<_>) =
        data::binds(project).into_iter().partition(|bind| bind.is_writable);
    // A path that overlaps a writable mount is the application's data, and not a project file.
    let is_data = |path: &PathBuf| {
        written.iter().any(|bind| path.starts_with(&bind.source) || bind.source.starts_with(path))
    };
    let binds = read_only
        .into_iter()
        .map(|bind| bind.source)
        .filter(|path| path.starts_with(&project.directory) && !is_data(path));

    let resources = project.secrets.values().chain(project.configs.values());
    let files = resources.filter(|node| is_uncopied_file(node)).map(|node| text(node, "file"));
    binds.chain(files.map(PathBuf::from)).collect()
}

/// Reports whether a secret or config is mounted from a path. `/dev/null` stands for no file.
fn is_uncopied_file(resource: &Node) -> bool {
    let file = text(resource, "file");
    name_in(resource).is_none() && !file.is_empty() && file != "/dev/null"
}

/// Transfers the copy in `volume` between two engines. Both must have `image`, the image of `service`.
pub async fn relay_copy(
    from: &Executor<'_>,
    to: &Executor<'_>,
    service: &Service,
    image: &str,
    volume: &str,
) -> Result<()> {
    let sender = create_uploader(from, service, image, volume).await?;
    let receive = async {
        let receiver = create_uploader(to, service, image, volume).await?;
        let relayed = relay((from.client, &sender), (to.client, &receiver)).await;
        relayed.and(discard(to.client, &receiver).await)
    };
    let received = receive.await;
    // Both containers are removed in any case. A failed transfer is the more telling error.
    received.and(discard(from.client, &sender).await)
}

async fn discard(client: &Client, container: &str) -> Result<()> {
    client.containers().remove(container, DISCARD).await?;
    Ok(())
}

async fn relay((from, sender): (&Client, &str), (to, receiver): (&Client, &str)) -> Result<()> {
    // The marker goes last, so an interrupted transfer does not look complete.
    for entry in [CONTENT, COMPLETE] {
        let mut archive =
            from.containers().download(sender, &format!("{MOUNT_POINT}/{entry}")).await?;
        let (queue, pieces) = tokio::sync::mpsc::channel(4);
        let forward = async move {
            while let Some(piece) = next_piece(&mut archive).await? {
                // The receiver's answer says why it has stopped reading.
                if queue.send(Ok(piece)).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        tokio::try_join!(
            forward,
            to.containers().upload(receiver, MOUNT_POINT, Payload::Stream(pieces))
        )?;
    }
    Ok(())
}
