//! The facts that a conversion has used beside the project. They are kept with its source, so that
//! a change of variables can convert it again without the client's files and images.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use isopod_client::api::apps::Source;
use isopod_compose::{Kind, MAX_SCALE, Node, Project};
use isopod_kube_compose::{Files, Recording, Target};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Inputs {
    /// `--scale`
    scale: Vec<String>,
    local_node: Option<String>,
    storage_class: Option<String>,
    volume_size: String,
    images: BTreeMap<String, String>,
    image_configs: BTreeMap<String, Value>,
    files: Recording,
}

impl Inputs {
    /// Adds the inputs of the conversions for a target to their project's source.
    pub(crate) fn record(source: &mut Source, target: &Target, scale: &[String]) -> Result<()> {
        let inputs = Self {
            scale: scale.to_vec(),
            local_node: target.local_node.clone(),
            storage_class: target.storage_class.clone(),
            volume_size: target.volume_size.clone(),
            images: target.images.clone(),
            image_configs: target.image_configs.clone(),
            files: target.files.recording(),
        };
        source.runtime_inputs = serde_json::to_value(inputs)?;
        Ok(())
    }

    fn of(source: &Source) -> Result<Self> {
        Self::deserialize(&source.runtime_inputs)
            .context("the stored source of the release is damaged")
    }

    /// Returns the name and the configuration of the image that a service has got.
    pub(super) fn image_of(source: &Source, service: &str) -> Result<Option<(String, Value)>> {
        let mut inputs = Self::of(source)?;
        Ok(inputs.images.remove(service).zip(inputs.image_configs.remove(service)))
    }

    /// Makes a project and a target as they were. `contents` are the values of the kept stores.
    pub(super) fn restore(
        source: &Source,
        contents: &[Vec<u8>],
        project: &mut Project,
        target: &mut Target,
    ) -> Result<()> {
        let Self { scale, local_node, storage_class, volume_size, images, image_configs, files } =
            Self::of(source)?;

        narrow(project, &source.services, &scale)?;
        target.local_node = local_node;
        target.storage_class = storage_class;
        target.volume_size = volume_size;
        target.images = images;
        target.image_configs = image_configs;
        target.files = Files::replay(files, contents.iter().cloned());
        Ok(())
    }
}

/// Keeps only the `named` services, if any are, and applies the entries of `--scale`.
pub(crate) fn narrow(project: &mut Project, named: &[String], scale: &[String]) -> Result<()> {
    if !named.is_empty() {
        project.select(named);
    }

    for entry in scale {
        let Some((name, count)) = parse_scale(entry) else {
            bail!("invalid --scale {entry:?}: expected SERVICE=COUNT, with at most {MAX_SCALE}");
        };
        let service = project.services.get_mut(name).context(format!("no such service: {name}"))?;
        let count = Node { kind: Kind::Int(count.into()), ..service.node.clone() };
        service.node.set("scale", count);
    }
    Ok(())
}

/// Parses `SERVICE=COUNT`, with a count of at most [`MAX_SCALE`].
pub(crate) fn parse_scale(entry: &str) -> Option<(&str, u32)> {
    let (service, count) = entry.split_once('=')?;
    let count = count.parse().ok()?;
    (count <= MAX_SCALE).then_some((service, count))
}
