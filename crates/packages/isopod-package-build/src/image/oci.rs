//! Writes images as an OCI layout in a tar archive that `docker load` reads too.

use std::collections::BTreeMap;
use std::io::{self, Write};

use isopod_apk_format::Hasher;
use isopod_archive::{Entry, Kind};
use isopod_base::hex;
use isopod_base::times::Timestamp;
use isopod_tar::Writer;
use serde_json::{Value, json};

use super::config::ImageConfig;
use crate::tree::Tree;

const MEDIA_TYPE: &str = "application/vnd.oci.image";
pub(crate) const DEFAULT_PATH: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The blobs and manifests of one image in several architectures.
#[derive(Debug, Default)]
pub(super) struct Layout {
    blobs: BTreeMap<String, Vec<u8>>,
    manifests: Vec<Value>,
    /// The entries of Docker's `manifest.json`.
    docker: Vec<Value>,
}

/// The result of adding one architecture.
pub(super) struct Summary {
    pub(super) digest: String,
    pub(super) compressed_bytes: usize,
    pub(super) unpacked_bytes: u64,
}

impl Layout {
    pub(super) fn add(
        &mut self,
        config: &ImageConfig,
        arch: &str,
        tree: &Tree,
        time: u64,
    ) -> io::Result<Summary> {
        let mut writer = Writer::new(Vec::new());
        for (entry, data) in tree.entries(time) {
            let slash: &[u8] = if entry.kind == Kind::Directory { b"/" } else { b"" };
            let entry = Entry {
                path: [&entry.path[..], slash].concat(),
                uname: Vec::new(),
                gname: Vec::new(),
                ..entry
            };
            writer.copy(&entry, &mut &*data)?;
        }
        let archive = writer.finish()?;
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        encoder.write_all(&archive)?;
        let compressed = encoder.finish()?;
        let compressed_bytes = compressed.len();
        let layer = self.blob("layer.v1.tar+gzip", compressed);
        let created = Timestamp::from_nanos(i128::from(time) * 1_000_000_000).rfc3339();
        let mut annotations = config.annotations.clone();
        annotations.insert("org.opencontainers.image.created".to_owned(), created.clone());
        annotations.extend(
            (!config.vcs_url.is_empty())
                .then(|| ("org.opencontainers.image.source".to_owned(), config.vcs_url.clone())),
        );
        let mut document = platform(arch);
        document["created"] = created.as_str().into();
        document["config"] = runtime_config(config, tree).map_err(io::Error::other)?;
        document["config"]["Labels"] = json!(annotations);
        document["rootfs"] = json!({"type": "layers", "diff_ids": [digest(&archive)]});
        document["history"] = json!([{"created": created, "created_by": "isopod image build"}]);
        let configuration = self.blob("config.v1+json", document.to_string().into());
        self.docker
            .push(json!({"Config": blob_path(&configuration), "Layers": [blob_path(&layer)]}));
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": format!("{MEDIA_TYPE}.manifest.v1+json"),
            "config": configuration,
            "layers": [layer],
            "annotations": annotations,
        });
        let mut descriptor = self.blob("manifest.v1+json", manifest.to_string().into());
        descriptor["platform"] = platform(arch);
        let digest = descriptor["digest"].as_str().unwrap_or_default().to_owned();
        self.manifests.push(descriptor);
        Ok(Summary {
            digest,
            compressed_bytes,
            unpacked_bytes: tree.entries(time).map(|(entry, _)| entry.size).sum(),
        })
    }

    /// Returns the archive, in which the image is named `reference`.
    pub(super) fn finish(mut self, reference: &str) -> io::Result<Vec<u8>> {
        let index = |manifests: &[Value]| json!({"schemaVersion": 2, "mediaType": format!("{MEDIA_TYPE}.index.v1+json"), "manifests": manifests});
        let mut top = match &self.manifests[..] {
            [only] => only.clone(),
            several => self.blob("index.v1+json", index(several).to_string().into()),
        };
        let tag =
            reference.rsplit('/').next().and_then(|name| name.split_once(':')).map(|(_, tag)| tag);
        let reference =
            if tag.is_some() { reference.to_owned() } else { format!("{reference}:latest") };
        top["annotations"] = json!({"io.containerd.image.name": reference, "org.opencontainers.image.ref.name": tag.unwrap_or("latest")});
        let host = platform(isopod_apk_format::host_arch());
        let preferred =
            self.manifests.iter().position(|manifest| manifest["platform"] == host).unwrap_or(0);
        let mut docker = self.docker.swap_remove(preferred);
        docker["RepoTags"] = json!([reference]);
        let mut writer = Writer::new(Vec::new());
        writer.file("oci-layout", 0, br#"{"imageLayoutVersion":"1.0.0"}"#)?;
        writer.file("index.json", 0, index(&[top]).to_string().as_bytes())?;
        writer.file("manifest.json", 0, json!([docker]).to_string().as_bytes())?;
        self.blobs.iter().try_for_each(|(path, bytes)| writer.file(path, 0, bytes))?;
        writer.finish()
    }

    fn blob(&mut self, kind: &str, bytes: Vec<u8>) -> Value {
        let descriptor = json!({"mediaType": format!("{MEDIA_TYPE}.{kind}"), "digest": digest(&bytes), "size": bytes.len()});
        self.blobs.insert(blob_path(&descriptor), bytes);
        descriptor
    }
}

fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Hasher::of(true, bytes).bytes()))
}

fn blob_path(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

fn platform(arch: &str) -> Value {
    let name = crate::ARCHES.iter().find(|(apk, ..)| *apk == arch).map_or(arch, |(_, oci, _)| oci);
    match name.split_once('/') {
        Some((name, variant)) => json!({"architecture": name, "variant": variant, "os": "linux"}),
        None => json!({"architecture": name, "os": "linux"}),
    }
}

fn runtime_config(config: &ImageConfig, tree: &Tree) -> Result<Value, String> {
    let entrypoint = match &config.entrypoint {
        entrypoint if entrypoint.kind == "service-bundle" => split_words("/bin/s6-svscan /sv")?,
        entrypoint if !entrypoint.shell_fragment.is_empty() => {
            vec!["/bin/sh".into(), "-c".into(), entrypoint.shell_fragment.clone()]
        }
        entrypoint => split_words(&entrypoint.command)?,
    };
    let defaults =
        [("PATH", DEFAULT_PATH), ("SSL_CERT_FILE", "/etc/ssl/certs/ca-certificates.crt")];
    let mut environment: BTreeMap<&str, &str> = defaults.into();
    environment
        .extend(config.environment.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    // A number lets Kubernetes verify `runAsNonRoot`.
    let passwd = tree.text("etc/passwd");
    let account =
        passwd.lines().find(|line| line.split(':').next() == Some(&config.accounts.run_as));
    let mut document = json!({
        "Entrypoint": entrypoint,
        "Cmd": split_words(&config.cmd)?,
        "Env": environment.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>(),
        "User": account.and_then(|line| line.split(':').nth(2)).unwrap_or(&config.accounts.run_as),
        "WorkingDir": config.work_dir,
        "StopSignal": config.stop_signal,
        "Volumes": config.volumes.iter().map(|path| (path, json!({}))).collect::<BTreeMap<_, _>>(),
    });
    if let Value::Object(fields) = &mut document {
        fields.retain(|_, value| ![json!(""), json!([]), json!({})].contains(value));
    }
    Ok(document)
}

/// Splits a command into words as a shell does, without expansions.
fn split_words(command: &str) -> Result<Vec<String>, String> {
    shell_words::split(command).map_err(|_| format!("unterminated quote in {command:?}"))
}
