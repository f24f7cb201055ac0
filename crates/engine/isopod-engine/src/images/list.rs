//! Lists of images.

use super::{ImageService, names};
use crate::background::blocking;
use crate::error::{Error, Result};
use crate::model::{Filters, ImageSummary, ListImages};
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_base::units::parse_bool;
use isopod_images::{Image, Images};
use isopod_registry::Reference;
use std::collections::{BTreeMap, BTreeSet};

impl ImageService {
    /// Lists images, the newest first.
    pub async fn list(&self, options: ListImages) -> Result<Vec<ImageSummary>> {
        let store = Images::clone(self.store());
        let used = self.image_uses();
        blocking(move || {
            let all = store.list()?;
            let filter = Filter::read(&options.filters, &store)?;

            let mut by_id: BTreeMap<&Digest, Vec<Image>> = BTreeMap::new();
            for image in &all {
                by_id.entry(&image.id).or_default().push(image.clone());
            }
            let distinct = by_id.values().map(|forms| &forms[0]);
            let shared = options.shared_size.then(|| shared_layers(distinct));

            let mut listed = Vec::new();
            for forms in by_id.values_mut() {
                if !filter.select(forms) {
                    continue;
                }
                let mut summary = summarize(&forms[0], forms);
                summary.containers = Some(used.get(&summary.id).map_or(0, Vec::len));
                summary.shared_bytes = shared.as_ref().map(|shared| {
                    isopod_images::chain_ids(&forms[0].diff_ids)
                        .iter()
                        .filter(|chain| shared.get(chain).is_some_and(|count| *count > 1))
                        .filter_map(|chain| store.snapshots().usage(&chain.to_string()).ok())
                        .map(|usage| usage.bytes)
                        .sum()
                });
                listed.push(summary);
            }
            listed.sort_by(|a, b| b.created.cmp(&a.created).then_with(|| a.id.cmp(&b.id)));
            Ok(listed)
        })
        .await
    }

    /// Maps the ID of each committed image to the ID of the image that it was committed from.
    pub async fn image_parents(&self) -> Result<BTreeMap<String, String>> {
        let store = Images::clone(self.store());
        let parents = blocking(move || Ok(store.parents()?)).await?;
        Ok(parents.iter().map(|(id, parent)| (id.to_string(), parent.to_string())).collect())
    }
}

/// The number of images that use each chain of layers.
fn shared_layers<'a>(all: impl Iterator<Item = &'a Image>) -> BTreeMap<Digest, usize> {
    let mut counts = BTreeMap::new();
    for image in all {
        for chain in isopod_images::chain_ids(&image.diff_ids) {
            *counts.entry(chain).or_default() += 1;
        }
    }
    counts
}

/// Summarizes an image under the names of all its stored forms.
pub(super) fn summarize(image: &Image, forms: &[Image]) -> ImageSummary {
    let mut tags = BTreeSet::new();
    let mut digests = BTreeSet::new();
    for form in forms {
        for name in form.names.iter().filter_map(|name| Reference::parse(name).ok()) {
            tags.extend(name.tag().map(|_| name.familiar()));
            digests.insert(name.with_digest(form.target.digest.clone()).familiar());
        }
    }
    ImageSummary {
        id: image.id.to_string(),
        repo_tags: tags.into_iter().collect(),
        repo_digests: digests.into_iter().collect(),
        created: created(image),
        size_bytes: image.size,
        shared_bytes: None,
        labels: image.config.config.labels.clone(),
        containers: None,
    }
}

/// The creation time that the image declares.
pub(super) fn created(image: &Image) -> Option<Timestamp> {
    image.config.created.as_deref().and_then(|text| Timestamp::parse(text).ok())
}

/// Docker's filters of `images`.
#[derive(Default)]
pub(super) struct Filter {
    references: Vec<String>,
    labels: Vec<(String, Option<String>)>,
    without_labels: Vec<(String, Option<String>)>,
    dangling: Option<bool>,
    before: Option<Timestamp>,
    since: Option<Timestamp>,
    until: Option<Timestamp>,
}

impl Filter {
    fn read(filters: &Filters, store: &isopod_images::Images) -> Result<Self> {
        let mut filter = Self::default();
        for (key, values) in filters {
            for value in values {
                match key.as_str() {
                    "reference" => filter.references.push(value.clone()),
                    "before" | "since" => {
                        let image = names::find(store, value, None)?;
                        let when = created(&image);
                        if key == "before" {
                            filter.before = filter.before.into_iter().chain(when).min();
                        } else {
                            filter.since = filter.since.max(when);
                        }
                    }
                    _ => filter.common(key, value)?,
                }
            }
        }
        Ok(filter)
    }

    /// The filters that lists and prunes share.
    pub(super) fn common(&mut self, key: &str, value: &str) -> Result<()> {
        match key {
            "label" => self.labels.push(label(value)),
            "label!" => self.without_labels.push(label(value)),
            "dangling" => {
                let invalid =
                    || Error::invalid(format_args!("invalid filter 'dangling=[{value}]'"));
                self.dangling = Some(parse_bool(value).ok_or_else(invalid)?);
            }
            "until" => self.until = self.until.into_iter().chain([moment(value)?]).min(),
            _ => return Err(Error::invalid(format_args!("invalid filter '{key}'"))),
        }
        Ok(())
    }

    pub(super) fn dangling(&self) -> Option<bool> {
        self.dangling
    }

    /// Whether all but names and `dangling` is as asked for.
    pub(super) fn accepts(&self, image: &Image) -> bool {
        let labels = &image.config.config.labels;
        let has = |(key, value): &(String, Option<String>)| {
            labels.get(key).is_some_and(|own| value.as_ref().is_none_or(|value| value == own))
        };
        let when = created(image);
        self.labels.iter().all(has)
            && !self.without_labels.iter().any(has)
            && self.before.is_none_or(|limit| when.is_some_and(|when| when < limit))
            && self.since.is_none_or(|limit| when.is_some_and(|when| when > limit))
            && self.until.is_none_or(|limit| when.is_none_or(|when| when < limit))
    }

    /// Returns whether the image with these forms is listed, and drops the names that are not.
    fn select(&self, forms: &mut [Image]) -> bool {
        let is_named = |forms: &[Image]| forms.iter().any(|form| !form.names.is_empty());
        if !self.accepts(&forms[0]) || self.dangling == Some(is_named(forms)) {
            return false;
        }
        if self.references.is_empty() {
            return true;
        }
        for form in forms.iter_mut() {
            form.names.retain(|name| self.references.iter().any(|pattern| matches(pattern, name)));
        }
        is_named(forms)
    }
}

/// `key` or `key=value`.
fn label(text: &str) -> (String, Option<String>) {
    match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
        None => (text.to_owned(), None),
    }
}

/// A date, seconds since 1970, or a duration before now.
fn moment(text: &str) -> Result<Timestamp> {
    if let Ok(time) = Timestamp::parse(text) {
        return Ok(time);
    }
    if let Ok(seconds) = text.parse::<f64>()
        && seconds.is_finite()
    {
        return Ok(Timestamp::from_nanos((seconds * 1e9) as i128));
    }
    match isopod_base::units::parse_duration(text) {
        Ok(ago) => Ok(Timestamp::from_nanos(Timestamp::now().nanos() - ago.as_nanos() as i128)),
        Err(_) => Err(Error::invalid(format_args!(
            "invalid filter 'until={text}': expected a date, seconds since 1970 or a duration such as 24h"
        ))),
    }
}

/// Whether a canonical name is meant by a pattern, of short names or of Docker Hub's full ones.
fn matches(pattern: &str, name: &str) -> bool {
    let Ok(reference) = Reference::parse(name) else { return false };
    let texts = if pattern.starts_with("docker.io/") {
        [reference.to_string(), reference.name()]
    } else {
        [reference.familiar(), reference.familiar_name()]
    };

    // Docker uses Go's `path.Match` here. A malformed pattern matches nothing.
    isopod_dockerfile::Pattern::glob(pattern)
        .is_ok_and(|pattern| texts.iter().any(|text| pattern.matches(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_docker() {
        let check = |pattern: &str, name: &str| matches(pattern, name);
        assert!(check("debian", "docker.io/library/debian:12"));
        assert!(check("debian:1*", "docker.io/library/debian:12"));
        assert!(check("*/app", "docker.io/team/app:1"));
        assert!(check("deb?an:[0-9]2", "docker.io/library/debian:12"));
        assert!(!check("*", "docker.io/team/app:1"), "a star stops at a slash");
        assert!(!check("debian:[^1]2", "docker.io/library/debian:12"));
        assert!(!check("debian:[", "docker.io/library/debian:12"));
        assert!(!check("deb", "docker.io/library/debian:12"));
    }

    #[test]
    fn moments_are_read_in_three_forms() {
        assert_eq!(moment("1700000000").map(|m| m.seconds()).ok(), Some(1_700_000_000));
        assert!(moment("24h").is_ok_and(|m| m < Timestamp::now()));
        assert!(moment("2024-01-02T03:04:05Z").is_ok());
        assert!(moment("soon").is_err());
    }
}
