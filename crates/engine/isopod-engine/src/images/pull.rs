//! Pulls: `isopod-transfer` moves the content, and the engine emits the events.

use super::{ImageService, names, progress};
use crate::EventType;
use crate::error::{Error, Result};
use crate::model::{ProgressStream, PullImage, RegistryAuth};
use isopod_images::platform;
use isopod_oci::image::Platform;
use isopod_registry::{Reference, Registries};
use isopod_transfer::{Options, Reporter, Transfer};
use std::collections::BTreeMap;
use std::sync::Arc;

impl ImageService {
    /// Pulls an image, or every tag of a repository. The pull is given up, and resumed by the
    /// next one, when the stream is dropped.
    pub async fn pull_image(self: &Arc<Self>, request: PullImage) -> Result<ProgressStream> {
        self.pull_with(request, self.settings.transfer())
    }

    /// Like [`Self::pull_image`] for one tag, through the mirrors and with the logins of a
    /// `registries.yaml`.
    pub fn pull_image_through(
        self: &Arc<Self>,
        request: PullImage,
        registries: &Registries,
    ) -> Result<ProgressStream> {
        let reference = names::parse(&request.reference)?;
        let transfer = self.settings.transfer();
        let client = registries.client(transfer.client(), &reference).map_err(Error::invalid)?;
        self.pull_with(request, transfer.with_client(client))
    }

    fn pull_with(
        self: &Arc<Self>,
        request: PullImage,
        transfer: Transfer,
    ) -> Result<ProgressStream> {
        let reference = names::parse(&request.reference)?;
        if request.all_tags && (reference.tag().is_some() || reference.digest().is_some()) {
            return Err(Error::invalid("tag can't be used with --all-tags/-a"));
        }
        let options = Options {
            platform: parse_platform(request.platform.as_deref())?,
            credentials: request.auth.as_ref().and_then(RegistryAuth::credentials),
        };

        let (operation, stream) = progress::channel();
        let service = Arc::clone(self);
        let report = operation.reporter();
        let span = tracing::info_span!("pull", image = %reference);
        operation.run(span, "pull the image", async move {
            let auth = request.auth.as_ref();
            if !request.all_tags {
                let reference = reference.with_default_tag();
                return service.pull_one(&transfer, &reference, &options, &report).await;
            }
            for tag in service.remote(&reference, auth).tags().await? {
                let tagged = reference.with_tag(&tag).map_err(Error::invalid)?;
                service.pull_one(&transfer, &tagged, &options, &report).await?;
            }
            Ok(())
        });
        Ok(stream)
    }

    async fn pull_one(
        &self,
        transfer: &Transfer,
        reference: &Reference,
        options: &Options,
        report: &Reporter,
    ) -> Result<()> {
        tracing::debug!(%reference, has_credentials = options.credentials.is_some(), "pulling");
        let pulled = transfer.pull(self.store(), reference, options, report).await?;
        tracing::debug!(id = %pulled.image.id, up_to_date = pulled.up_to_date, "pulled");
        self.record_pull(reference, pulled.image.id.to_string()).await?;
        if options.credentials.is_none() {
            self.record_public(reference).await?;
        }

        let mut attributes =
            if pulled.up_to_date { BTreeMap::new() } else { pulled.image.config.config.labels };
        attributes.insert("name".to_owned(), reference.familiar_name());
        self.events.emit(EventType::Image, "pull", &reference.familiar(), attributes);
        self.settings.request_budget_check();
        Ok(())
    }
}

/// Reads `os/arch[/variant]`; none means this host's.
pub(super) fn parse_platform(text: Option<&str>) -> Result<Option<Platform>> {
    match text {
        None | Some("") => Ok(None),
        Some(text) => platform::parse(text).map(Some).map_err(|error| {
            let os = text.split('/').next().unwrap_or_default();
            match os.to_lowercase().as_str() {
                blank if blank.trim().is_empty() => {
                    Error::invalid(format_args!("{os:?} is an invalid OS component of {text:?}"))
                }
                "darwin" | "freebsd" | "macos" | "windows" if os == text => {
                    Error::invalid(format_args!("{text}: the operating system is not supported"))
                }
                _ => Error::invalid(error),
            }
        }),
    }
}
