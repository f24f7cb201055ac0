//! A client of CSI node plugins and of their registration sockets.

pub mod messages;
mod record;

use std::path::Path;
use std::time::Duration;

use http::uri::PathAndQuery;
use prost::Message;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use crate::Error;
use messages::{NodeCapabilities, NodeInfo, PluginInfo, RegistrationStatus};
pub use record::Record;

const CALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A connection to a plugin's socket. It connects at the first call, and again after a failure.
#[derive(Debug, Clone)]
pub struct Plugin(Channel);

/// The optional parts of the node service that a driver has.
#[derive(Debug, Clone, Copy)]
pub struct Capabilities {
    /// `STAGE_UNSTAGE_VOLUME`.
    pub stages: bool,
    /// `SINGLE_NODE_MULTI_WRITER`.
    pub counts_writers: bool,
    /// `VOLUME_MOUNT_GROUP`: the driver applies `fsGroup` itself.
    pub applies_group: bool,
}

/// An optional call of the node service, with its number in `NodeServiceCapability.RPC`.
#[derive(Debug, Clone, Copy)]
pub enum Rpc {
    /// `GET_VOLUME_STATS`.
    GetVolumeStats = 2,
    /// `EXPAND_VOLUME`.
    ExpandVolume = 3,
}

impl Plugin {
    /// Creates a client for a unix socket.
    pub fn new(socket: &Path) -> Result<Self, Error> {
        let endpoint = Endpoint::from_shared(format!("unix://{}", socket.display()));
        Ok(Self(endpoint.map_err(unavailable)?.timeout(CALL_TIMEOUT).connect_lazy()))
    }

    /// Asks a registration socket which plugin it stands for.
    pub async fn info(&self) -> Result<PluginInfo, Error> {
        self.call("/pluginregistration.Registration/GetInfo", ()).await
    }

    /// Tells a registration socket the outcome: an error message, or none.
    pub async fn notify(&self, error: Option<String>) -> Result<(), Error> {
        let status = RegistrationStatus {
            plugin_registered: error.is_none(),
            error: error.unwrap_or_default(),
        };
        self.call("/pluginregistration.Registration/NotifyRegistrationStatus", status).await
    }

    /// Calls `NodeGetInfo`.
    pub async fn node_info(&self) -> Result<NodeInfo, Error> {
        self.call("/csi.v1.Node/NodeGetInfo", ()).await
    }

    /// Calls `NodeGetCapabilities`.
    pub async fn capabilities(&self) -> Result<Capabilities, Error> {
        let listed = self.list_capabilities().await?;
        let has = |value| listed.contains(&value);
        Ok(Capabilities { stages: has(1), counts_writers: has(5), applies_group: has(6) })
    }

    /// Returns whether the driver has an optional call.
    pub async fn has(&self, rpc: Rpc) -> Result<bool, Error> {
        Ok(self.list_capabilities().await?.contains(&(rpc as i32)))
    }

    async fn list_capabilities(&self) -> Result<Vec<i32>, Error> {
        let listed: NodeCapabilities = self.call("/csi.v1.Node/NodeGetCapabilities", ()).await?;
        Ok(listed.capabilities.iter().flat_map(|it| &it.rpc).map(|rpc| rpc.value).collect())
    }

    /// Calls `NodeGetVolumeStats`.
    pub async fn volume_stats(
        &self,
        volume_id: &str,
        target: &Path,
    ) -> Result<messages::VolumeStats, Error> {
        self.call("/csi.v1.Node/NodeGetVolumeStats", volume_at(volume_id, target)).await
    }

    /// Calls `NodeExpandVolume`.
    pub async fn expand(&self, request: messages::NodeExpandVolume) -> Result<(), Error> {
        self.call("/csi.v1.Node/NodeExpandVolume", request).await
    }

    /// Calls `NodeStageVolume`.
    pub async fn stage(&self, request: messages::NodeStageVolume) -> Result<(), Error> {
        self.call("/csi.v1.Node/NodeStageVolume", request).await
    }

    /// Calls `NodePublishVolume`.
    pub async fn publish(&self, request: messages::NodePublishVolume) -> Result<(), Error> {
        self.call("/csi.v1.Node/NodePublishVolume", request).await
    }

    /// Calls `NodeUnpublishVolume`.
    pub async fn unpublish(&self, volume_id: &str, target: &Path) -> Result<(), Error> {
        self.call("/csi.v1.Node/NodeUnpublishVolume", volume_at(volume_id, target)).await
    }

    /// Calls `NodeUnstageVolume`.
    pub async fn unstage(&self, volume_id: &str, staging: &Path) -> Result<(), Error> {
        self.call("/csi.v1.Node/NodeUnstageVolume", volume_at(volume_id, staging)).await
    }

    async fn call<Q, R>(&self, method: &'static str, request: Q) -> Result<R, Error>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let mut grpc = tonic::client::Grpc::new(self.0.clone());
        grpc.ready().await.map_err(unavailable)?;

        let path = PathAndQuery::from_static(method);
        let codec = tonic_prost::ProstCodec::default();
        let response = grpc.unary(Request::new(request), path, codec).await;
        Ok(response.map_err(|status| Error::Csi(status.into()))?.into_inner())
    }
}

impl Error {
    /// Returns whether a driver has answered that a call failed. After a time-out or a broken
    /// connection, and with the codes by which CSI reports work in progress, it may have an effect.
    pub fn is_final_refusal(&self) -> bool {
        let Self::Csi(status) = self else { return false };
        let is_pending = matches!(
            status.code(),
            Code::Cancelled
                | Code::DeadlineExceeded
                | Code::Unavailable
                | Code::ResourceExhausted
                | Code::Aborted
        );
        // Only a status that the transport made up has a source.
        !is_pending && std::error::Error::source(&**status).is_none()
    }

    /// Returns whether a driver has answered that it does not know the volume.
    pub fn is_unknown_volume(&self) -> bool {
        matches!(self, Self::Csi(status) if status.code() == Code::NotFound)
    }
}

impl Capabilities {
    /// Returns CSI's access mode for a PersistentVolume's.
    pub fn access_mode(self, mode: &str) -> messages::Enumerated {
        let value = match mode {
            "ReadOnlyMany" => 3,
            "ReadWriteMany" => 5,
            "ReadWriteOncePod" if self.counts_writers => 6,
            _ if self.counts_writers => 7,
            _ => 1,
        };
        messages::Enumerated { value }
    }
}

fn volume_at(volume_id: &str, path: &Path) -> messages::VolumeAtPath {
    messages::VolumeAtPath { volume_id: volume_id.to_owned(), path: path.display().to_string() }
}

fn unavailable(error: tonic::transport::Error) -> Error {
    Error::Csi(Status::unavailable(isopod_base::chain(&error).to_string()).into())
}
