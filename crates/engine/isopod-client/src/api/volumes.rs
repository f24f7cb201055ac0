//! Calls on volumes.

use http::Method;
use isopod_docker_types::{Filters, Volume, VolumeCreateRequest, VolumeListResponse};

use super::encode;
use crate::{Client, Payload, Result, query, segment};

/// Calls on volumes.
#[derive(Clone, Copy)]
pub struct Volumes<'a>(pub(super) &'a Client);

impl Volumes<'_> {
    /// Lists volumes.
    pub async fn list(self, filters: &Filters) -> Result<Vec<Volume>> {
        let path = format!("/volumes{}", query(&[("filters", &encode(filters))]));
        Ok(self.0.get::<VolumeListResponse>(&path).await?.volumes)
    }

    /// Returns a volume.
    pub async fn inspect(self, name: &str) -> Result<Volume> {
        self.0.get(&format!("/volumes/{}", segment(name))).await
    }

    /// Creates a volume, or returns the existing one of that name.
    pub async fn create(self, request: &VolumeCreateRequest) -> Result<Volume> {
        self.0.post("/volumes/create", request).await
    }

    /// Removes a volume that no container uses.
    pub async fn remove(self, name: &str) -> Result<()> {
        self.0.call(Method::DELETE, &format!("/volumes/{}", segment(name)), Payload::Empty).await
    }
}
