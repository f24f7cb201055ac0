//! The two forms of an image's name that always lead to the same image.

/// Reports whether a name has the tag `id-<short ID>`, which isopod gives an image to pin it.
pub(crate) fn has_id_tag(image: &str) -> bool {
    image.contains(":id-")
}

/// Reports whether a name has a registry's digest, as in `postgres:17@sha256:…`.
pub(crate) fn has_digest(image: &str) -> bool {
    image.contains('@')
}
