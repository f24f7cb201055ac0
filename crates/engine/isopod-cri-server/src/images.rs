//! The image service, on the store that Docker's API uses too.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use isopod_cri::v1::image_service_server::ImageService;
use isopod_cri::{Request, Response, Status, Streaming, async_trait, v1};
use isopod_engine::{ErrorKind, ListImages, PullImage, RegistryAuth};
use isopod_registry::{Reference, Registries};
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataMap;

use crate::runtime::Reply;
use crate::service::{Result, Service, idempotent, status};

impl Service {
    pub(crate) async fn find_image(&self, name: &str) -> Result<Option<v1::Image>> {
        let details = match self.engine.images.inspect(name, None).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            found => found.map_err(status)?,
        };
        let image = details.summary;
        if self.is_limited(name, &image.id) {
            return Ok(None);
        }

        let qualified = |names: &[String]| {
            names.iter().filter_map(|name| Some(Reference::parse(name).ok()?.to_string())).collect()
        };
        let user = details.config.user.split(':').next().unwrap_or_default();
        let uid = user.parse().ok().map(|value| v1::Int64Value { value });
        let in_pods = self
            .engine
            .inspector
            .pod_containers()
            .iter()
            .filter(|one| one.image_id == image.id)
            .count();
        Ok(Some(v1::Image {
            repo_tags: qualified(&image.repo_tags),
            repo_digests: qualified(&image.repo_digests),
            // The kubelet refuses an image of size 0.
            size: image.size_bytes.max(1),
            username: if uid.is_some() { String::new() } else { user.to_owned() },
            uid,
            spec: None,
            // Image collection does not know Docker's containers.
            pinned: image.containers.unwrap_or_default() > in_pods,
            id: image.id,
        }))
    }

    /// Returns whether a limited socket gave an image this name. It must not shadow a registry.
    fn is_limited(&self, name: &str, id: &str) -> bool {
        Reference::parse(name)
            .is_ok_and(|reference| self.engine.images.is_limited_name(&reference, id))
    }

    /// Adds to a failed pull why an image of that name is not used.
    async fn explain(&self, name: &str, error: Status) -> Status {
        match self.engine.images.inspect(name, None).await {
            Ok(local) if self.is_limited(name, &local.summary.id) => {
                let advice = format!("to trust it, run `isopod tag {name} {name}`");
                let message = format!(
                    "{}; the local image came through a limited socket; {advice}",
                    error.message()
                );
                Status::new(error.code(), message)
            }
            _ => error,
        }
    }

    async fn pull(
        &self,
        reference: String,
        auth: Option<v1::AuthConfig>,
        metadata: &MetadataMap,
    ) -> Result<()> {
        let _pull = self.begin_pull(&reference);
        let request =
            PullImage { reference, auth: auth.map(credentials).transpose()?, ..Default::default() };
        let progress = match registries(metadata)? {
            Some(registries) => self.engine.images.pull_image_through(request, &registries),
            None => self.engine.images.pull_image(request).await,
        };

        let mut progress = progress.map_err(status)?;
        while let Some(step) = progress.recv().await {
            step.map_err(status)?;
        }
        Ok(())
    }
}

/// Reads the `registries.yaml` that isopod's agent names in a request.
fn registries(metadata: &MetadataMap) -> Result<Option<Registries>> {
    let Some(path) = metadata.get_bin(isopod_cri::REGISTRIES_FILE_KEY) else { return Ok(None) };
    let path = path.to_bytes().map_err(|error| Status::invalid_argument(error.to_string()))?;
    let path = Path::new(OsStr::from_bytes(&path));
    let registries = Registries::load(path).map_err(|error| {
        // The cause may quote a password, and the answer becomes an Event that a pod's owner reads.
        tracing::error!(%error, "cannot read the settings of registries");
        let path = path.display();
        Status::failed_precondition(format!("cannot use {path}; the engine's log has the cause"))
    })?;

    if metadata.contains_key(isopod_cri::NO_DEFAULT_ENDPOINT_KEY) {
        return Ok(Some(registries.without_default_endpoint()));
    }
    Ok(Some(registries))
}

fn credentials(auth: v1::AuthConfig) -> Result<RegistryAuth> {
    let v1::AuthConfig {
        mut username,
        mut password,
        auth,
        server_address,
        identity_token,
        registry_token,
    } = auth;
    if username.is_empty() && !auth.is_empty() {
        let decoded = STANDARD.decode(auth).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = decoded.as_deref().and_then(|text| text.split_once(':'));
        let pair =
            pair.ok_or_else(|| Status::invalid_argument("auth is not base64 of USER:PASSWORD"))?;
        (username, password) = (pair.0.to_owned(), pair.1.to_owned());
    }
    Ok(RegistryAuth { username, password, identity_token, registry_token, server_address })
}

#[async_trait]
impl ImageService for Service {
    async fn list_images(
        &self,
        request: Request<v1::ListImagesRequest>,
    ) -> Reply<v1::ListImagesResponse> {
        let only =
            request.into_inner().filter.and_then(|filter| filter.image).unwrap_or_default().image;
        let names = if only.is_empty() {
            let all = self.engine.images.list(ListImages::default()).await.map_err(status)?;
            all.into_iter().map(|image| image.id).collect()
        } else {
            vec![only]
        };
        let mut images = Vec::new();
        for name in names {
            images.extend(self.find_image(&name).await?);
        }
        Ok(Response::new(v1::ListImagesResponse { images }))
    }

    async fn image_status(
        &self,
        request: Request<v1::ImageStatusRequest>,
    ) -> Reply<v1::ImageStatusResponse> {
        let image = self.find_image(&request.into_inner().image.unwrap_or_default().image).await?;
        Ok(Response::new(v1::ImageStatusResponse { image, ..Default::default() }))
    }

    /// An image that was built, loaded or tagged here is used without a pull if its name has no
    /// registry, and otherwise when the pull fails. `imagePullPolicy: Always` is the default for
    /// `latest`, and would else ask Docker Hub for it.
    async fn pull_image(
        &self,
        request: Request<v1::PullImageRequest>,
    ) -> Reply<v1::PullImageResponse> {
        let (metadata, _, request) = request.into_parts();
        let name = request.image.unwrap_or_default().image;
        let reference =
            Reference::parse(&name).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let present = self.find_image(&name).await?;
        let is_local = present.is_some_and(|image| {
            reference.digest().is_none() && !self.engine.images.was_pulled(&reference, &image.id)
        });
        // The agent asks for a copy from another node only if the original is gone.
        let is_copy = self.shared_image(name.clone()).await.is_ok_and(|it| it.origin.is_some());
        if !is_local || is_copy || reference.domain() != "docker.io" {
            match self.pull(name.clone(), request.auth, &metadata).await {
                Err(error) if is_local => {
                    tracing::info!(name, error = error.message(), "using the local image")
                }
                Err(error) => return Err(self.explain(&name, error).await),
                Ok(()) => {}
            }
        }
        let image = self.find_image(&name).await?;
        let image =
            image.ok_or_else(|| Status::not_found(format!("image {name:?} was removed")))?;
        Ok(Response::new(v1::PullImageResponse { image_ref: image.id }))
    }

    async fn remove_image(
        &self,
        request: Request<v1::RemoveImageRequest>,
    ) -> Reply<v1::RemoveImageResponse> {
        if let Some(image) =
            self.find_image(&request.into_inner().image.unwrap_or_default().image).await?
        {
            idempotent(self.engine.remove_image(&image.id, true, true).await.map(drop))?;
        }
        Ok(Response::new(v1::RemoveImageResponse {}))
    }

    async fn isopod_describe_image(
        &self,
        request: Request<v1::ImageSpec>,
    ) -> Reply<v1::SharedImage> {
        self.shared_image(request.into_inner().image).await.map(Response::new)
    }

    async fn isopod_read_blob(
        &self,
        request: Request<v1::SharedBlobRequest>,
    ) -> Reply<BoxStream<v1::BlobChunk>> {
        let chunks = self.shared_blob(request.into_inner()).await?;
        Ok(Response::new(Box::pin(ReceiverStream::new(chunks))))
    }

    async fn isopod_missing_blobs(
        &self,
        request: Request<v1::SharedImage>,
    ) -> Reply<v1::MissingBlobsResponse> {
        let digests = self.missing_blobs(request.into_inner()).await?;
        Ok(Response::new(v1::MissingBlobsResponse { digests }))
    }

    async fn isopod_copy_image(
        &self,
        request: Request<Streaming<v1::BlobChunk>>,
    ) -> Reply<v1::CopyImageResponse> {
        self.copy_image(request.into_inner()).await?;
        Ok(Response::new(v1::CopyImageResponse {}))
    }

    async fn image_fs_info(
        &self,
        _: Request<v1::ImageFsInfoRequest>,
    ) -> Reply<v1::ImageFsInfoResponse> {
        let budgets = self.engine.budgets.budget_usage().await.map_err(status)?;
        let images = budgets.iter().find(|budget| budget.name == "images");
        let mut usage = self.file_system(images.map_or(0, |budget| budget.used_bytes), 0);
        usage.inodes_used = None;
        let (image_filesystems, container_filesystems) = (vec![usage.clone()], vec![usage]);
        Ok(Response::new(v1::ImageFsInfoResponse { image_filesystems, container_filesystems }))
    }
}
