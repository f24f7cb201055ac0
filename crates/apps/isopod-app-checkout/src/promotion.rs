//! Decides which services take their images from a promotion.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use isopod_app::{Loss, LossClass};
use isopod_app_api::{Image, Promotion};
use isopod_base::Digest;
use isopod_compose::{Project, Service};

/// Returns the ID of the image that a service takes.
///
/// A service that the project does not build takes one only under the same name. Staging may run a mail
/// catcher in place of the mail server, or the next major version of a database.
///
/// # Errors
/// The project builds the service's image, and the promotion lacks it, or the service has run another one.
pub fn promoted_image<'a>(
    promotion: &'a Promotion,
    project: &Project,
    service: &Service,
) -> Result<Option<&'a str>> {
    let name = project.image_of(service);
    let own = promotion.images.get(&service.name);
    let builds_it =
        |other: &&Service| other.at("build").is_some() && project.image_of(other) == name;
    let builders = Vec::from_iter(project.services.values().filter(builds_it));
    if builders.is_empty() {
        // A cluster adds the tag and the digest to a name.
        let is_same = |other: &str| {
            let tagged = other.split('@').next().unwrap_or(other);
            other == name || tagged.trim_end_matches(":latest") == name.trim_end_matches(":latest")
        };
        return Ok(own.filter(|image| is_same(&image.name)).map(|image| image.id.as_str()));
    }

    let shared = || builders.iter().find_map(|builder| promotion.images.get(&builder.name));
    let image = own.filter(|_| service.at("build").is_some()).or_else(shared);
    ensure!(
        image.is_some(),
        "{} has no image for {}, and a promotion builds nothing: deploy that service there first",
        promotion.application,
        service.name
    );

    // With `image: shop-web`, staging's worker runs what production has built, and was never tested with this.
    let mut built = builders.iter().filter_map(|builder| promotion.images.get(&builder.name));
    let Some(own) = own else { return Ok(image.map(|image| image.id.as_str())) };
    ensure!(
        built.any(|image| image.id == own.id),
        "in {}, {} does not run the image that {} builds: give it the same `build` in place of `image`",
        promotion.application,
        service.name,
        builders[0].name
    );
    Ok(Some(&own.id))
}

/// Returns the digest of a service's build arguments and target. The rest of a build is in its commit.
#[must_use]
pub fn build_digest(service: &Service) -> String {
    let target = service.text("build.target").unwrap_or_default();
    let inputs = serde_json::json!([service.pairs("build.args"), target]);
    Digest::sha256(inputs.to_string().as_bytes()).hex().to_owned()
}

/// Returns a loss for each promoted image that the project would have built otherwise. Such an image may
/// have the address of staging's API in its pages.
#[must_use]
pub fn other_builds(promotion: &Promotion, project: &Project) -> BTreeSet<Loss> {
    let differs = |service: &&Service| match promotion.images.get(&service.name) {
        Some(Image { build: Some(digest), .. }) => *digest != build_digest(service),
        Some(_) => service.at("build.args").or(service.at("build.target")).is_some(),
        None => false,
    };
    let built = project.services.values().filter(|service| service.at("build").is_some());
    let loss = |Service { name, .. }: &Service| {
        let text = format!(
            "{name} gets the build arguments and target of {}, which are not known to be its own: read \
             such values at run time, or build it with `up`",
            promotion.application
        );
        Loss::new(LossClass::Input, &format!("{name}-build"), text)
    };
    built.filter(differs).map(loss).collect()
}

#[cfg(test)]
mod tests {
    use isopod_compose_files::{ProjectLookup, find_project};

    use super::*;

    #[test]
    fn a_built_image_is_taken_and_any_other_only_under_its_own_name() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("compose.yaml");
        let text = "name: shop\nservices:\n  web: {build: .}\n  worker: {image: shop-web}\n  new: {build: .}\n  \
                    cache: {image: 'redis:7'}\n  db: {image: 'postgres:15'}\n  mail: {image: postfix}\n";
        std::fs::write(&file, text).unwrap();
        let lookup =
            ProjectLookup { files: vec![file.display().to_string()], ..Default::default() };
        let project = find_project(&lookup).unwrap().project;

        let images =
            [("web", "shop-staging-web"), ("cache", "redis:7@sha256:1"), ("db", "postgres:17")];
        let images = images.map(|(service, name)| {
            (
                service.to_owned(),
                Image { name: name.into(), id: service.into(), ..Image::default() },
            )
        });
        let promotion =
            Promotion { application: "shop-staging".into(), release: 1, images: images.into() };
        let taken = |name: &str| promoted_image(&promotion, &project, &project.services[name]).ok();

        for (service, expected) in [
            ("web", Some("web")),
            ("worker", Some("web")),
            ("cache", Some("cache")),
            ("db", None),
            ("mail", None),
        ] {
            assert_eq!(taken(service), Some(expected), "{service}");
        }
        assert_eq!(taken("new"), None);

        for (id, is_taken) in [("web", true), ("other", false)] {
            let mut promotion = promotion.clone();
            let image = Image { name: "shop-web".into(), id: id.into(), ..Image::default() };
            promotion.images.insert("worker".into(), image);
            let taken = promoted_image(&promotion, &project, &project.services["worker"]);
            assert_eq!(taken.ok(), is_taken.then_some(Some("web")), "{id}");
        }
    }
}
