//! An image's archive as sections: one for each layer, and the rest. Images with one base share its
//! sections, so a backup reads that base once. Together the sections are what `docker load` reads.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use isopod_base::{Digest, Hasher};
use isopod_restic::{Opener, Section};
use isopod_tar::{BLOCK, Entry, Kind, Limits, Reader, Writer};
use serde::Deserialize;

use crate::engine::Engine;
use crate::manifest::Image;

/// More layers than an image can have.
const ALL_LAYERS: usize = 1000;
/// The engine's limit for a manifest.
const DOCUMENT_BYTES_MAX: u64 = 4 << 20;

type Archive = Reader<Box<dyn Read + Send>>;

/// An image in the archive's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    /// The paths of its layers, from the lowest.
    layers: Option<Vec<String>>,
}

/// An OCI manifest.
#[derive(Deserialize)]
struct Manifest {
    layers: Vec<Layer>,
}

#[derive(Clone, Deserialize)]
struct Layer {
    digest: Digest,
    size: u64,
}

/// The bytes of the layer at which an archive stands. The stream fails unless they have its digest.
struct LayerReader {
    archive: Archive,
    digest: Digest,
    hasher: Option<Hasher>,
}

/// Returns the sections of an image's archive.
pub(super) fn sections(engine: &Engine, image: &Image) -> io::Result<Vec<Section>> {
    let names = if image.names.is_empty() { vec![image.id.clone()] } else { image.names.clone() };
    let layers = list_layers(engine.save_image(&names, ALL_LAYERS)?)?;

    let mut sections = Vec::new();
    let mut listed = BTreeSet::new();
    for (position, layer) in layers.iter().enumerate() {
        if listed.insert(&layer.digest) {
            let (engine, names) = (engine.clone(), names.clone());
            sections.push(layer.section(Box::new(move || engine.save_image(&names, position)))?);
        }
    }

    let engine = engine.clone();
    sections.push(Section::Stream(Box::new(move || engine.save_image(&names, layers.len()))));
    Ok(sections)
}

/// Returns the layers of the image in an archive, from the lowest. An artifact has none.
fn list_layers(archive: Box<dyn Read + Send>) -> io::Result<Vec<Layer>> {
    let mut archive = Reader::new(archive, &Limits::default());
    let mut described = BTreeMap::new();
    let mut images: Vec<DockerImage> = Vec::new();
    while let Some(entry) = archive.next_entry().map_err(io::Error::other)? {
        if entry.size > DOCUMENT_BYTES_MAX {
            continue;
        }
        let content = read_content(&mut archive)?;
        if entry.path == b"manifest.json" {
            images = serde_json::from_slice(&content)?;
        } else if let Ok(Manifest { layers }) = serde_json::from_slice(&content) {
            described.extend(layers.into_iter().map(|layer| (layer.path(), layer)));
        }
    }

    // In any other case the whole archive is one section.
    let [DockerImage { layers: Some(paths) }] = images.as_slice() else { return Ok(Vec::new()) };
    let layers: Option<Vec<Layer>> = paths.iter().map(|it| described.get(it).cloned()).collect();
    Ok(layers.unwrap_or_default())
}

fn read_content(archive: &mut Archive) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    loop {
        match archive.data().map_err(io::Error::other)? {
            [] => return Ok(content),
            data => content.extend_from_slice(data),
        }
    }
}

impl Layer {
    fn path(&self) -> String {
        format!("blobs/{}/{}", self.digest.algorithm().name(), self.digest.hex())
    }

    /// Returns the layer as an entry of a tar archive. `source` starts an archive that has it.
    fn section(&self, source: Opener) -> io::Result<Section> {
        // The engine's own header has the image's time, and so differs between images.
        let entry = Entry::plain(self.path().as_bytes(), Kind::File, 0o644);
        let mut head = Writer::new(Vec::new());
        head.header(&Entry { size: self.size, ..entry })?;

        let body_bytes = self.size.next_multiple_of(BLOCK as u64);
        let padding = io::repeat(0).take(body_bytes - self.size);
        let layer = self.clone();
        let body: Opener = Box::new(move || Ok(Box::new(layer.find_in(source()?)?.chain(padding))));
        Ok(Section::Shared { head: head.into_inner(), body_bytes, body })
    }

    fn find_in(self, archive: Box<dyn Read + Send>) -> io::Result<LayerReader> {
        let mut archive = Reader::new(archive, &Limits::default());
        let path = self.path();
        while let Some(entry) = archive.next_entry().map_err(io::Error::other)? {
            if entry.path == path.as_bytes() {
                let hasher = Some(Hasher::new(self.digest.algorithm()));
                return Ok(LayerReader { archive, digest: self.digest, hasher });
            }
        }
        Err(io::Error::other(format!("the image no longer has the layer {}", self.digest)))
    }
}

impl Read for LayerReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(hasher) = self.hasher.as_mut().filter(|_| !buffer.is_empty()) else {
            return Ok(0);
        };
        let data = self.archive.data_up_to(buffer.len() as u64).map_err(io::Error::other)?;
        hasher.update(data);
        buffer[..data.len()].copy_from_slice(data);

        let ended = self.hasher.take_if(|_| data.is_empty());
        if ended.is_some_and(|hasher| hasher.finish() != self.digest) {
            return Err(io::Error::other(format!("the layer {} is damaged", self.digest)));
        }
        Ok(data.len())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn archive(files: &[(&str, &[u8])]) -> io::Result<Box<dyn Read + Send>> {
        let mut writer = Writer::new(Vec::new());
        for (path, content) in files {
            writer.file(path, 7, content)?;
        }
        Ok(Box::new(io::Cursor::new(writer.finish()?)))
    }

    fn layer(content: &[u8]) -> Layer {
        Layer { digest: Digest::sha256(content), size: content.len() as u64 }
    }

    /// Returns the bytes of a layer's section, where the engine has `stored` under its name.
    fn section_of(layer: &Layer, stored: &[u8]) -> io::Result<Vec<u8>> {
        let source = archive(&[("other", b"x"), (&layer.path(), stored)])?;
        let Section::Shared { mut head, body, .. } = layer.section(Box::new(|| Ok(source)))? else {
            panic!("a layer is shared");
        };
        body()?.read_to_end(&mut head)?;
        Ok(head)
    }

    #[test]
    fn layers_are_listed_in_the_order_of_dockers_manifest() -> io::Result<()> {
        let layers = [layer(b"base"), layer(b"application")];
        let described = layers.iter().rev().map(|it| json!({"digest": it.digest, "size": it.size}));
        let oci = json!({"layers": Vec::from_iter(described)}).to_string();
        let docker = json!([{"Layers": layers.each_ref().map(Layer::path)}]).to_string();
        let docker = ("manifest.json", docker.as_bytes());

        let listed = list_layers(archive(&[("a", b"\x1f\x8b"), ("b", oci.as_bytes()), docker])?)?;
        assert_eq!(Vec::from_iter(listed.iter().map(|it| it.size)), [4, 11]);
        assert!(list_layers(archive(&[docker])?)?.is_empty());
        assert!(list_layers(archive(&[("b", oci.as_bytes())])?)?.is_empty());
        Ok(())
    }

    #[test]
    fn a_section_is_an_entry_of_an_archive() -> io::Result<()> {
        for content in [&b""[..], b"short", &[1; BLOCK], &[2; 300_001]] {
            let layer = layer(content);
            let mut expected = Writer::new(Vec::new());
            expected.file(&layer.path(), 0, content)?;
            assert_eq!(section_of(&layer, content)?, expected.into_inner());
        }
        Ok(())
    }

    #[test]
    fn a_damaged_layer_is_not_saved() {
        let error = section_of(&layer(b"sound"), b"sOund").expect_err("another digest");
        assert!(error.to_string().ends_with("is damaged"), "{error}");
    }
}
