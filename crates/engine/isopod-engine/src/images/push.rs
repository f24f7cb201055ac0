//! Pushes: `isopod-transfer` moves the content, and the engine emits the events.

use super::pull::parse_platform;
use super::{ImageService, names, progress};
use crate::EventType;
use crate::error::{Error, Result};
use crate::model::{ProgressStream, PushImage, RegistryAuth};
use isopod_transfer::{Options, local_tags};
use std::sync::Arc;

impl ImageService {
    /// Pushes a name, or all names of a repository. The push ends when the stream is dropped.
    pub async fn push_image(self: &Arc<Self>, request: PushImage) -> Result<ProgressStream> {
        let reference = names::parse(&request.reference)?;
        if reference.digest().is_some() {
            return Err(Error::invalid("cannot push a digest reference"));
        }
        let options = Options {
            platform: parse_platform(request.platform.as_deref())?,
            credentials: request.auth.as_ref().and_then(RegistryAuth::credentials),
        };
        let references = local_tags(self.store(), &reference).await?;
        let (operation, stream) = progress::channel();
        let service = Arc::clone(self);
        let transfer = self.settings.transfer();
        let report = operation.reporter();
        let span = tracing::info_span!("push", image = %reference);
        operation.run(span, "push the image", async move {
            report.line(format!("The push refers to repository [{}]", reference.name())).await;
            for reference in references {
                let store = service.store();
                let pushed = transfer.push(store, &reference, &options, &report).await?;
                let mut attributes = pushed.image.config.config.labels;
                attributes.insert("name".to_owned(), reference.familiar_name());
                service.events.emit(EventType::Image, "push", &reference.familiar(), attributes);
            }
            Ok(())
        });
        Ok(stream)
    }
}
