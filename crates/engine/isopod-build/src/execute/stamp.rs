//! Stamps the image of a compose service with the digest of its inputs.
//!
//! Two builders give the same inputs different IDs, since files and steps have dates. By the stamp, a
//! deployment sees that a colleague's image is the one that runs.

use isopod_app::BuildStamp;
use isopod_base::times::Timestamp;
use isopod_dockerfile::MountKind;
use isopod_images::Image;

use super::builder::Job;
use super::key::Key;
use super::state::State;
use crate::cache::CacheEntry;
use crate::error::BuildError;
use crate::plan::{Op, Step};
use crate::request::Request;

const PROJECT_LABEL: &str = "com.docker.compose.project";
const SERVICE_LABEL: &str = "com.docker.compose.service";

/// Reports whether a build is that of a compose service. A reproducible build is excluded, because
/// a stamp may contain the time of the build.
pub(super) fn is_wanted(request: &Request) -> bool {
    request.labels.contains_key(SERVICE_LABEL) && request.epoch.is_none()
}

/// Writes the stamp into the result's comment, and returns the stamp's key in the cache. Returns
/// `None` if the result gets no stamp.
pub(super) fn apply(job: &Job<'_>, result: &mut State) -> Result<Option<String>, BuildError> {
    if !is_wanted(job.request)
        || result.untouched.is_some()
        || job.plan.steps.iter().any(has_hidden_inputs)
    {
        return Ok(None);
    }
    let mut key = Key::new("stamp");
    key.text(&result.id().to_string());
    let key = key.finish();

    // If other inputs have built the same image before, their stamp is reused, so that the image's
    // ID stays the same. The entry's description holds the stamp.
    let cache = &job.builder.cache;
    let now = Timestamp::now();
    let entry = match cache.step(&key) {
        Some(known) => CacheEntry { used: now, uses: known.uses + 1, ..known },
        None => {
            let description = compute(job, now)?.to_string();
            CacheEntry { size: 0, layer: None, created: now, used: now, uses: 0, description }
        }
    };
    result.config.comment = Some(entry.description.clone());
    cache.put(&[(key.clone(), entry)])?;
    Ok(Some(key))
}

/// Digests the inputs of a build. `refreshed_ns` becomes the last time at which this build or that
/// of a base has bypassed the cache, since the same inputs may then give other files.
fn compute(job: &Job<'_>, now: Timestamp) -> Result<BuildStamp, BuildError> {
    let mut key = Key::new("inputs");
    key.bytes(&serde_json::to_vec(&job.request.platform).expect("plain data"))
        .number(job.request.squash.into());

    let mut refreshed_ns = 0;
    for (wanted, image) in job.images {
        let base = stamp_of(image, job.request);
        key.text(&wanted.name).text(&base.inputs);
        refreshed_ns = refreshed_ns.max(base.refreshed_ns);
    }
    for (number, stage) in job.plan.stages.iter().enumerate() {
        key.text(&stage.base.to_string())
            .bytes(&serde_json::to_vec(&stage.platform).expect("plain data"));
        for digest in &job.result(number)?.inputs {
            key.text(digest.hex());
        }
    }

    for step in &job.plan.steps {
        key.text(&step.text).optional(step.author.as_deref());
        key.bytes(&serde_json::to_vec(&step.config).expect("plain data"));
        // The digests above omit the files that a step takes from other stages. The names of those
        // stages and paths stand in for them.
        let sources = match &step.op {
            Op::Copy(copy) => {
                key.list(&copy.sources);
                vec![&copy.from]
            }
            Op::Run(run) => run.mounts.iter().map(|(_, input)| input).collect(),
            Op::From | Op::Config | Op::Workdir { .. } => Vec::new(),
        };
        for source in sources.into_iter().flatten() {
            key.text(&source.to_string());
        }
        if step.no_cache {
            refreshed_ns = now.nanos();
        }
    }
    Ok(BuildStamp { inputs: key.finish(), refreshed_ns })
}

/// Reports whether a step reads a secret or an SSH agent, which no stamp can describe.
fn has_hidden_inputs(step: &Step) -> bool {
    let Op::Run(run) = &step.op else { return false };
    run.mounts.iter().any(|(mount, _)| matches!(mount.kind, MountKind::Secret | MountKind::Ssh))
}

/// Returns the stamp that stands for a base image. An image of the same project has its own stamp.
/// Any other base is identified by its ID, because a nightly rebuild of the same inputs has new
/// packages.
fn stamp_of(image: &Image, request: &Request) -> BuildStamp {
    let is_sibling =
        image.config.config.labels.get(PROJECT_LABEL) == request.labels.get(PROJECT_LABEL);
    if is_sibling && let Some(own) = image.config.comment.as_deref().and_then(BuildStamp::parse) {
        return own;
    }
    BuildStamp { inputs: image.id.to_string(), refreshed_ns: 0 }
}
