//! A stage's state: layers and a configuration.

use crate::plan::{PlanStage, Step};
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_images::{Image, chain_ids};
use isopod_oci::image::{Descriptor, History, ImageConfig, Platform};
use serde_json::{Map, Value};

/// A stage as far as it is done.
#[derive(Debug, Clone)]
pub(super) struct State {
    pub(super) config: ImageConfig,
    pub(super) layers: Vec<Descriptor>,
    pub(super) diff_ids: Vec<Digest>,
    /// Keys of the steps that were done, with the number of layers after each.
    pub(super) keys: Vec<(String, usize)>,
    /// The portable digests of the steps that may change files.
    pub(super) inputs: Vec<Digest>,
    /// The unknown fields of the base's configuration.
    unknown: Map<String, Value>,
    /// The base image, until a step changes it.
    pub(super) untouched: Option<Image>,
}

impl State {
    /// Returns the state of `FROM scratch`.
    pub(super) fn scratch(stage: &PlanStage) -> Self {
        let mut config = stage.base_config.clone();
        "layers".clone_into(&mut config.rootfs.kind);
        Self {
            config,
            layers: Vec::new(),
            diff_ids: Vec::new(),
            keys: Vec::new(),
            inputs: Vec::new(),
            unknown: Map::new(),
            untouched: None,
        }
    }

    /// Returns the state of a stage that begins with `image`.
    pub(super) fn of_image(image: &Image) -> Self {
        let bytes = isopod_oci::image::CONFIG_KEYS.respell(&image.config_bytes);
        let mut unknown = match serde_json::from_slice(&bytes) {
            Ok(Value::Object(object)) => object,
            // The store has parsed these bytes into `image.config`, which has every known field.
            _ => Map::new(),
        };
        // These fields describe how the base was made, and would be false for the new image.
        for stale in ["container", "container_config", "id", "parent", "comment", INLINE] {
            unknown.remove(stale);
        }
        let mut config = image.config.clone();
        config.comment = None;
        Self {
            config,
            layers: image.layers.clone(),
            diff_ids: image.diff_ids.clone(),
            keys: Vec::new(),
            inputs: Vec::new(),
            unknown,
            untouched: Some(image.clone()),
        }
    }

    /// Returns the chain ID of all layers, which names their snapshot.
    pub(super) fn chain(&self) -> Option<Digest> {
        chain_ids(&self.diff_ids).pop()
    }

    /// Sets the result's platform, even if its base has another, as after
    /// `FROM --platform=$BUILDPLATFORM`.
    pub(super) fn set_platform(&mut self, platform: &Platform) {
        let own = isopod_images::platform::normalize(self.config.platform.clone());
        let is_same = (&own.os, &own.architecture) == (&platform.os, &platform.architecture)
            && (platform.variant.is_none() || own.variant == platform.variant);
        if !is_same {
            self.config.platform = platform.clone();
            self.unknown.remove("variant");
            self.untouched = None;
        }
    }

    /// Notes that a step is done.
    pub(super) fn advance(
        &mut self,
        step: &Step,
        created: Timestamp,
        layer: Option<(Descriptor, Digest)>,
    ) {
        self.untouched = None;
        let created = Some(created.rfc3339_nanos());
        self.config.created.clone_from(&created);
        self.config.author.clone_from(&step.author);
        self.config.config = step.config.clone();
        self.config.history.push(History {
            created,
            created_by: Some(step.created_by.clone()),
            author: step.author.clone(),
            comment: None,
            empty_layer: layer.is_none(),
        });
        if let Some((blob, diff_id)) = layer {
            self.layers.push(blob);
            self.diff_ids.push(diff_id.clone());
            self.config.rootfs.diff_ids.push(diff_id);
        }
    }

    /// Encodes the image configuration, with the `inline` cache if there is one.
    pub(super) fn encode(&self, inline: Option<Value>) -> Vec<u8> {
        let mut merged = self.unknown.clone();
        if let Value::Object(known) = serde_json::to_value(&self.config).expect("plain data") {
            merged.extend(known);
        }
        if let Some(inline) = inline {
            merged.insert(INLINE.to_owned(), inline);
        }
        serde_json::to_vec(&Value::Object(merged)).expect("plain data")
    }

    /// Returns the image ID: the digest of the configuration.
    pub(super) fn id(&self) -> Digest {
        match &self.untouched {
            Some(image) => image.id.clone(),
            None => Digest::sha256(&self.encode(None)),
        }
    }
}

/// The field of an image configuration that holds the inline cache.
pub(super) const INLINE: &str = "isopod.buildcache.v1";
