//! Names: short as users write them, canonical as the store keeps them.

use crate::error::{Error, Result};
use isopod_images::{Image, ImageError, Images};
use isopod_oci::image::Platform;
use isopod_registry::Reference;
pub(super) use isopod_transfer::canonical_name as canonical;

/// Reads a name as docker does.
pub(super) fn parse(text: &str) -> Result<Reference> {
    Reference::parse(text).map_err(Error::invalid)
}

/// For the store, which reads archives with short names in them.
pub(super) fn canonical_text(text: &str) -> Result<String, String> {
    Reference::parse(text).map(|reference| canonical(&reference)).map_err(|e| e.to_string())
}

/// A canonical name as docker shows it.
pub(super) fn familiar(name: &str) -> String {
    Reference::parse(name).map_or_else(|_| name.to_owned(), |reference| reference.familiar())
}

/// Finds an image by name, digest, id or the beginning of an id, in docker's order: a name goes
/// before an id that looks alike.
pub(crate) fn find(store: &Images, text: &str, platform: Option<&Platform>) -> Result<Image> {
    if text.starts_with("sha256:") || is_full_id(text) {
        return Ok(store.resolve(text, platform)?);
    }
    let reference = parse(text)?;
    let missing = || {
        Error::not_found(format_args!("No such image: {}", reference.with_default_tag().familiar()))
    };
    match store.resolve(&canonical(&reference), platform) {
        Ok(image) if is_in_repository(&image, &reference) => return Ok(image),
        Ok(_) => return Err(missing()),
        Err(ImageError::NotFound { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    if !is_id_prefix(text) {
        return Err(missing());
    }
    match store.resolve(text, platform) {
        Ok(image) => Ok(image),
        Err(ImageError::NotFound { .. }) => Err(missing()),
        Err(error) => Err(error.into()),
    }
}

/// The store finds `name@digest` by the digest alone. As in Docker, the image must also have that
/// name under some tag. One that has lost all its names counts, since it may have had this one.
fn is_in_repository(image: &Image, reference: &Reference) -> bool {
    let mut names = image.names.iter().flat_map(|name| Reference::parse(name));
    image.names.is_empty() || names.any(|own| own.repository() == reference.repository())
}

fn is_full_id(text: &str) -> bool {
    text.len() == 64 && is_id_prefix(text)
}

pub(super) fn is_id_prefix(text: &str) -> bool {
    text.len() <= 64 && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}
