//! The two forms of an image's name that always lead to the same image.

/// Reports whether a name has the tag `id-<short ID>`, which isopod gives an image to pin it.
pub(crate) fn has_id_tag(image: &str) -> bool {
    let is_short_id = |id: &str| id.len() == 12 && id.bytes().all(|it| it.is_ascii_hexdigit());
    image.rsplit_once(":id-").is_some_and(|(_, id)| is_short_id(id))
}

/// Reports whether a name has a registry's digest, as in `postgres:17@sha256:…`.
pub(crate) fn has_digest(image: &str) -> bool {
    image.contains('@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_own_tag_pins_nothing() {
        for (image, expected) in [
            ("web:id-0123456789ab", true),
            ("services:id-v2", false),
            ("services:id-2", false),
            ("web:id-0123456789ab-beta", false),
        ] {
            assert_eq!(has_id_tag(image), expected, "{image}");
        }
    }
}
