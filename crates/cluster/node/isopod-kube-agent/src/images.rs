//! Pull policies, pull back-off, and the collection of unused images.

mod credentials;
mod error;
mod intents;
mod markers;
mod reference;
mod sharing;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use isopod_base::units::go_duration;
use isopod_cri::{Request, Status, v1};
use isopod_kube_pods::{ContainerSpec, Pod, Reason, backoff};
use isopod_kube_types::Meta;
use isopod_kube_types::core::PullPolicy;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;

use self::credentials::Login;
use self::error::Error;
use self::intents::Intents;
use self::markers::Markers;
use self::reference::{has_hub_owner, is_local, repository, split, with_default_tag};
use self::sharing::{Outcome, Sharing, Stage};
use crate::agent::Agent;
use crate::config::annotations;
use crate::log_archive::WORKLOAD_LABEL;
use crate::runtime::{CallError, Runtime, call};
use crate::worker::Worker;
use crate::{Options, describe};

const PARALLEL_PULLS: usize = 4;
/// An image that was used this recently is not collected.
const MINIMUM_AGE: Duration = Duration::from_secs(120);

pub(crate) struct Images {
    pulls: Semaphore,
    intents: Intents,
    markers: Markers,
    sharing: Sharing,
}

/// The failed pulls of one pod, by image.
#[derive(Default)]
pub(crate) struct PullFailures(HashMap<String, Failure>);

impl PullFailures {
    /// Returns whether the last pull of an image has failed.
    pub(crate) fn contains(&self, image: &str) -> bool {
        with_default_tag(image).is_ok_and(|reference| self.0.contains_key(&reference))
    }
}

struct Failure {
    count: u32,
    next_attempt: Instant,
    error: String,
    /// Another node has a newer build, so the image on this node must not run.
    is_outdated: bool,
}

/// An image that a container runs or mounts.
#[derive(Clone, Copy)]
pub(crate) struct ImageRequest<'a> {
    pub(crate) container: &'a str,
    pub(crate) image: &'a str,
    /// The volume as which it is mounted; `None` for the container's own image.
    pub(crate) volume: Option<&'a str>,
    policy: Option<&'a PullPolicy>,
}

impl<'a> ImageRequest<'a> {
    /// Returns the images of the volumes that a container mounts, and then its own.
    pub(crate) fn all(pod: &'a Pod, spec: &'a ContainerSpec) -> Vec<Self> {
        let policy = spec.image_pull_policy.as_ref();
        let own = Self { container: &spec.name, image: &spec.image, volume: None, policy };

        let is_mounted = |name: &str| spec.volume_mounts.iter().any(|mount| mount.name == name);
        let volumes = pod.spec().volumes.iter().filter(|volume| is_mounted(&volume.name));
        let mounted = volumes.filter_map(|volume| {
            let source = volume.image.as_deref()?;
            let policy = source.pull_policy.as_ref();
            Some(Self { image: &source.reference, volume: Some(&volume.name), policy, ..own })
        });
        mounted.chain([own]).collect()
    }
}

/// The search for one image.
struct Search<'a> {
    worker: &'a Worker,
    pod: &'a Pod,
    container: &'a str,
    /// The image as the pod names it.
    text: &'a str,
    /// That name with its tag.
    reference: String,
    policy: PullPolicy,
}

/// The result of a successful pull.
struct Pulled {
    /// The image's ID.
    id: String,
    /// The login that the registry accepted.
    login: Option<Login>,
    /// The time spent waiting for other pulls.
    waited: Duration,
}

impl Images {
    pub(crate) fn new(options: &Options) -> Self {
        let directory = options.root_directory.join("pulled-images-v1");
        Self {
            pulls: Semaphore::new(PARALLEL_PULLS),
            intents: Intents(directory.join("intents-v1")),
            markers: Markers(directory),
            sharing: Sharing::default(),
        }
    }
}

/// Returns an image, after a copy from another node or a pull if its policy demands one.
pub(crate) async fn ensure(
    worker: &Worker,
    pod: &Pod,
    request: ImageRequest<'_>,
    sandbox: &v1::PodSandboxConfig,
    failures: &mut PullFailures,
) -> Result<v1::Image, Reason> {
    let ImageRequest { container, image: text, policy, volume: _ } = request;
    let policy = policy.cloned().unwrap_or(PullPolicy::IfNotPresent);
    let reference = with_default_tag(text).map_err(|error| {
        let message = format!("Failed to apply default image tag {text:?}: couldn't parse image name {text:?}: {error}");
        worker.warning(container, "InspectFailed", &message);
        Reason::new("InvalidImageName", message)
    })?;
    let search = Search { worker, pod, container, text, reference, policy };

    let waiting = failures.0.get(&search.reference).filter(|it| it.next_attempt > Instant::now());
    if let Some(failure) = waiting {
        let present = if failure.is_outdated { None } else { search.present(false).await? };
        let message = format!("Back-off pulling image {text:?}: ErrImagePull: {}", failure.error);
        return present.ok_or_else(|| Reason::new("ImagePullBackOff", message));
    }

    let is_current_copy = search.ask_nodes_first().await.map_err(|error| match error {
        // No pull has failed, so the pod must not wait for a back-off once the runtime or the node is back.
        Error::Inspect { .. } | Error::Unanswered(_) => {
            Reason::new("ImageInspectError", describe(&error))
        }
        _ => search.fail(failures, &error, true),
    })?;
    if let Some(image) = search.present(is_current_copy).await? {
        // A node's build is not refreshed from Docker Hub, where a stranger may own its name.
        let is_own = is_current_copy && search.is_on_docker_hub();
        let is_tag = !text.contains('@');
        let is_swarm_default = search.policy == PullPolicy::IfNotPresent && is_swarm_task(sandbox);
        if is_swarm_default && is_tag && !is_own {
            return Ok(search.refresh(sandbox).await.unwrap_or(image));
        }
        return Ok(image);
    }

    if search.policy == PullPolicy::Never {
        let message = format!("Container image {text:?} is not present with pull policy of Never");
        worker.warning(container, "ErrImageNeverPull", &message);
        return Err(Reason::new("ErrImageNeverPull", message));
    }

    let image =
        search.fetch(sandbox).await.map_err(|error| search.fail(failures, &error, false))?;
    failures.0.remove(&search.reference);
    Ok(image)
}

/// Returns whether a pod runs a swarm's task. Docker pulls a tag before each task, and falls back on
/// the node's image. No pull policy of Kubernetes has that behaviour.
fn is_swarm_task(sandbox: &v1::PodSandboxConfig) -> bool {
    let is_in_swarm = sandbox.metadata.as_ref().is_some_and(|it| it.namespace == "swarm");
    is_in_swarm && sandbox.annotations.contains_key("isopod.io/swarm-task")
}

impl Search<'_> {
    fn is_on_docker_hub(&self) -> bool {
        repository(self.text).starts_with("docker.io/")
    }

    /// Returns whether the pod may mean Docker Hub's image as well as a node's build of that name.
    /// The build would hide every later push, and a pull could bring a stranger's image. `isopod up`
    /// has chosen its pods' images already.
    fn is_ambiguous(&self) -> bool {
        self.policy == PullPolicy::Always
            && has_hub_owner(self.text)
            && self.pod.label(WORKLOAD_LABEL).is_none()
    }

    /// Asks the other nodes before any pull. Returns whether this node now has a current copy of
    /// another node's build, which takes the place of the registry's image.
    async fn ask_nodes_first(&self) -> Result<bool, Error> {
        if self.policy == PullPolicy::Never {
            return Ok(false);
        }
        // With `Always`, the registry takes precedence over the nodes. Docker Hub is the exception,
        // because every name without a host belongs to it, including those of local builds.
        if self.policy == PullPolicy::Always && !self.is_on_docker_hub() {
            self.ask_nodes(Stage::BeforeRegistry).await?;
            return Ok(false);
        }
        self.ask_nodes(Stage::First).await
    }

    /// Pulls a tag that the node has. Returns `None` if that fails.
    async fn refresh(&self, sandbox: &v1::PodSandboxConfig) -> Option<v1::Image> {
        let error = match Box::pin(self.fetch(sandbox)).await {
            Ok(image) => return Some(image),
            Err(error) => describe(&error),
        };
        let message =
            format!("Using the node's image {:?}, since its pull failed: {error}", self.text);
        self.worker.warning(self.container, "PullFailed", &message);
        None
    }

    /// Reports a failed pull or copy, and starts or prolongs the back-off. `is_outdated` forbids
    /// running the node's image meanwhile.
    fn fail(&self, failures: &mut PullFailures, error: &Error, is_outdated: bool) -> Reason {
        let error = describe(error);
        self.worker.warning(
            self.container,
            "Failed",
            &format!("Failed to pull image {:?}: {error}", self.text),
        );
        let count = failures.0.get(&self.reference).map_or(0, |failure| failure.count) + 1;
        let next_attempt = Instant::now() + backoff(count);
        let failure = Failure { count, next_attempt, error: error.clone(), is_outdated };
        failures.0.insert(self.reference.clone(), failure);
        Reason::new("ErrImagePull", error)
    }

    async fn logins(&self) -> Vec<Login> {
        credentials::for_image(self.worker, self.pod, &repository(&self.reference)).await
    }

    async fn image(&self, name: &str) -> Result<Option<v1::Image>, Error> {
        let request = v1::ImageStatusRequest { image: Some(image_spec(name)), verbose: false };
        match call(self.worker.agent.runtime.images().image_status(request)).await {
            Ok(response) => Ok(response.image),
            Err(source) => Err(Error::Inspect { name: name.to_owned(), source }),
        }
    }

    /// Returns an image, and first marks it private if an unfinished pull with a login brought it.
    async fn marked_image(&self, name: &str) -> Result<Option<v1::Image>, Error> {
        let Images { intents, markers, .. } = &self.worker.agent.images;
        let Some(image) = self.image(name).await? else { return Ok(None) };

        let lacks_marker = markers.last_use(&image.id).is_none();
        if lacks_marker && intents.covers(&image)? && !self.was_built_here().await {
            markers.restrict(&image.id)?;
        }
        Ok(Some(image))
    }

    /// Returns the image on this node, if the pod may run it without a pull. `is_current_copy`
    /// says that the image is an up-to-date copy of another node's build.
    async fn present(&self, is_current_copy: bool) -> Result<Option<v1::Image>, Reason> {
        let markers = &self.worker.agent.images.markers;
        let image = self.marked_image(&self.reference).await;
        let image = image.map_err(|error| Reason::new("ImageInspectError", describe(&error)))?;
        let Some(image) = image else { return Ok(None) };
        // `Always` asks for a pull, unless the image does not come from a registry.
        let satisfies_policy = self.policy != PullPolicy::Always
            || is_current_copy
            || is_local(&image, &self.reference)
            || (self.is_on_docker_hub() && self.was_built_here().await);
        if !satisfies_policy {
            return Ok(None);
        }
        if self.is_ambiguous() && !self.has_run(&image) {
            let message = Error::Ambiguous(self.text.to_owned()).to_string();
            self.worker.warning(self.container, "Failed", &message);
            return Err(Reason::new("ErrImagePull", message));
        }
        if markers.is_private(&image.id)
            && !self.has_run(&image)
            && !markers.admits(&image.id, &self.logins().await)
        {
            return Ok(None);
        }
        markers.touch(&image.id);
        let message = format!(
            "Container image {:?} already present on machine and can be accessed by the pod",
            self.text
        );
        self.worker.normal(self.container, "Pulled", &message);
        Ok(Some(image))
    }

    /// Returns whether this pod has run the image before. A restart then needs no registry, even if
    /// the pod's Secret is gone. Only the runtime's containers count, and not the pod's status.
    fn has_run(&self, image: &v1::Image) -> bool {
        self.worker.observation().containers.iter().any(|run| {
            let is_same = run.image_ref == image.id || image.repo_digests.contains(&run.image_ref);
            is_same && !run.sandbox_id.is_empty()
        })
    }

    /// Returns whether the image was built, tagged or loaded in this node's isopod engine. That
    /// engine gives every image a digest, so [`is_local`] cannot tell.
    async fn was_built_here(&self) -> bool {
        let mut images = self.worker.agent.runtime.images();
        let described = call(images.isopod_describe_image(image_spec(&self.reference))).await;
        match described {
            Ok(image) => image.origin.is_none(),
            // This is the usual answer: the engine describes only the images that it shares, and
            // other runtimes lack the call.
            Err(error) => {
                tracing::debug!(image = self.text, "not taking the image for a build: {error}");
                false
            }
        }
    }

    /// Takes a better image from another node. Returns whether this node now has a current copy.
    async fn ask_nodes(&self, stage: Stage) -> Result<bool, Error> {
        let agent = &self.worker.agent;
        let text = self.text;
        let outcome = Box::pin(sharing::update(self.worker, &self.reference, stage)).await;
        // A container that restarts with the image that it had goes back to nothing older.
        if matches!(outcome, Err(Error::Unanswered(_)))
            && self.image(&self.reference).await?.is_some_and(|image| self.has_run(&image))
        {
            return Ok(true);
        }
        match outcome? {
            Outcome::Unshared => Ok(false),
            Outcome::Current => Ok(true),
            Outcome::Copied(node) => {
                self.worker.normal(
                    self.container,
                    "Copied",
                    &format!("Copied image {text:?} from node {node}"),
                );
                let image = self.image(&self.reference).await?.ok_or(Error::CopyRemoved)?;
                if !agent.images.markers.is_private(&image.id) {
                    agent.images.markers.record(&image.id, None, true)?;
                }
                agent.images.markers.record_name(&image.id, &self.reference)?;
                Ok(true)
            }
            Outcome::Outranked(node) => {
                let own = &agent.options.node_name;
                let label = sharing::BUILDER_LABEL;
                let message = format!(
                    "Other nodes run the older image {text:?} of node {node}. To share this one: kubectl label node {own} {label}=true"
                );
                self.worker.warning(self.container, "ImageNotShared", &message);
                Ok(false)
            }
        }
    }

    /// Pulls the image, or failing that copies it from any node.
    async fn fetch(&self, sandbox: &v1::PodSandboxConfig) -> Result<v1::Image, Error> {
        let Images { intents, markers, .. } = &self.worker.agent.images;
        let before = self.marked_image(&self.reference).await?;
        let began = Instant::now();

        // The intent has no drop guard, because it must outlast a pull that is cancelled.
        let logins = self.logins().await;
        let intent = if logins.is_empty() {
            None
        } else {
            Some(intents.record(&self.reference, before.as_ref())?)
        };
        let withdraw_intent = || {
            if let Some(path) = &intent {
                crate::remove_file(path);
            }
        };

        self.worker.normal(self.container, "Pulling", &format!("Pulling image {:?}", self.text));
        let Pulled { id, login, waited } = match self.pull(sandbox, logins).await {
            Ok(pulled) => pulled,
            Err(error) => {
                withdraw_intent();
                return self.copy_after_failed_pull(error, before.is_some()).await;
            }
        };

        let image = self.marked_image(&id).await?;
        withdraw_intent();
        let image = image.ok_or(Error::PullRemoved)?;
        // The runtime also answers for a local image's ID, without asking a registry.
        if markers.is_private(&image.id) && is_local(&image, &self.reference) {
            return Err(Error::Private);
        }
        if self.was_built_here().await {
            let message = format!(
                "Container image {:?} already present on machine; the registry did not provide it",
                self.text
            );
            self.worker.normal(self.container, "Pulled", &message);
            return Ok(image);
        }

        let is_new = before.is_none_or(|old| old.id != image.id);
        markers.record(&image.id, login.as_ref(), is_new)?;
        if is_new {
            markers.record_name(&image.id, &self.reference)?;
        }
        intents.clear(&self.reference)?;

        self.report_pull(&image, began.elapsed(), waited);
        Ok(image)
    }

    /// Copies the image from any node. If none has it, the result is the pull's error.
    async fn copy_after_failed_pull(
        &self,
        error: Error,
        has_image: bool,
    ) -> Result<v1::Image, Error> {
        match self.ask_nodes(Stage::AfterRegistry { has_image }).await {
            Ok(true) => match self.present(true).await {
                Ok(image) => image.ok_or(error),
                Err(reason) => {
                    tracing::warn!(image = self.text, "cannot use the copy: {}", reason.message);
                    Err(error)
                }
            },
            Ok(false) => Err(error),
            Err(other) => Err(Error::Nowhere(Box::new([error, other]))),
        }
    }

    fn report_pull(&self, image: &v1::Image, elapsed: Duration, waited: Duration) {
        let millis = |time: Duration| {
            go_duration(Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000))
        };
        let own = millis(elapsed.saturating_sub(waited));
        let total = millis(elapsed);
        let message = format!(
            "Successfully pulled image {:?} in {own} ({total} including waiting). Image size: {} bytes.",
            self.text, image.size
        );
        self.worker.normal(self.container, "Pulled", &message);
    }

    /// Pulls the image with each matching login until one succeeds, or without a login if none
    /// matches.
    async fn pull(
        &self,
        sandbox: &v1::PodSandboxConfig,
        logins: Vec<Login>,
    ) -> Result<Pulled, Error> {
        let mut logins = Vec::from_iter(logins.into_iter().map(Some));
        if logins.is_empty() {
            logins.push(None);
        }

        let agent = &self.worker.agent;
        let began = Instant::now();
        let _permit = agent.images.pulls.acquire().await;
        let waited = began.elapsed();

        let mut errors = Vec::new();
        for login in logins {
            let request = v1::PullImageRequest {
                image: Some(image_spec(&self.reference)),
                auth: login.as_ref().map(|login| login.auth.clone()),
                sandbox_config: Some(sandbox.clone()),
            };
            match agent.runtime.images().pull_image(pull_request(&agent.options, request)).await {
                Ok(response) => {
                    return Ok(Pulled { id: response.into_inner().image_ref, login, waited });
                }
                Err(status) => errors.push(status.into()),
            }
        }
        Err(Error::Pull(errors))
    }
}

/// Names the node's `registries.yaml` in a request. Other runtimes ignore that.
fn pull_request(options: &Options, pull: v1::PullImageRequest) -> Request<v1::PullImageRequest> {
    let mut request = Request::new(pull);
    if let Some(file) = &options.registries_file {
        let path = MetadataValue::from_bytes(file.as_os_str().as_encoded_bytes());
        request.metadata_mut().insert_bin(isopod_cri::REGISTRIES_FILE_KEY, path);
    }
    if options.disable_default_endpoint {
        request.metadata_mut().insert(isopod_cri::NO_DEFAULT_ENDPOINT_KEY, 1.into());
    }
    request
}

/// Waits for the runtime, and pulls an image that it lacks. The agent never collects that image.
pub async fn pull_unless_present(options: &Options, name: &str) -> Result<(), Status> {
    let reference =
        with_default_tag(name).map_err(|it| Status::invalid_argument(it.to_string()))?;
    let mut images = Runtime::connect(&options.runtime_endpoint).await.images();

    let image = Some(image_spec(&reference));
    let present =
        images.image_status(v1::ImageStatusRequest { image: image.clone(), verbose: false });
    if present.await?.into_inner().image.is_none() {
        let pull = v1::PullImageRequest { image, ..Default::default() };
        images.pull_image(pull_request(options, pull)).await?;
    }
    Ok(())
}

fn image_spec(reference: &str) -> v1::ImageSpec {
    v1::ImageSpec { image: reference.to_owned(), ..Default::default() }
}

/// Removes unused images that the agent has pulled, least recently used first, until `bytes` are
/// freed. Other images may belong to the engine's other users. Returns the bytes freed.
pub(crate) async fn collect(agent: &Agent, bytes: u64) -> Result<u64, CallError> {
    let mut used = HashSet::new();
    for container in agent.runtime.containers(None).await? {
        let mounted = container.annotations.get(annotations::MOUNTED_IMAGES);
        used.extend(mounted.iter().flat_map(|ids| ids.split(',')).map(str::to_owned));
        let named = container.image.unwrap_or_default().image;
        used.extend([container.image_ref, container.image_id, named]);
    }

    let mut unused = Vec::new();
    let listed = call(agent.runtime.images().list_images(v1::ListImagesRequest::default())).await?;
    for image in listed.images {
        // An image without a marker is not the agent's.
        let Some(last_use) = agent.images.markers.last_use(&image.id) else { continue };
        let is_used = image.repo_digests.iter().chain([&image.id]).any(|name| used.contains(name));
        if image.pinned || agent.images.markers.is_claimed(&image.id, &image.repo_tags) || is_used {
            agent.images.markers.touch(&image.id);
        } else if last_use.elapsed().is_ok_and(|age| age >= MINIMUM_AGE) {
            unused.push((last_use, image.id, image.size));
        }
    }

    unused.sort();
    let mut freed = 0;
    for (_, id, size) in unused {
        if freed >= bytes {
            break;
        }
        let request = v1::RemoveImageRequest { image: Some(image_spec(&id)) };
        match call(agent.runtime.images().remove_image(request)).await {
            Ok(_) => {
                tracing::info!(image = id, size, "removed an unused image");
                agent.images.markers.remove(&id);
                freed += size;
            }
            Err(error) => tracing::debug!(image = id, "cannot remove an unused image: {error}"),
        }
    }
    Ok(freed)
}
