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
/// An archive without its layers is held in memory up to this size. A larger one has other platforms'
/// layers or an artifact, and is saved in one piece.
const SKELETON_BYTES_MAX: u64 = 16 << 20;

type Archive = Reader<Box<dyn Read + Send>>;

/// An OCI index or manifest.
#[derive(Deserialize)]
struct Document {
    manifests: Option<Vec<Blob>>,
    layers: Option<Vec<Blob>>,
}

#[derive(Clone, Deserialize)]
struct Blob {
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
    let source = |omitted_layers: usize| -> Opener {
        let (engine, names) = (engine.clone(), names.clone());
        Box::new(move || engine.save_image(&names, omitted_layers))
    };

    let mut skeleton = Vec::new();
    source(ALL_LAYERS)()?.take(SKELETON_BYTES_MAX).read_to_end(&mut skeleton)?;
    if skeleton.len() as u64 == SKELETON_BYTES_MAX {
        return Ok(vec![Section::Stream(source(0))]);
    }

    // These very bytes are saved, so the archive is whole even if a push changes the image's form meanwhile.
    let mut sections = Vec::new();
    for (position, layer) in missing_layers(&skeleton)? {
        sections.push(layer.section(source(position))?);
    }
    sections.push(Section::Stream(Box::new(|| Ok(Box::new(io::Cursor::new(skeleton))))));
    Ok(sections)
}

/// Returns the layers that an archive's manifests name and that it lacks, each with its lowest position in
/// any of them. The engine omits layers by their positions in only one platform.
fn missing_layers(archive: &[u8]) -> io::Result<Vec<(usize, Blob)>> {
    let mut archive = Reader::new(archive, &Limits::default());
    let mut files = BTreeMap::new();
    while let Some(entry) = archive.next_entry().map_err(io::Error::other)? {
        files.insert(entry.path, read_content(&mut archive)?);
    }

    let mut seen = BTreeSet::new();
    let mut missing = Vec::<(usize, Blob)>::new();
    let mut pending = vec!["index.json".to_owned()];
    while let Some(path) = pending.pop() {
        // An index may list platforms that were not pulled.
        let Some(content) = files.get(path.as_bytes()) else { continue };
        let Document { manifests, layers } = serde_json::from_slice(content)?;
        let manifests = manifests.into_iter().flatten().map(|manifest| manifest.path());
        pending.extend(manifests.filter(|path| seen.insert(path.clone())));

        for (position, layer) in layers.into_iter().flatten().enumerate() {
            match missing.iter_mut().find(|(_, known)| known.digest == layer.digest) {
                Some((lowest, _)) => *lowest = position.min(*lowest),
                None if files.contains_key(layer.path().as_bytes()) => {}
                None => missing.push((position, layer)),
            }
        }
    }
    Ok(missing)
}

fn read_content(archive: &mut Reader<&[u8]>) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    loop {
        match archive.data().map_err(io::Error::other)? {
            [] => return Ok(content),
            data => content.extend_from_slice(data),
        }
    }
}

impl Blob {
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
    use serde_json::{Value, json};

    use super::*;

    fn archive(files: &[(&str, &[u8])]) -> io::Result<Vec<u8>> {
        let mut writer = Writer::new(Vec::new());
        for (path, content) in files {
            writer.file(path, 7, content)?;
        }
        writer.finish()
    }

    fn blob(content: &[u8]) -> Blob {
        Blob { digest: Digest::sha256(content), size: content.len() as u64 }
    }

    /// Returns an index or a manifest that names these contents.
    fn document(field: &str, contents: &[&str]) -> String {
        let describe = |it: &&str| json!({"digest": blob(it.as_bytes()).digest, "size": it.len()});
        json!({field: Value::from_iter(contents.iter().map(describe))}).to_string()
    }

    /// Returns the bytes of a layer's section, where the engine has `stored` under its name.
    fn section_of(layer: &Blob, stored: &[u8]) -> io::Result<Vec<u8>> {
        let source = archive(&[("other", b"x"), (&layer.path(), stored)])?;
        let source: Opener = Box::new(|| Ok(Box::new(io::Cursor::new(source))));
        let Section::Shared { mut head, body, .. } = layer.section(source)? else {
            panic!("a layer is shared");
        };
        body()?.read_to_end(&mut head)?;
        Ok(head)
    }

    #[test]
    fn the_missing_layers_of_every_form_are_listed_once() -> io::Result<()> {
        let plain = document("layers", &["base", "application", "base"]);
        let compressed = document("layers", &["gzip", "x"]);
        // An artifact's content may look like a manifest.
        let content = document("layers", &["not a layer"]);
        let artifact = document("layers", &[&content]);
        let index = document("manifests", &[&plain, &compressed, &plain, &artifact, "not pulled"]);

        let blobs =
            [plain, compressed, content, artifact].map(|it| (blob(it.as_bytes()).path(), it));
        let mut files = Vec::from_iter(blobs.iter().map(|(path, it)| (&**path, it.as_bytes())));
        files.push(("index.json", index.as_bytes()));

        let missing = missing_layers(&archive(&files)?)?;
        let missing = Vec::from_iter(missing.iter().map(|(position, it)| (*position, it.size)));
        assert_eq!(missing, [(0, 4), (1, 1), (0, 4), (1, 11)]);
        Ok(())
    }

    #[test]
    fn a_layer_that_platforms_share_has_its_lowest_position() -> io::Result<()> {
        let [early, late] = [["shared", "a"], ["b", "shared"]].map(|it| document("layers", &it));
        for order in [[&*early, &*late], [&*late, &*early]] {
            let index = document("manifests", &order);
            let paths = order.map(|it| blob(it.as_bytes()).path());
            let mut files =
                Vec::from_iter(paths.iter().zip(order).map(|(path, it)| (&**path, it.as_bytes())));
            files.push(("index.json", index.as_bytes()));

            let missing = missing_layers(&archive(&files)?)?;
            let shared = missing.iter().filter(|(_, it)| it.digest == blob(b"shared").digest);
            assert_eq!(Vec::from_iter(shared.map(|(position, _)| *position)), [0]);
        }
        Ok(())
    }

    #[test]
    fn a_section_is_an_entry_of_an_archive() -> io::Result<()> {
        for content in [&b""[..], b"short", &[1; BLOCK], &[2; 300_001]] {
            let layer = blob(content);
            let mut expected = Writer::new(Vec::new());
            expected.file(&layer.path(), 0, content)?;
            assert_eq!(section_of(&layer, content)?, expected.into_inner());
        }
        Ok(())
    }

    #[test]
    fn a_damaged_layer_is_not_saved() {
        let error = section_of(&blob(b"sound"), b"sOund").expect_err("another digest");
        assert!(error.to_string().ends_with("is damaged"), "{error}");
    }
}
