//! A release's images: the facts for their review, and whether a service keeps the image that it has.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{BuildStamp, ImageCheck};
use isopod_client::api::apps::Lookup;
use isopod_client::api::optional;
use isopod_client::{Client, ClientError};
use isopod_compose::{Project, labels};
use isopod_docker_types::ImageInspect;

/// Returns the names that the builds of `services` give, unless the project has built their present image.
/// Each has that image's ID, if there is one.
///
/// # Errors
/// The engine does not answer.
pub async fn claimed_images(
    engine: &Client,
    project: &Project,
    services: &[String],
) -> Result<BTreeMap<String, Option<String>>, ClientError> {
    let mut claimed = BTreeMap::new();
    for name in built_images(project, |name| services.contains(name)) {
        let present = optional(engine.images().inspect(&name).await)?;
        let builder =
            present.as_ref().and_then(|it| it.config.as_ref()?.labels.get(labels::PROJECT));
        if builder != Some(&project.name) {
            claimed.insert(name, present.map(|it| it.id));
        }
    }
    Ok(claimed)
}

/// Fails if the engine finds one of a release's images to be another application's.
///
/// # Errors
/// It does so, or does not answer.
pub async fn check_images(engine: &Client, check: &ImageCheck) -> Result<(), ClientError> {
    // dockerd keeps no records, and so knows no applications.
    if !keeps_records(engine).await? {
        return Ok(());
    }
    engine.post("/isopod/images/check", check).await
}

/// Reports whether an engine keeps records of applications. dockerd and a limited socket do not.
///
/// # Errors
/// It does not answer.
pub async fn keeps_records(engine: &Client) -> Result<bool, ClientError> {
    // No application has this name, so no record is read. An empty name would ask for all.
    Ok(!matches!(engine.apps().find(".").await?, Lookup::Unsupported))
}

/// Returns the images of a project that it does not build.
#[must_use]
pub fn pulled_images(project: &Project) -> BTreeSet<String> {
    let all = BTreeSet::from_iter(project.services.values().map(|it| project.image_of(it)));
    &all - &built_images(project, |_| true)
}

fn built_images(project: &Project, is_meant: impl Fn(&String) -> bool) -> BTreeSet<String> {
    let built =
        project.services.values().filter(|it| it.at("build").is_some() && is_meant(&it.name));
    built.flat_map(|it| it.words("build.tags").into_iter().chain([project.image_of(it)])).collect()
}

/// Reports whether the `present` image can stay in place of the one that was just `built`.
#[must_use]
pub fn can_keep_image(present: &ImageInspect, built: &ImageInspect) -> bool {
    let Some(new) = BuildStamp::parse(&built.comment) else { return false };
    match BuildStamp::parse(&present.comment) {
        Some(old) => old.stands_for(&new),
        // isopod 0.2.0 stamped no image. Its build cache gives the same content again, and the stamp
        // alone must not restart a database at the first release after an upgrade.
        None => has_same_content(present, built),
    }
}

fn has_same_content(first: &ImageInspect, second: &ImageInspect) -> bool {
    let has_same_platform = first.os == second.os
        && first.architecture == second.architecture
        && first.variant == second.variant;
    has_same_platform && first.root_fs == second.root_fs && first.config == second.config
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn image(stamp: Option<&str>, changes: Value) -> ImageInspect {
        let mut image = json!({
            "Comment": stamp.map_or(String::new(), |it| format!("isopod.inputs.v1 {it}")),
            "Os": "linux",
            "Architecture": "amd64",
            "RootFS": {"Type": "layers", "Layers": ["sha256:a", "sha256:b"]},
            "Config": {"Cmd": ["postgres"]},
        });
        for (field, value) in changes.as_object().expect("an object") {
            image[field] = value.clone();
        }
        serde_json::from_value(image).expect("an image")
    }

    #[test]
    fn a_stamped_image_is_kept_by_its_inputs() {
        let other_layers = json!({"RootFS": {"Type": "layers", "Layers": ["sha256:c"]}});
        let present = image(Some("a1 0"), json!({}));

        assert!(can_keep_image(&present, &image(Some("a1 0"), other_layers)));
        assert!(!can_keep_image(&present, &image(Some("b2 0"), json!({}))));
        assert!(!can_keep_image(&present, &image(None, json!({}))));
    }

    #[test]
    fn an_image_without_a_stamp_is_kept_by_its_content() {
        let present = image(None, json!({}));
        assert!(can_keep_image(&present, &image(Some("a1 0"), json!({}))));

        for change in [
            json!({"RootFS": {"Type": "layers", "Layers": ["sha256:a", "sha256:c"]}}),
            json!({"Config": {"Cmd": ["postgres", "-F"]}}),
            json!({"Architecture": "arm64"}),
        ] {
            assert!(!can_keep_image(&present, &image(Some("a1 0"), change.clone())), "{change}");
        }
    }
}
