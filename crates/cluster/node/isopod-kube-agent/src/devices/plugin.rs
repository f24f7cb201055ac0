//! The client of one device plugin.

use std::collections::BTreeSet;
use std::path::Path;

use http::uri::PathAndQuery;
use prost::Message;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use super::Error;
use super::messages::{
    AllocateResponse, Candidates, ContainerEdits, DeviceIds, DeviceList, IdsByContainer,
    PluginOptions, PreferredAllocationRequest,
};
use crate::describe;
use crate::runtime::call;

pub(super) struct Plugin {
    pub(super) resource: String,
    pub(super) options: PluginOptions,
    channel: Channel,
}

impl Plugin {
    /// Connects to a plugin's socket, and asks for its options.
    pub(super) async fn connect(resource: &str, socket: &Path) -> Result<Self, Error> {
        let endpoint = Endpoint::from_shared(format!("unix://{}", socket.display()));
        let endpoint = endpoint.map_err(|error| failed(resource, "Dial", unavailable(error)))?;
        let mut plugin = Self {
            resource: resource.to_owned(),
            options: PluginOptions::default(),
            channel: endpoint.connect_lazy(),
        };
        plugin.options = plugin.unary("GetDevicePluginOptions", ()).await?;
        Ok(plugin)
    }

    pub(super) async fn list_and_watch(&self) -> Result<Streaming<DeviceList>, Error> {
        let method = "ListAndWatch";
        let stream = async {
            let (mut grpc, path) = self.ready(method).await?;
            grpc.server_streaming(Request::new(()), path, ProstCodec::default()).await
        };
        call(stream).await.map_err(|error| failed(&self.resource, method, error))
    }

    /// Returns the devices that the plugin would choose, if it has a preference.
    pub(super) async fn preferred(&self, candidates: Candidates) -> Result<Vec<String>, Error> {
        if !self.options.get_preferred_allocation_available {
            return Ok(Vec::new());
        }
        let request = PreferredAllocationRequest { containers: vec![candidates] };
        let response: IdsByContainer = self.unary("GetPreferredAllocation", request).await?;
        Ok(response.containers.into_iter().next().unwrap_or_default().ids)
    }

    pub(super) async fn allocate(&self, ids: &BTreeSet<String>) -> Result<ContainerEdits, Error> {
        let request = IdsByContainer { containers: vec![id_list(ids)] };
        let response: AllocateResponse = self.unary("Allocate", request).await?;
        let empty = || failed(&self.resource, "Allocate", Status::internal("empty response"));
        response.containers.into_iter().next().ok_or_else(empty)
    }

    pub(super) async fn pre_start(&self, ids: &BTreeSet<String>) -> Result<(), Error> {
        self.unary("PreStartContainer", id_list(ids)).await
    }

    async fn unary<Q, R>(&self, method: &'static str, request: Q) -> Result<R, Error>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let response = async {
            let (mut grpc, path) = self.ready(method).await?;
            grpc.unary(Request::new(request), path, ProstCodec::default()).await
        };
        call(response).await.map_err(|error| failed(&self.resource, method, error))
    }

    async fn ready(&self, method: &str) -> Result<(Grpc<Channel>, PathAndQuery), Status> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(unavailable)?;
        let path = format!("/v1beta1.DevicePlugin/{method}").try_into();
        Ok((grpc, path.expect("a method's name is a valid path")))
    }
}

fn id_list(ids: &BTreeSet<String>) -> DeviceIds {
    DeviceIds { ids: ids.iter().cloned().collect() }
}

fn failed(resource: &str, method: &'static str, cause: impl Into<super::CallError>) -> Error {
    Error::Plugin { resource: resource.to_owned(), method, source: cause.into() }
}

fn unavailable(error: tonic::transport::Error) -> Status {
    Status::unavailable(describe(&error))
}
