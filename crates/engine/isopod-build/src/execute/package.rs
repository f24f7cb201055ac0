//! Writes the manifests, attestations and index of a build's result, as its [`Export`] asks.

use super::index::PlatformBuild;
use super::scans;
use super::state::State;
use crate::error::BuildError;
use crate::export::{Export, Level, Sbom, Scan, Subject};
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_images::{ImageError, Images, LayerEncoding, Transaction};
use isopod_oci::image::{Descriptor, Index, Manifest, Platform, media_type};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const IN_TOTO: &str = "application/vnd.in-toto+json";

/// Media types that OCI and Docker both have, in that order.
const EQUIVALENTS: [(&str, &str); 5] = [
    (media_type::INDEX, media_type::DOCKER_INDEX),
    (media_type::MANIFEST, media_type::DOCKER_MANIFEST),
    (media_type::CONFIG, media_type::DOCKER_CONFIG),
    (media_type::LAYER, media_type::DOCKER_LAYER),
    (media_type::LAYER_GZIP, media_type::DOCKER_LAYER_GZIP),
];

/// Collects the platforms of one image.
pub(super) struct Package<'a> {
    images: &'a Images,
    transaction: &'a Transaction,
    export: &'a Export,
    started: Timestamp,
    manifests: Vec<Descriptor>,
    attestations: Vec<Descriptor>,
    /// Layers that were encoded for an earlier platform, by their original digest.
    encoded: BTreeMap<Digest, Descriptor>,
}

impl<'a> Package<'a> {
    pub(super) fn new(
        images: &'a Images,
        transaction: &'a Transaction,
        export: &'a Export,
    ) -> Self {
        Self {
            images,
            transaction,
            export,
            started: Timestamp::now(),
            manifests: Vec::new(),
            attestations: Vec::new(),
            encoded: BTreeMap::new(),
        }
    }

    /// Adds the manifest of one platform, and its attestation.
    pub(super) fn add(
        &mut self,
        build: &PlatformBuild,
        state: &State,
        config: &[u8],
        mut scans: Vec<Scan>,
    ) -> Result<(), BuildError> {
        let platform = &build.request.platform;
        let layers = self.layers(state)?;
        // A squashed layer has no snapshot yet.
        if !scans.is_empty() && !build.request.squash {
            scans::add_layers(self.images, state, &layers, &mut scans)?;
        }
        let annotations = self.export.annotations(Level::Manifest, platform);
        let mut descriptor = self.put_manifest(config, layers, annotations)?;
        descriptor.platform = Some(platform.clone());
        descriptor.annotations = self.export.annotations(Level::ManifestDescriptor, platform);

        let subject = Subject { build, manifest: &descriptor.digest, started: self.started };
        let mut statements = Vec::new();
        for scan in scans {
            statements
                .push(self.put_statement(Sbom::PREDICATE_TYPE, &scan.into_statement(&subject))?);
        }
        if let Some(provenance) = &self.export.provenance {
            let statement = provenance.statement(&subject);
            statements.push(self.put_statement(provenance.predicate_type(), &statement)?);
        }
        if !statements.is_empty() {
            self.attestations.push(self.attest(statements, &subject)?);
        }
        self.manifests.push(descriptor);
        Ok(())
    }

    /// Returns the only manifest, unless `is_index` or the options call for an index. The platform
    /// that comes with it is the one that suits `host` best, or else the first.
    pub(super) fn finish(
        mut self,
        is_index: bool,
        host: &Platform,
    ) -> Result<(Descriptor, Platform), ImageError> {
        let first = self.manifests[0].platform.clone().expect("each manifest has a platform");
        if !is_index && !self.export.needs_index() {
            return Ok((self.manifests.remove(0), first));
        }

        let mut annotations = self.export.annotations(Level::Index, &first);
        if self.export.layer_encoding().is_none() {
            annotations.insert(Images::LOCAL_INDEX.to_owned(), "true".to_owned());
        }
        let index = Index {
            schema_version: 2,
            media_type: Some(self.media_type(media_type::INDEX).to_owned()),
            artifact_type: None,
            manifests: [self.manifests.as_slice(), &self.attestations].concat(),
            subject: None,
            annotations,
        };
        let mut target =
            self.put(media_type::INDEX, &serde_json::to_vec(&index).expect("plain data"))?;
        target.annotations = self.export.annotations(Level::IndexDescriptor, &first);

        let native = isopod_images::platform::select(&index, host);
        Ok((target, native.and_then(|manifest| manifest.platform.clone()).unwrap_or(first)))
    }

    /// Returns the layers in the compression and with the media types that were asked for.
    fn layers(&mut self, state: &State) -> Result<Vec<Descriptor>, ImageError> {
        let Some(encoding) = self.export.layer_encoding() else { return Ok(state.layers.clone()) };
        let mut due: Vec<_> = state.layers.iter().zip(&state.diff_ids).collect();
        due.retain(|(layer, _)| {
            self.needs_encoding(layer, encoding) && !self.encoded.contains_key(&layer.digest)
        });
        let encoded = self.transaction.encode_layers(&due, encoding)?;
        self.encoded.extend(due.iter().map(|(layer, _)| layer.digest.clone()).zip(encoded));

        let convert = |layer: &Descriptor| {
            let layer = self.encoded.get(&layer.digest).unwrap_or(layer);
            let media_type = self.media_type(&layer.media_type).to_owned();
            Descriptor { media_type, ..layer.clone() }
        };
        Ok(state.layers.iter().map(convert).collect())
    }

    fn needs_encoding(&self, layer: &Descriptor, encoding: LayerEncoding) -> bool {
        let kind = oci_type(&layer.media_type);
        let lacks_docker_type = self.export.uses_docker_types() && kind == media_type::LAYER_ZSTD;
        let is_due = kind == media_type::LAYER || self.export.forces_encoding || lacks_docker_type;
        is_due && kind != encoding.media_type()
    }

    fn put_statement(
        &self,
        predicate_type: &str,
        statement: &Value,
    ) -> Result<Descriptor, ImageError> {
        let mut layer = self.put(IN_TOTO, statement.to_string().as_bytes())?;
        layer.annotations.insert("in-toto.io/predicate-type".to_owned(), predicate_type.to_owned());
        Ok(layer)
    }

    /// Writes an attestation manifest, in Docker's layout for indexes.
    fn attest(
        &self,
        statements: Vec<Descriptor>,
        subject: &Subject<'_>,
    ) -> Result<Descriptor, ImageError> {
        let digests: Vec<&Digest> = statements.iter().map(|layer| &layer.digest).collect();
        let config = json!({
            "architecture": "unknown",
            "os": "unknown",
            "config": {},
            "rootfs": { "type": "layers", "diff_ids": digests },
        });
        let mut descriptor =
            self.put_manifest(config.to_string().as_bytes(), statements, BTreeMap::new())?;
        let unknown = || "unknown".to_owned();
        descriptor.platform =
            Some(Platform { os: unknown(), architecture: unknown(), ..Platform::default() });
        descriptor.annotations = BTreeMap::from([
            ("vnd.docker.reference.digest".to_owned(), subject.manifest.to_string()),
            ("vnd.docker.reference.type".to_owned(), "attestation-manifest".to_owned()),
        ]);
        Ok(descriptor)
    }

    fn put_manifest(
        &self,
        config: &[u8],
        layers: Vec<Descriptor>,
        annotations: BTreeMap<String, String>,
    ) -> Result<Descriptor, ImageError> {
        let manifest = Manifest {
            schema_version: 2,
            media_type: Some(self.media_type(media_type::MANIFEST).to_owned()),
            artifact_type: None,
            config: self.put(media_type::CONFIG, config)?,
            layers,
            subject: None,
            annotations,
        };
        self.put(media_type::MANIFEST, &serde_json::to_vec(&manifest).expect("plain data"))
    }

    fn put(&self, kind: &str, bytes: &[u8]) -> Result<Descriptor, ImageError> {
        let kind = self.media_type(kind);
        let descriptor = Descriptor::new(kind, Digest::sha256(bytes), bytes.len() as u64);
        self.transaction.put(&descriptor, bytes)?;
        Ok(descriptor)
    }

    /// Translates a media type into the family that the image uses.
    fn media_type<'k>(&self, kind: &'k str) -> &'k str {
        let kind = oci_type(kind);
        let docker = EQUIVALENTS.iter().find(|(oci, _)| *oci == kind).map(|(_, docker)| *docker);
        docker.filter(|_| self.export.uses_docker_types()).unwrap_or(kind)
    }
}

fn oci_type(kind: &str) -> &str {
    EQUIVALENTS.iter().find(|(_, docker)| *docker == kind).map_or(kind, |(oci, _)| oci)
}
