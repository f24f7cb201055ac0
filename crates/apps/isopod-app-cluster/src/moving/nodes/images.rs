//! Brings back the images that only a lost node had, from its backups.

use std::collections::BTreeSet;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use isopod_app_move::transfer::backup_command;
use isopod_command::Parsed;
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::is_up;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{self, Node};
use isopod_kube_types::lean::Pod;

use super::say;
use crate::compose::images::split_tag;
use crate::compose::placement::{fetch, lists};
use crate::engine::Engine;
use crate::image_name::has_digest;

/// Loads each image of `pods` that `target`, which is this machine, can get nowhere else. The
/// preflight check then reports any that is still missing.
pub(super) async fn restore_missing(
    client: &Client,
    pods: &[Pod],
    nodes: &[Node],
    target: &str,
    backup_ids: &BTreeSet<&str>,
) -> Result<()> {
    if backup_ids.is_empty() {
        return Ok(());
    }
    for (namespace, image) in unpinned_images(client, pods).await? {
        let is_listed = nodes.iter().any(|node| is_up(node) && lists(node, &image));
        let query = Query::in_namespace(&namespace);
        if is_listed || fetch(client, &query, &image, target).await.is_ok() {
            continue;
        }
        for id in backup_ids {
            match load(id, &image) {
                Ok(()) => {
                    say(&format!("Loaded the image {image} from backup {id:.8}"))?;
                    break;
                }
                Err(error) => say(&format!("Warning: backup {id:.8}: {error:#}"))?,
            }
        }
    }
    Ok(())
}

/// Returns the images that no registry is known to have, each with its pod's namespace.
async fn unpinned_images(client: &Client, pods: &[Pod]) -> Result<BTreeSet<(String, String)>> {
    let mut images = BTreeSet::new();
    for pod in pods {
        let Some(full) = objects::find::<core::Pod>(client, &pod.key()).await? else { continue };
        let containers = full.spec.init_containers.into_iter().chain(full.spec.containers);
        let unpinned = containers.map(|it| it.image).filter(|image| !has_digest(image));
        images.extend(unpinned.map(|image| (pod.namespace().to_owned(), image)));
    }
    Ok(images)
}

fn load(backup_id: &str, image: &str) -> Result<()> {
    let (repository, tag) = split_tag(image);
    let archive = tempfile::NamedTempFile::new_in("/var/tmp").context("cannot create a file")?;

    let mut extract = backup_command();
    extract.args(["extract", "--backup", backup_id, &format!("image/{repository}:{tag}"), "-"]);
    let status = extract.stdout(Stdio::from(archive.reopen()?)).status();
    ensure!(status.context("cannot run `isopod backup`")?.success(), "cannot extract {image}");

    let input = format!("--input={}", archive.path().display());
    let engine = Engine::from_flags(&Parsed::default())?;
    ensure!(engine.run(["load", "--quiet", &input])?, "cannot load {image}");
    Ok(())
}
