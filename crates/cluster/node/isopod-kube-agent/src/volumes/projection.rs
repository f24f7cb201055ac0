//! The content of ConfigMap, Secret, downward API and projected volumes.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use http::Method;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_pods::{Downward, Fields, SourceKind};
use isopod_kube_types::Json;
use isopod_kube_types::core::{
    self, DownwardAPIVolumeFile, KeyToPath, ServiceAccountTokenProjection, VolumeProjection,
};
use isopod_kube_volumes::{File, Medium, Payload, create_volume, write_payload};
use serde_json::json;
use tokio::time::Instant;

use super::{Consumer, Volume};
use crate::config::docker;
use crate::{blocking, describe, sources};

const DEFAULT_MODE: u32 = 0o644;
const TOKEN_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// A pod's service account tokens by audience and lifetime, with the time to replace each.
///
/// The times are on the wall clock, which goes on while a laptop sleeps.
#[derive(Default)]
pub(super) struct Tokens(HashMap<(String, i64), (String, Timestamp)>);

impl Tokens {
    /// Returns the time at which to look at the tokens again.
    pub(super) fn next_refresh(&self) -> Option<Instant> {
        let left = self.0.values().map(|(_, due)| Timestamp::now().elapsed_at(*due)).min()?;
        Some(Instant::now() + left.clamp(Duration::from_secs(1), Duration::from_secs(120)))
    }

    /// Returns a token that is bound to the pod. It is replaced after 80 % of its lifetime.
    pub(super) async fn get(
        &mut self,
        consumer: &Consumer<'_>,
        audience: &str,
        lifetime_s: Option<i64>,
    ) -> Result<(String, Timestamp), String> {
        let Consumer { worker, pod, spec } = consumer;
        let seconds = lifetime_s.unwrap_or(3600);
        let key = (audience.to_owned(), seconds);
        if let Some(cached) = self.0.get(&key).filter(|(_, due)| *due > Timestamp::now()) {
            return Ok(cached.clone());
        }
        let account = Key::new(pod.namespace(), &spec.service_account_name);
        let body = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {
            "audiences": Vec::from_iter(Some(audience).filter(|it| !it.is_empty())),
            "expirationSeconds": seconds,
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod.name(), "uid": pod.uid()},
        }});
        let path = format!("{}/token", Resource::SERVICE_ACCOUNTS.path(&account));
        let issued = worker.agent.client.send(Method::POST, &path, &body).await;
        let issued =
            issued.map_err(|error| format!("failed to fetch token: {}", describe(error)))?;
        let lifetime = Duration::from_secs(
            issued["spec"].number("expirationSeconds").unwrap_or(seconds).unsigned_abs(),
        );
        let age = (lifetime / 5 * 4).min(TOKEN_AGE_MAX);
        let due = Timestamp::from_nanos(Timestamp::now().nanos() + age.as_nanos().cast_signed());
        Ok(self
            .0
            .entry(key)
            .insert_entry((issued["status"]["token"].text().to_owned(), due))
            .get()
            .clone())
    }
}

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
            secret
                .as_ref()
                .map(|it| Self::object(SourceKind::Secret, &it.name, &it.items, it.optional)),
            config_map
                .as_ref()
                .map(|it| Self::object(SourceKind::ConfigMap, &it.name, &it.items, it.optional)),
            downward_api.as_ref().map(|it| Self::Downward(&it.items)),
            service_account_token.as_deref().map(Self::Token),
            cluster_trust_bundle.as_ref().map(|_| Self::Unsupported("clusterTrustBundle")),
            pod_certificate.as_ref().map(|_| Self::Unsupported("podCertificate")),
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
        let (plugin, sources, default_mode) = if let Some(it) = &spec.config_map {
            let source = Source::object(SourceKind::ConfigMap, &it.name, &it.items, it.optional);
            ("configmap", vec![source], it.default_mode)
        } else if let Some(it) = &spec.secret {
            let source =
                Source::object(SourceKind::Secret, &it.secret_name, &it.items, it.optional);
            ("secret", vec![source], it.default_mode)
        } else if let Some(it) = &spec.downward_api {
            ("downward-api", vec![Source::Downward(&it.items)], it.default_mode)
        } else {
            let it = spec.projected.as_ref()?;
            ("projected", it.sources.iter().flat_map(Source::all_of).collect(), it.default_mode)
        };

        let path = consumer.worker.directory.volume(plugin, &spec.name);
        Some(Self { consumer, sources, default_mode, is_on_disk: spec.config_map.is_some(), path })
    }

    /// Returns the volume if it has content.
    pub(super) fn volume(&self) -> Option<Volume> {
        let volume =
            Volume { path: self.path.clone(), is_read_only: true, is_owned: true, is_block: false };
        self.path.join("..data").exists().then_some(volume)
    }

    pub(super) async fn write(&self, tokens: &mut Tokens) -> Result<(), String> {
        let mut payload = Payload::new();
        for source in &self.sources {
            match *source {
                Source::Object { kind, name, items, is_optional } => {
                    self.add_object(&mut payload, kind, name, items, is_optional).await?;
                }
                Source::Downward(items) => self.add_downward(&mut payload, items)?,
                Source::Token(request) => self.add_token(&mut payload, request, tokens).await?,
                Source::Unsupported(kind) => {
                    return Err(format!("the projection {kind} is not supported by this node"));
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
        docker::change_owner(self.consumer.pod, &self.path, &files).map_err(describe)
    }

    async fn add_object(
        &self,
        payload: &mut Payload,
        kind: SourceKind,
        name: &str,
        items: &[KeyToPath],
        is_optional: bool,
    ) -> Result<(), String> {
        let data = match sources::read(self.consumer.worker, kind, name).await? {
            None if !is_optional => return Err(kind.not_found(name)),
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
                    return Err(format!("configmap references non-existent config key: {key}"));
                }
                (None, SourceKind::Secret) => {
                    return Err(format!("references non-existent secret key: {key}"));
                }
            }
        }
        Ok(())
    }

    fn add_downward(
        &self,
        payload: &mut Payload,
        items: &[DownwardAPIVolumeFile],
    ) -> Result<(), String> {
        let agent = &self.consumer.worker.agent;
        let downward = Downward {
            pod: self.consumer.pod,
            pod_ips: &[],
            host_ips: &agent.host_ips,
            allocatable: &agent.machine.allocatable,
        };
        for item in items {
            let text = downward.resolve(&item.to_json(), "")?;
            payload.insert((&item.path).into(), self.file(item.mode, text.into_bytes()));
        }
        Ok(())
    }

    async fn add_token(
        &self,
        payload: &mut Payload,
        request: &ServiceAccountTokenProjection,
        tokens: &mut Tokens,
    ) -> Result<(), String> {
        let ServiceAccountTokenProjection { audience, expiration_seconds, path, other: _ } =
            request;
        let (token, _) = tokens.get(self.consumer, audience, *expiration_seconds).await?;

        let mut file = File { user: self.common_user(), ..self.file(None, token.into_bytes()) };
        if file.user.is_some() || self.consumer.fs_group().is_some() {
            file.mode = 0o600;
        }
        payload.insert(path.into(), file);
        Ok(())
    }

    fn file(&self, mode: Option<i64>, bytes: Vec<u8>) -> File {
        let mode = mode.or(self.default_mode).and_then(|mode| mode.try_into().ok());
        File { bytes, mode: mode.unwrap_or(DEFAULT_MODE), user: None }
    }

    /// Returns the user as which all containers run, if the spec names one.
    fn common_user(&self) -> Option<u32> {
        let spec = self.consumer.spec;
        let shared = spec.security_context.as_ref().and_then(|it| it.run_as_user);
        let lasting =
            spec.init_containers.iter().chain(&spec.containers).map(|it| &it.security_context);
        let contexts =
            lasting.chain(spec.ephemeral_containers.iter().map(|it| &it.security_context));

        let mut users = contexts.map(|own| own.as_ref().and_then(|it| it.run_as_user).or(shared));
        let first = users.next()??;
        users.all(|user| user == Some(first)).then_some(first)?.try_into().ok()
    }
}
