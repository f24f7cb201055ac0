//! Calls on images.

use http::Method;
use isopod_docker_types::{Filters, ImageDeleteItem, ImageInspect, ImageSummary};

use super::{Progress, encode, flag};
use crate::{Client, Payload, Result, image_path, query};

/// Calls on images.
///
/// `auth` is the value of `X-Registry-Auth`: base64url of a JSON `AuthConfig`, or empty.
#[derive(Clone, Copy)]
pub struct Images<'a>(pub(super) &'a Client);

impl Images<'_> {
    /// Lists images.
    pub async fn list(self, filters: &Filters) -> Result<Vec<ImageSummary>> {
        self.0.get(&format!("/images/json{}", query(&[("filters", &encode(filters))]))).await
    }

    /// Returns an image's configuration.
    pub async fn inspect(self, image: &str) -> Result<ImageInspect> {
        self.0.get(&format!("/images/{}/json", image_path(image))).await
    }

    /// Adds the name `REPOSITORY[:TAG]` to an image.
    pub async fn tag(self, image: &str, name: &str) -> Result<()> {
        let (repository, tag) = split(name);
        let path = format!(
            "/images/{}/tag{}",
            image_path(image),
            query(&[("repo", repository), ("tag", tag)])
        );
        self.0.call(Method::POST, &path, Payload::Empty).await
    }

    /// Removes a name, and the image with its last name.
    pub async fn remove(self, image: &str, force: bool) -> Result<Vec<ImageDeleteItem>> {
        let path = format!("/images/{}{}", image_path(image), query(&[("force", flag(force))]));
        self.0.json(Method::DELETE, &path, Payload::Empty).await
    }

    /// Starts a pull. The tag defaults to `latest`, and an empty platform to the engine's.
    pub async fn pull(self, name: &str, platform: &str, auth: &str) -> Result<Progress> {
        let (repository, tag) = split(name);
        let query = query(&[("fromImage", repository), ("tag", tag), ("platform", platform)]);
        let path = format!("/images/create{query}");
        let headers = [("X-Registry-Auth", auth.to_owned())];
        let response = self.0.stream(Method::POST, &path, &headers, Payload::Empty).await?;
        Ok(Progress::new(response.into_body()))
    }
}

/// Splits a name into the repository and the tag or digest.
fn split(name: &str) -> (&str, &str) {
    let tagged = || name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    name.split_once('@').or_else(tagged).unwrap_or((name, "latest"))
}
