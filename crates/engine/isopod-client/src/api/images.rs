//! Calls on images, and builds.

use std::collections::BTreeMap;

use http::Method;
use isopod_docker_types::{Filters, ImageDeleteItem, ImageInspect, ImageSummary};

use super::{Progress, encode, flag};
use crate::{Client, ClientError, Payload, Result, image_path, query};

/// Calls on images.
///
/// `auth` is the value of `X-Registry-Auth`: base64url of a JSON `AuthConfig`, or empty.
#[derive(Clone, Copy)]
pub struct Images<'a>(pub(super) &'a Client);

/// Options of a build. Empty strings mean the engine's default.
#[derive(Debug, Clone, Default)]
pub struct BuildOptions {
    /// Names of the image.
    pub tags: Vec<String>,
    /// Path of the Dockerfile within the context.
    pub dockerfile: String,
    /// The stage to build.
    pub target: String,
    /// Target platform, such as `linux/arm64`.
    pub platform: String,
    /// Network mode of `RUN`.
    pub network: String,
    /// Values for `ARG`.
    pub arguments: BTreeMap<String, String>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// Ignores the build cache.
    pub no_cache: bool,
    /// Pulls base images even if they exist.
    pub pull: bool,
    /// Value of `X-Registry-Config`: base64url of a JSON map from registry to `AuthConfig`.
    pub registry_config: String,
}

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
        self.start(&format!("/images/create{query}"), ("X-Registry-Auth", auth), Payload::Empty)
            .await
    }

    /// Starts a push. The tag defaults to `latest`.
    pub async fn push(self, name: &str, auth: &str) -> Result<Progress> {
        let (repository, tag) = split(name);
        let path = format!("/images/{}/push{}", image_path(repository), query(&[("tag", tag)]));
        // dockerd rejects a push without credentials. This is `{}`.
        let auth = if auth.is_empty() { "e30=" } else { auth };
        self.start(&path, ("X-Registry-Auth", auth), Payload::Empty).await
    }

    /// Starts a build of a context, which is a tar archive: see [`Payload::read_from`].
    pub async fn build(self, context: Payload, options: &BuildOptions) -> Result<Progress> {
        let json = |map| serde_json::to_string(map).map_err(ClientError::Encode);
        let arguments = json(&options.arguments)?;
        let labels = json(&options.labels)?;
        let mut parameters = vec![
            ("dockerfile", options.dockerfile.as_str()),
            ("target", &options.target),
            ("platform", &options.platform),
            ("networkmode", &options.network),
            ("buildargs", &arguments),
            ("labels", &labels),
            ("nocache", flag(options.no_cache)),
            ("pull", flag(options.pull)),
        ];
        parameters.extend(options.tags.iter().map(|tag| ("t", tag.as_str())));
        self.start(
            &format!("/build{}", query(&parameters)),
            ("X-Registry-Config", &options.registry_config),
            context,
        )
        .await
    }

    async fn start(
        self,
        path: &str,
        (header, value): (&str, &str),
        payload: Payload,
    ) -> Result<Progress> {
        let response =
            self.0.stream(Method::POST, path, &[(header, value.to_owned())], payload).await?;
        Ok(Progress::new(response.into_body()))
    }
}

/// Splits a name into the repository and the tag or digest.
fn split(name: &str) -> (&str, &str) {
    let tagged = || name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    name.split_once('@').or_else(tagged).unwrap_or((name, "latest"))
}
