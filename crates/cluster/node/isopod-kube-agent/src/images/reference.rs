//! The parts of an image's name.

use isopod_cri::v1;

#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidReference {
    #[error("invalid reference format: repository name must be lowercase")]
    UpperCase,
    #[error("invalid reference format")]
    Malformed,
}

/// Returns whether an image got this name on the node. One that was pulled from the repository,
/// or pushed to it, has a digest there.
pub(super) fn is_local(image: &v1::Image, reference: &str) -> bool {
    !image.repo_digests.iter().any(|digest| repository(digest) == repository(reference))
}

/// Splits a reference into its name and the rest: the tag and the digest with their separators.
pub(super) fn split(reference: &str) -> (&str, &str) {
    let tagged = reference.split('@').next().unwrap_or_default();
    let last = tagged.rfind('/').map_or(0, |slash| slash + 1);
    reference.split_at(tagged[last..].find(':').map_or(tagged.len(), |colon| last + colon))
}

/// Returns a reference's repository in full, such as `docker.io/library/redis`.
pub(super) fn repository(reference: &str) -> String {
    let (name, _) = split(reference);
    let (host, path) = match name.split_once('/') {
        Some(("index.docker.io", path)) => ("docker.io", path),
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
        _ => ("docker.io", name),
    };
    let library = if host == "docker.io" && !path.contains('/') { "library/" } else { "" };
    format!("{host}/{library}{path}")
}

/// Returns whether a reference names an account on Docker Hub, as `acme/web` does and `web` does not.
pub(super) fn has_hub_owner(reference: &str) -> bool {
    repository(reference).strip_prefix("docker.io/").is_some_and(|it| !it.starts_with("library/"))
}

/// Returns a reference with its registry and its tag, and without its digest.
pub(super) fn full_name(reference: &str) -> String {
    let (_, suffix) = split(reference);
    let tag = suffix.split('@').next().unwrap_or_default();
    format!("{}{tag}", repository(reference))
}

pub(super) fn with_default_tag(reference: &str) -> Result<String, InvalidReference> {
    let repository = repository(reference);
    let (_, path) = repository.split_once('/').unwrap_or_default();
    let (_, suffix) = split(reference);
    if path.contains(|c: char| c.is_ascii_uppercase()) {
        return Err(InvalidReference::UpperCase);
    }
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    if !path.split('/').chain(suffix.split([':', '@']).skip(1)).all(is_word) {
        return Err(InvalidReference::Malformed);
    }
    Ok(if suffix.is_empty() { format!("{reference}:latest") } else { reference.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_get_a_default_tag_or_an_error() {
        for (text, expected) in [
            ("redis", Some("redis:latest")),
            ("localhost:5000/a/b", Some("localhost:5000/a/b:latest")),
            ("a:V1", Some("a:V1")),
            ("a@sha256:ab", Some("a@sha256:ab")),
            ("Redis", None),
            ("a b", None),
            ("a:", None),
            ("a//b", None),
        ] {
            assert_eq!(with_default_tag(text).ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn an_image_is_local_unless_its_repository_knows_it() {
        for (digests, reference, expected) in [
            (vec![], "web:latest", true),
            (vec!["docker.io/library/web@sha256:ab"], "web:latest", false),
            (vec!["web@sha256:ab"], "index.docker.io/library/web:1", false),
            (vec!["docker.io/library/nginx@sha256:ab"], "web:latest", true),
            (vec!["r.test:5000/web@sha256:ab"], "r.test:5000/web@sha256:ab", false),
        ] {
            let image = v1::Image {
                repo_digests: digests.into_iter().map(Into::into).collect(),
                ..Default::default()
            };
            assert_eq!(is_local(&image, reference), expected, "{reference}");
        }
    }

    #[test]
    fn only_an_account_on_docker_hub_is_an_owner() {
        let all = "web acme/web:1 index.docker.io/acme/web library/web localhost/web r.test/a/web";
        let owned = Vec::from_iter(all.split(' ').filter(|name| has_hub_owner(name)));
        assert_eq!(owned, ["acme/web:1", "index.docker.io/acme/web"]);
    }
}
