//! The content of ConfigMap, Secret, downward API and projected volumes.

use std::path::PathBuf;

use isopod_kube_pods::{Downward, EnvironmentError, SourceKind};
use isopod_kube_types::core::{
    self, ClusterTrustBundleProjection, ConfigMapProjection, ConfigMapVolumeSource,
    DownwardAPIVolumeFile, DownwardAPIVolumeSource, KeyToPath, PodCertificateProjection,
    ProjectedVolumeSource, SecretProjection, SecretVolumeSource, ServiceAccountTokenProjection,
    VolumeProjection,
};
use isopod_kube_volumes::{File, Medium, Payload, create_volume, write_payload};

use super::certificates::{Certificates, Credential};
use super::tokens::Tokens;
use super::{Consumer, DATA_LINK, Error, Volume, trust_bundles};
use crate::config::docker;
use crate::{api, blocking, sources};

const DEFAULT_MODE: u32 = 0o644;

/// One origin of files.
enum Source<'a> {
    /// The listed keys of a ConfigMap or Secret, or all of them.
    Object {
        kind: SourceKind,
        name: &'a str,
        items: &'a [KeyToPath],
        is_optional: bool,
    },
    Downward(&'a [DownwardAPIVolumeFile]),
    Token(&'a ServiceAccountTokenProjection),
    TrustBundle(&'a ClusterTrustBundleProjection),
    Certificate(&'a PodCertificateProjection),
    Unsupported(&'a str),
}

impl<'a> Source<'a> {
    fn object(
        kind: SourceKind,
        name: &'a str,
        items: &'a [KeyToPath],
        optional: Option<bool>,
    ) -> Self {
        Self::Object { kind, name, items, is_optional: optional == Some(true) }
    }

    fn all_of(projection: &'a VolumeProjection) -> impl Iterator<Item = Self> {
        let VolumeProjection {
            secret,
            config_map,
            downward_api,
            service_account_token,
            cluster_trust_bundle,
            pod_certificate,
            other,
        } = projection;

        let known = [
            secret.as_deref().map(|SecretProjection { name, items, optional, other: _ }| {
                Self::object(SourceKind::Secret, name, items, *optional)
            }),
            config_map.as_deref().map(|ConfigMapProjection { name, items, optional, other: _ }| {
                Self::object(SourceKind::ConfigMap, name, items, *optional)
            }),
            downward_api.as_ref().map(|it| Self::Downward(&it.items)),
            service_account_token.as_deref().map(Self::Token),
            cluster_trust_bundle.as_deref().map(Self::TrustBundle),
            pod_certificate.as_deref().map(Self::Certificate),
        ];
        known.into_iter().flatten().chain(other.iter().map(|(name, _)| Self::Unsupported(name)))
    }
}

/// A volume whose files come from API objects.
pub(super) struct Projection<'a> {
    consumer: &'a Consumer<'a>,
    sources: Vec<Source<'a>>,
    default_mode: Option<i64>,
    /// Only a ConfigMap may touch the disk.
    is_on_disk: bool,
    path: PathBuf,
}

impl<'a> Projection<'a> {
    pub(super) fn of(consumer: &'a Consumer<'a>, spec: &'a core::Volume) -> Option<Self> {
        let (plugin, sources, &default_mode) = if let Some(it) = spec.config_map.as_deref() {
            let ConfigMapVolumeSource { name, items, optional, default_mode, other: _ } = it;
            let source = Source::object(SourceKind::ConfigMap, name, items, *optional);
            ("configmap", vec![source], default_mode)
        } else if let Some(it) = spec.secret.as_deref() {
            let SecretVolumeSource { secret_name, items, optional, default_mode, other: _ } = it;
            let source = Source::object(SourceKind::Secret, secret_name, items, *optional);
            ("secret", vec![source], default_mode)
        } else if let Some(it) = spec.downward_api.as_deref() {
            let DownwardAPIVolumeSource { items, default_mode, other: _ } = it;
            ("downward-api", vec![Source::Downward(items)], default_mode)
        } else {
            let ProjectedVolumeSource { sources, default_mode, other: _ } =
                spec.projected.as_deref()?;
            ("projected", sources.iter().flat_map(Source::all_of).collect(), default_mode)
        };

        let path = consumer.worker.directory.volume(plugin, &spec.name);
        Some(Self { consumer, sources, default_mode, is_on_disk: spec.config_map.is_some(), path })
    }

    /// Returns the volume if it has content. One that cannot be inspected counts as having none,
    /// which only keeps it from becoming ready in this set-up.
    pub(super) fn volume(&self) -> Option<Volume> {
        let volume = Volume {
            path: self.path.clone(),
            is_read_only: true,
            is_owned: true,
            ..Volume::default()
        };
        self.path.join(DATA_LINK).exists().then_some(volume)
    }

    pub(super) async fn write(
        &self,
        tokens: &mut Tokens,
        certificates: &mut Certificates,
    ) -> Result<(), Error> {
        let mut payload = Payload::new();
        for (index, source) in self.sources.iter().enumerate() {
            match *source {
                Source::Object { kind, name, items, is_optional } => {
                    self.add_object(&mut payload, kind, name, items, is_optional).await?;
                }
                Source::Downward(items) => self.add_downward(&mut payload, items)?,
                Source::Token(request) => self.add_token(&mut payload, request, tokens).await?,
                Source::TrustBundle(source) => {
                    let anchors = trust_bundles::read(self.consumer.worker, source)?;
                    payload.insert(source.path.as_str().into(), self.credential_file(anchors));
                }
                Source::Certificate(source) => {
                    let credential =
                        certificates.get(self.consumer, &self.path, index, source).await?;
                    self.add_certificate(&mut payload, source, credential);
                }
                Source::Unsupported(kind) => {
                    return Err(Error::Unsupported(format!("projection {kind}")));
                }
            }
        }

        let medium = if self.is_on_disk { Medium::Disk } else { self.consumer.in_memory(None) };
        let path = self.path.clone();
        let group = self.consumer.fs_group();
        let files = Vec::from_iter(payload.keys().cloned());
        blocking(move || {
            create_volume(&path, medium, group)?;
            write_payload(&path, &payload, group).map(drop)
        })
        .await?;
        Ok(docker::change_owner(self.consumer.pod, &self.path, &files)?)
    }

    async fn add_object(
        &self,
        payload: &mut Payload,
        kind: SourceKind,
        name: &str,
        items: &[KeyToPath],
        is_optional: bool,
    ) -> Result<(), Error> {
        let found = sources::read(self.consumer.worker, kind, name).await;
        let data = match found.map_err(api::Error::from)? {
            None if !is_optional => {
                return Err(EnvironmentError::Object { kind, name: name.to_owned() }.into());
            }
            data => data.unwrap_or_default(),
        };
        if items.is_empty() {
            payload
                .extend(data.into_iter().map(|(key, bytes)| (key.into(), self.file(None, bytes))));
            return Ok(());
        }

        for KeyToPath { key, path, mode, other: _ } in items {
            match (data.get(key), kind) {
                (Some(bytes), _) => {
                    payload.insert(path.into(), self.file(*mode, bytes.clone()));
                }
                (None, _) if is_optional => {}
                (None, SourceKind::ConfigMap) => {
                    return Err(Error::NoConfigKey(key.clone()));
                }
                (None, SourceKind::Secret) => {
                    return Err(Error::NoSecretKey(key.clone()));
                }
            }
        }
        Ok(())
    }

    fn add_downward(
        &self,
        payload: &mut Payload,
        items: &[DownwardAPIVolumeFile],
    ) -> Result<(), Error> {
        let agent = &self.consumer.worker.agent;
        let machine = agent.machine.facts();
        let downward = Downward {
            pod: self.consumer.pod,
            pod_ips: &[],
            host_ips: &agent.host_ips,
            allocatable: &machine.allocatable,
        };
        for DownwardAPIVolumeFile { path, field_ref, resource_field_ref, mode, other: _ } in items {
            let text = downward.resolve(field_ref.as_deref(), resource_field_ref.as_deref(), "")?;
            payload.insert(path.into(), self.file(*mode, text.into_bytes()));
        }
        Ok(())
    }

    async fn add_token(
        &self,
        payload: &mut Payload,
        request: &ServiceAccountTokenProjection,
        tokens: &mut Tokens,
    ) -> Result<(), Error> {
        let ServiceAccountTokenProjection { audience, expiration_seconds, path, other: _ } =
            request;
        let token = tokens.get(self.consumer, audience, *expiration_seconds).await?;
        payload.insert(path.into(), self.credential_file(token));
        Ok(())
    }

    fn add_certificate(
        &self,
        payload: &mut Payload,
        source: &PodCertificateProjection,
        credential: &Credential,
    ) {
        let Credential { key, chain, .. } = credential;
        for (path, text) in [
            (&source.credential_bundle_path, format!("{key}{chain}")),
            (&source.key_path, key.clone()),
            (&source.certificate_chain_path, chain.clone()),
        ] {
            if !path.is_empty() {
                payload.insert(path.into(), self.credential_file(text));
            }
        }
    }

    /// Returns a file that only the pod's user and `fsGroup` can read, if the spec names either.
    fn credential_file(&self, text: String) -> File {
        let mut file = File { user: self.common_user(), ..self.file(None, text.into_bytes()) };
        if file.user.is_some() || self.consumer.fs_group().is_some() {
            file.mode = 0o600;
        }
        file
    }

    fn file(&self, mode: Option<i64>, bytes: Vec<u8>) -> File {
        let mode = mode.or(self.default_mode).and_then(|mode| mode.try_into().ok());
        File { bytes, mode: mode.unwrap_or(DEFAULT_MODE), user: None }
    }

    /// Returns the user as which all containers run, if the spec names one.
    fn common_user(&self) -> Option<u32> {
        let pod = self.consumer.pod;
        let shared = pod.security_context().and_then(|it| it.run_as_user);
        let contexts = pod.containers().map(|(_, spec)| spec.security_context.as_ref());

        let mut users = contexts.map(|own| own.and_then(|it| it.run_as_user).or(shared));
        let first = users.next()??;
        if users.all(|user| user == Some(first)) { first.try_into().ok() } else { None }
    }
}
