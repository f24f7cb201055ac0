//! `compose config --resolve-image-digests`: pins images to their digests in the registry.

use anyhow::{Context, Result};
use http::Method;
use isopod_client::{Payload, image_path};
use isopod_compose::{Kind, Project};
use isopod_docker_cli::image::auth_header;
use isopod_docker_cli::reference::{qualified, with_tag};
use isopod_docker_cli::session::Session;
use isopod_docker_types::DistributionInspect;

/// Replaces each service's image by its full name with a digest, unless it has one.
pub(super) async fn pin_images(session: &Session, project: &mut Project) -> Result<()> {
    for service in project.services.values_mut() {
        let Kind::Map(fields) = &mut service.node.kind else { continue };
        let Some((_, node)) = fields.iter_mut().find(|(key, _)| key == "image") else { continue };
        let Some(image) = node.as_str().filter(|image| !image.contains('@')) else { continue };

        let (registry, name) = qualified(&with_tag(image));
        let digest = digest_of(session, &registry, &name).await;
        let digest =
            digest.with_context(|| format!("service {}: resolve {image}", service.name))?;
        node.kind = Kind::Text(format!("{name}@{digest}"));
    }
    Ok(())
}

async fn digest_of(session: &Session, registry: &str, image: &str) -> Result<String> {
    let headers = [("X-Registry-Auth", auth_header(session, registry).await?)];
    let path = format!("/distribution/{}/json", image_path(image));
    let bytes = session.client.fetch(Method::GET, &path, &headers, Payload::Empty).await?;
    let found: DistributionInspect = serde_json::from_slice(&bytes)?;
    Ok(found.descriptor.digest)
}
