//! Pull policies, pull back-off, and the collection of unused images.

mod credentials;

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use isopod_base::units::go_duration;
use isopod_cri::v1;
use isopod_kube_client::Object;
use isopod_kube_pods::{Pod, Reason, backoff};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::Options;
use crate::agent::Agent;
use crate::runtime::call;
use crate::worker::Worker;

const PARALLEL_PULLS: usize = 4;
/// An image that was used this recently is not collected.
const MINIMUM_AGE: Duration = Duration::from_secs(120);

pub(crate) struct Images {
    pulls: Semaphore,
    /// Holds an empty file for each image that the agent has pulled, with the time of its last use.
    markers: PathBuf,
}

/// The failed pulls of one pod by image: their number, the time of the next, and the last error.
#[derive(Default)]
pub(crate) struct PullFailures(HashMap<String, (u32, Instant, String)>);

impl Images {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            pulls: Semaphore::new(PARALLEL_PULLS),
            markers: options.root_directory.join("pulled-images-v1"),
        }
    }

    fn marker(&self, id: &str) -> PathBuf {
        self.markers.join(id.replace(['/', '.'], "_"))
    }

    fn touch(&self, id: &str, create: bool) {
        if create {
            fs::create_dir_all(&self.markers).ok();
        }
        let file = fs::File::options().append(true).create(create).open(self.marker(id));
        file.and_then(|file| file.set_modified(std::time::SystemTime::now())).ok();
    }
}

/// Returns a container's image, after a pull if its policy demands one.
pub(crate) async fn ensure(
    worker: &Worker,
    pod: &Pod,
    spec: &Value,
    sandbox: &v1::PodSandboxConfig,
    failures: &mut PullFailures,
) -> Result<v1::Image, Reason> {
    let (name, text, policy) =
        (spec["name"].text(), spec["image"].text(), spec["imagePullPolicy"].text());
    let reference = with_default_tag(text).map_err(|error| {
        let message = format!("Failed to apply default image tag {text:?}: couldn't parse image name {text:?}: {error}");
        worker.event(name, "Warning", "InspectFailed", &message);
        Reason::new("InvalidImageName", message)
    })?;
    let present = status(&worker.agent, &reference).await?;
    if let Some(image) =
        present.as_ref().filter(|image| policy != "Always" || is_local(image, &reference))
    {
        worker.agent.images.touch(&image.id, false);
        worker.event(
            name,
            "Normal",
            "Pulled",
            &format!("Container image {text:?} already present on machine"),
        );
        return Ok(image.clone());
    }
    if policy == "Never" {
        let message = format!("Container image {text:?} is not present with pull policy of Never");
        worker.event(name, "Warning", "ErrImageNeverPull", &message);
        return Err(Reason::new("ErrImageNeverPull", message));
    }
    let failed = failures.0.get(&reference);
    if let Some((_, _, error)) = failed.filter(|(_, due, _)| *due > Instant::now()) {
        return Err(Reason::new(
            "ImagePullBackOff",
            format!("Back-off pulling image {text:?}: ErrImagePull: {error}"),
        ));
    }
    worker.event(name, "Normal", "Pulling", &format!("Pulling image {text:?}"));
    let began = Instant::now();
    let (id, waited) = match pull(worker, pod, &reference, sandbox).await {
        Ok(pulled) => pulled,
        Err(error) => {
            let count = failed.map_or(0, |(count, ..)| *count) + 1;
            failures.0.insert(reference, (count, Instant::now() + backoff(count), error.clone()));
            worker.event(
                name,
                "Warning",
                "Failed",
                &format!("Failed to pull image {text:?}: {error}"),
            );
            return Err(Reason::new("ErrImagePull", error));
        }
    };
    failures.0.remove(&reference);
    let image = status(&worker.agent, &id).await?;
    let image = image
        .ok_or_else(|| Reason::new("ImageInspectError", "the image was removed after its pull"))?;
    worker.agent.images.touch(&image.id, present.is_none_or(|old| old.id != image.id));
    let millis = |time: Duration| {
        go_duration(Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000))
    };
    let (own, total) = (millis(began.elapsed().saturating_sub(waited)), millis(began.elapsed()));
    let message = format!(
        "Successfully pulled image {text:?} in {own} ({total} including waiting). Image size: {} bytes.",
        image.size
    );
    worker.event(name, "Normal", "Pulled", &message);
    Ok(image)
}

/// Tries each matching credential. Returns the image's ID and the time spent in the queue.
async fn pull(
    worker: &Worker,
    pod: &Pod,
    reference: &str,
    sandbox: &v1::PodSandboxConfig,
) -> Result<(String, Duration), String> {
    let mut logins: Vec<_> = credentials::for_image(worker, pod, &repository(reference))
        .await
        .into_iter()
        .map(Some)
        .collect();
    if logins.is_empty() {
        logins.push(None);
    }
    let began = Instant::now();
    let _permit = worker.agent.images.pulls.acquire().await;
    let (waited, mut errors) = (began.elapsed(), Vec::new());
    for auth in logins {
        let request = v1::PullImageRequest {
            image: Some(image_spec(reference)),
            auth,
            sandbox_config: Some(sandbox.clone()),
        };
        match worker.agent.runtime.images().pull_image(request).await {
            Ok(response) => return Ok((response.into_inner().image_ref, waited)),
            Err(status) => errors.push(status.message().to_owned()),
        }
    }
    Err(errors.join(", "))
}

async fn status(agent: &Agent, reference: &str) -> Result<Option<v1::Image>, Reason> {
    let request = v1::ImageStatusRequest { image: Some(image_spec(reference)), verbose: false };
    let response = call(agent.runtime.images().image_status(request)).await;
    let failed = |error| {
        Reason::new("ImageInspectError", format!("Failed to inspect image {reference:?}: {error}"))
    };
    Ok(response.map_err(failed)?.image)
}

fn image_spec(reference: &str) -> v1::ImageSpec {
    v1::ImageSpec { image: reference.to_owned(), ..Default::default() }
}

/// Returns whether an image got this name on the node. One that was pulled from the repository,
/// or pushed to it, has a digest there.
fn is_local(image: &v1::Image, reference: &str) -> bool {
    !image.repo_digests.iter().any(|digest| repository(digest) == repository(reference))
}

/// Splits a reference into its name and the rest: the tag and the digest with their separators.
fn split(reference: &str) -> (&str, &str) {
    let tagged = reference.split('@').next().unwrap_or_default();
    let last = tagged.rfind('/').map_or(0, |slash| slash + 1);
    reference.split_at(tagged[last..].find(':').map_or(tagged.len(), |colon| last + colon))
}

/// Returns a reference's repository in full, such as `docker.io/library/redis`.
fn repository(reference: &str) -> String {
    let (name, _) = split(reference);
    let (host, path) = match name.split_once('/') {
        Some(("index.docker.io", path)) => ("docker.io", path),
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
        _ => ("docker.io", name),
    };
    let library = if host == "docker.io" && !path.contains('/') { "library/" } else { "" };
    format!("{host}/{library}{path}")
}

fn with_default_tag(reference: &str) -> Result<String, &'static str> {
    let repository = repository(reference);
    let (_, path) = repository.split_once('/').unwrap_or_default();
    let (_, suffix) = split(reference);
    if path.contains(|c: char| c.is_ascii_uppercase()) {
        return Err("invalid reference format: repository name must be lowercase");
    }
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    if !path.split('/').chain(suffix.split([':', '@']).skip(1)).all(is_word) {
        return Err("invalid reference format");
    }
    Ok(if suffix.is_empty() { format!("{reference}:latest") } else { reference.to_owned() })
}

/// Removes unused images that the agent has pulled, least recently used first, until `bytes` are
/// freed. Other images may belong to the engine's other users. Returns the bytes freed.
pub(crate) async fn collect(agent: &Agent, bytes: u64) -> Result<u64, String> {
    let containers = agent.runtime.containers(None).await?.into_iter();
    let used: HashSet<_> = containers
        .flat_map(|it| [it.image_ref, it.image_id, it.image.unwrap_or_default().image])
        .collect();
    let mut unused = Vec::new();
    for image in
        call(agent.runtime.images().list_images(v1::ListImagesRequest::default())).await?.images
    {
        let Ok(last_use) =
            fs::metadata(agent.images.marker(&image.id)).and_then(|it| it.modified())
        else {
            continue;
        };
        // A second tag means that a user of the engine has claimed it.
        if image.pinned
            || image.repo_tags.len() > 1
            || image.repo_digests.iter().chain([&image.id]).any(|name| used.contains(name))
        {
            agent.images.touch(&image.id, false);
        } else if last_use.elapsed().is_ok_and(|age| age >= MINIMUM_AGE) {
            unused.push((last_use, image.id, image.size));
        }
    }
    unused.sort();
    let mut freed = 0;
    for (_, id, size) in unused {
        let request = v1::RemoveImageRequest { image: Some(image_spec(&id)) };
        if freed < bytes && call(agent.runtime.images().remove_image(request)).await.is_ok() {
            tracing::info!(image = id, size, "removed an unused image");
            fs::remove_file(agent.images.marker(&id)).ok();
            freed += size;
        }
    }
    Ok(freed)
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
}
