//! Releases as OCI artifacts. The signature is an annotation, so that copies keep it.

use std::sync::Arc;

use isopod_base::{Digest, chain};
use isopod_oci::image::{Descriptor, Manifest};
use isopod_registry::{
    BlobSource, Client, Config, DockerConfig, InsecureRegistry, Reference, Repository,
};
use tokio::runtime::Runtime;

use crate::release::{Blob, Directory, Release, Source};
use crate::{Result, refuse, sign, verify};

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const DESCRIPTION_TYPE: &str = "application/vnd.isopod.host.release.v1+json";
const FILE_TYPE: &str = "application/vnd.isopod.host.file.v1";
const SIGNATURE: &str = "dev.isopod.host.signature";
const MAX_DESCRIPTION_BYTES: usize = 64 << 10;

/// A release in a registry whose signature has been verified.
pub struct Remote {
    runtime: Runtime,
    repository: Repository,
    release: Release,
}

/// Opens an image's repository, with the login that `docker login` has stored for its registry.
fn connect(image: &str, insecure: bool) -> Result<(Runtime, Reference, Repository)> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(refuse)?;
    let reference = Reference::parse(image).map_err(refuse)?.with_default_tag();
    let logins = DockerConfig::load_default().map_err(|error| refuse(chain(&error)))?;
    let credentials = runtime.block_on(logins.credentials(reference.domain()));
    let credentials = credentials.map_err(|error| refuse(chain(&error)))?;

    let _context = runtime.enter();
    let mut config = Config::from_environment().map_err(refuse)?;
    config.insecure.extend(insecure.then(|| InsecureRegistry::Host(reference.domain().into())));
    let client = Client::new(config).map_err(Box::new)?;
    let repository = client.repository(&reference, credentials);
    Ok((runtime, reference, repository))
}

fn descriptor(blob: &Blob) -> Descriptor {
    Descriptor::new(FILE_TYPE, blob.digest.clone(), blob.size)
}

/// Pushes a release, signed if there is a key, and returns its manifest's digest.
pub fn publish(directory: &Directory, image: &str, private_key: Option<&str>) -> Result<Digest> {
    let description = &directory.description;
    let signature = private_key.map(|key| sign(key, description)).transpose()?;
    let config =
        Descriptor::new(DESCRIPTION_TYPE, Digest::sha256(description), description.len() as u64);
    let files = directory.release().files();
    let manifest = Manifest {
        schema_version: 2,
        media_type: Some(MANIFEST_TYPE.into()),
        artifact_type: None,
        config: config.clone(),
        layers: files.iter().map(|(_, blob)| descriptor(blob)).collect(),
        subject: None,
        annotations: signature.map(|signature| (SIGNATURE.into(), signature)).into_iter().collect(),
    };
    let manifest = serde_json::to_vec(&manifest).map_err(refuse)?;
    let (runtime, reference, repository) = connect(image, false)?;
    let blobs = files.into_iter().map(|(name, blob)| (name, descriptor(blob)));
    for (name, blob) in blobs.chain([("release.json", config)]) {
        let source: Arc<dyn BlobSource> = Arc::new(directory.path.join(name));
        runtime.block_on(repository.push_blob(&blob, source, &[], None)).map_err(Box::new)?;
    }
    let pushed = repository.push_manifest(&reference, MANIFEST_TYPE, manifest.into());
    Ok(runtime.block_on(pushed).map_err(Box::new)?)
}

impl Remote {
    /// Fetches a release's description, and refuses it unless one of the keys has signed it.
    /// `insecure` allows a registry without verified TLS.
    pub fn open(image: &str, public_keys: &[String], insecure: bool) -> Result<Self> {
        let (runtime, reference, repository) = connect(image, insecure)?;
        let document = runtime.block_on(repository.manifest(&reference)).map_err(Box::new)?;
        let manifest = Manifest::parse(&document.bytes).ok();
        let manifest = manifest.filter(|manifest| manifest.config.media_type == DESCRIPTION_TYPE);
        let manifest = manifest.ok_or_else(|| refuse(format!("{image} is not a host release")))?;
        let signature = manifest.annotations.get(SIGNATURE);
        let signature = signature.ok_or_else(|| refuse(format!("{image} is not signed")))?;
        let description = repository.fetch_blob(&manifest.config, MAX_DESCRIPTION_BYTES);
        let description = runtime.block_on(description).map_err(Box::new)?;
        if !verify(public_keys, &description, signature) {
            return Err(refuse(format!("{image} is not signed by a trusted key")));
        }
        Ok(Self { runtime, repository, release: Release::parse(&description)? })
    }
}

impl Source for Remote {
    fn release(&self) -> &Release {
        &self.release
    }

    fn read(&self, blob: &Blob, sink: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.runtime.block_on(async {
            let mut reader =
                self.repository.open_blob(&descriptor(blob), 0).await.map_err(Box::new)?;
            while let Some(chunk) = reader.chunk().await.map_err(Box::new)? {
                sink(&chunk)?;
            }
            Ok(())
        })
    }
}
