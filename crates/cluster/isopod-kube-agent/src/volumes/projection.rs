//! The content of ConfigMap, Secret, downward API and projected volumes.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use http::Method;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_pods::{Downward, Fields, Pod, SourceKind};
use isopod_kube_volumes::{File, Medium, Payload, create_volume, write_payload};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Volume, fs_group, in_memory};
use crate::config::docker;
use crate::worker::Worker;
use crate::{blocking, describe, sources};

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
        worker: &Worker,
        pod: &Pod,
        request: &Value,
    ) -> Result<(String, Timestamp), String> {
        let (audience, seconds) =
            (request["audience"].text(), request.number("expirationSeconds").unwrap_or(3600));
        let key = (audience.to_owned(), seconds);
        if let Some(cached) = self.0.get(&key).filter(|(_, due)| *due > Timestamp::now()) {
            return Ok(cached.clone());
        }
        let account = Key::new(pod.namespace(), pod.spec()["serviceAccountName"].text());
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

/// A volume whose files come from API objects.
pub(super) struct Projection<'a> {
    worker: &'a Worker,
    pod: &'a Pod,
    /// The volume's field in the spec, such as `configMap`, and its value.
    kind: &'static str,
    source: &'a Value,
    path: PathBuf,
}

impl<'a> Projection<'a> {
    pub(super) fn of(worker: &'a Worker, pod: &'a Pod, spec: &'a Value) -> Option<Self> {
        let kinds = [
            ("configMap", "configmap"),
            ("secret", "secret"),
            ("downwardAPI", "downward-api"),
            ("projected", "projected"),
        ];
        kinds.into_iter().find_map(|(kind, plugin)| {
            Some(Self {
                worker,
                pod,
                kind,
                source: spec.get(kind)?,
                path: worker.directory.volume(plugin, spec["name"].text()),
            })
        })
    }

    /// Returns the volume if it has content.
    pub(super) fn volume(&self) -> Option<Volume> {
        let volume =
            Volume { path: self.path.clone(), is_read_only: true, is_owned: true, is_block: false };
        self.path.join("..data").exists().then_some(volume)
    }

    pub(super) async fn write(&self, tokens: &mut Tokens) -> Result<(), String> {
        let mut payload = Payload::new();
        if self.kind == "projected" {
            for (kind, source) in
                self.source["sources"].items().iter().filter_map(Value::as_object).flatten()
            {
                self.add(&mut payload, kind, source, tokens).await?;
            }
        } else {
            self.add(&mut payload, self.kind, self.source, tokens).await?;
        }
        // Secrets and tokens never touch the disk.
        let medium = if self.kind == "configMap" {
            Medium::Disk
        } else {
            in_memory(self.worker, self.pod, None)
        };
        let (path, group) = (self.path.clone(), fs_group(self.pod));
        let files: Vec<_> = payload.keys().cloned().collect();
        blocking(move || {
            create_volume(&path, medium, group)
                .and_then(|()| write_payload(&path, &payload, group))
                .map(drop)
        })
        .await?;
        docker::change_owner(self.pod, &self.path, &files).map_err(describe)
    }

    async fn add(
        &self,
        payload: &mut Payload,
        kind: &str,
        source: &Value,
        tokens: &mut Tokens,
    ) -> Result<(), String> {
        match kind {
            "configMap" => self.add_object(payload, SourceKind::ConfigMap, source).await?,
            "secret" => self.add_object(payload, SourceKind::Secret, source).await?,
            "downwardAPI" => {
                let agent = &self.worker.agent;
                let downward = Downward {
                    pod: self.pod,
                    pod_ips: &[],
                    host_ips: &agent.host_ips,
                    allocatable: &agent.machine.allocatable,
                };
                for item in source["items"].items() {
                    payload.insert(
                        item["path"].text().into(),
                        self.file(item, downward.resolve(item, "")?.into_bytes()),
                    );
                }
            }
            "serviceAccountToken" => {
                let (token, _) = tokens.get(self.worker, self.pod, source).await?;
                let mut file = File {
                    user: self.common_user(),
                    ..self.file(&Value::Null, token.into_bytes())
                };
                if file.user.is_some() || fs_group(self.pod).is_some() {
                    file.mode = 0o600;
                }
                payload.insert(source["path"].text().into(), file);
            }
            other => return Err(format!("the projection {other} is not supported by this node")),
        }
        Ok(())
    }

    async fn add_object(
        &self,
        payload: &mut Payload,
        kind: SourceKind,
        source: &Value,
    ) -> Result<(), String> {
        let name = source["secretName"].as_str().unwrap_or(source["name"].text());
        let data = match sources::read(self.worker, kind, name).await? {
            None if !source.flag("optional") => return Err(kind.not_found(name)),
            data => data.unwrap_or_default(),
        };
        for item in source["items"].items() {
            match (data.get(item["key"].text()), item["key"].text(), kind) {
                (Some(bytes), ..) => {
                    drop(payload.insert(item["path"].text().into(), self.file(item, bytes.clone())))
                }
                _ if source.flag("optional") => {}
                (_, key, SourceKind::ConfigMap) => {
                    return Err(format!("configmap references non-existent config key: {key}"));
                }
                (_, key, SourceKind::Secret) => {
                    return Err(format!("references non-existent secret key: {key}"));
                }
            }
        }
        if source["items"].items().is_empty() {
            payload.extend(
                data.into_iter().map(|(key, bytes)| (key.into(), self.file(&Value::Null, bytes))),
            );
        }
        Ok(())
    }

    fn file(&self, item: &Value, bytes: Vec<u8>) -> File {
        let mode = item.number("mode").or(self.source.number("defaultMode"));
        File {
            bytes,
            mode: mode.and_then(|mode| mode.try_into().ok()).unwrap_or(0o644),
            user: None,
        }
    }

    /// Returns the user as which all containers run, if the spec names one.
    fn common_user(&self) -> Option<u32> {
        let mut users =
            self.pod.containers().map(|(_, spec)| self.pod.security(spec, "runAsUser").as_u64());
        let first = users.next()??;
        users.all(|user| user == Some(first)).then_some(first)?.try_into().ok()
    }
}
