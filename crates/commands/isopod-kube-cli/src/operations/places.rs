//! The places that hold snapshots, and the choice among them by a command's flags.

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::Parsed;
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_operations::snapshot::Summary;
use isopod_kube_operations::snapshot::s3::{self, S3Error, Settings, Source};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{connect, s3_flags};

pub(super) const NO_S3: &str =
    "the server has no --etcd-s3; start it with that, or name a bucket with --etcd-s3-bucket";

/// A place that holds snapshots.
pub(super) enum Place {
    /// The disk of the server that answers.
    Disk(Client),
    /// That server's bucket. It may have none, which is an error only if `is_required`.
    ServerBucket { client: Client, is_required: bool },
    /// A bucket that this process reaches by itself.
    Bucket(Box<Settings>),
}

impl Place {
    /// Returns the places to list or delete in: only S3 if a flag asks for it.
    pub(super) async fn select(flags: &Parsed) -> Result<Vec<Self>> {
        Ok(match Self::bucket(flags).await? {
            None => vec![Self::Disk(connect(flags)?)],
            Some(Self::ServerBucket { client, is_required: false }) => {
                vec![Self::Disk(client.clone()), Self::ServerBucket { client, is_required: false }]
            }
            Some(bucket) => vec![bucket],
        })
    }

    /// Returns the bucket that the flags select, unless they turn S3 off.
    pub(super) async fn bucket(flags: &Parsed) -> Result<Option<Self>> {
        let settings = match (s3_flags::of_command(flags)?, s3_flags::switch(flags)) {
            (Some(Source::Flags(settings)), _) => settings,
            (Some(Source::Secret(name)), _) => read_secret(&connect(flags)?, name).await?.into(),
            (None, Some(false)) => return Ok(None),
            (None, switch) => {
                let is_required = switch.is_some();
                return Ok(Some(Self::ServerBucket { client: connect(flags)?, is_required }));
            }
        };
        Ok(Some(Self::Bucket(settings)))
    }

    /// Returns the snapshots, the oldest first.
    pub(super) async fn list(&self) -> Result<Vec<Summary>> {
        match self {
            Self::Disk(client) => {
                let all = send(client, Method::GET, "snapshots").await?;
                all.with_context(|| format!("{} is not an isopod server", client.server()))
            }
            Self::ServerBucket { client, is_required } => {
                match send(client, Method::GET, s3::ROUTE).await? {
                    None if *is_required => bail!(NO_S3),
                    all => Ok(all.unwrap_or_default()),
                }
            }
            Self::Bucket(settings) => Ok(settings.list("").await?),
        }
    }

    /// Deletes a snapshot, and returns whether it was there.
    pub(super) async fn delete(&self, name: &str) -> Result<bool> {
        let (client, route) = match self {
            Self::Disk(client) => (client, "snapshots"),
            Self::ServerBucket { client, .. } => (client, s3::ROUTE),
            Self::Bucket(settings) => {
                return match settings.delete(name).await {
                    Err(S3Error::NotFound { .. }) => Ok(false),
                    deleted => Ok(deleted.map(|()| true)?),
                };
            }
        };
        Ok(send::<()>(client, Method::DELETE, &format!("{route}/{name}")).await?.is_some())
    }
}

/// Calls one of the server's own routes. Returns `None` for a 404.
pub(super) async fn send<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    route: &str,
) -> Result<Option<T>> {
    match client.send(method, &format!("{PREFIX}{route}"), &Value::Null).await {
        Err(error) if error.is_not_found() => Ok(None),
        answer => Ok(Some(serde_json::from_value(answer?)?)),
    }
}

async fn read_secret(client: &Client, name: String) -> Result<Settings> {
    let secret = client.find(&Resource::SECRETS, &Key::new(s3::NAMESPACE, &name)).await?;
    let secret = serde_json::from_value(secret.ok_or(S3Error::NoSecret(name))?)?;
    let config_map = match Settings::config_map_name(&secret) {
        Some(name) => client.find(&Resource::CONFIG_MAPS, &Key::new(s3::NAMESPACE, &name)).await?,
        None => None,
    };
    let config_map = config_map.map(serde_json::from_value).transpose()?;
    Ok(Settings::from_secret(&secret, config_map.as_ref())?)
}
