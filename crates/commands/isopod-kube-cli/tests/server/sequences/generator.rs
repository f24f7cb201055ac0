//! Turns a seed into a sequence of requests for one object.

use std::fmt;

use anyhow::Result;
use isopod_yaml::lenient::{items, members, text};
use serde_json::{Value, json};

use super::template::{Density, Random, draw, pointers};

/// The namespaces. Only the second has webhooks.
pub(super) const NAMESPACES: [&str; 2] = ["plain", "hooked"];

pub(super) const APPLY: &str = "application/apply-patch+yaml";
const JSON: &str = "application/json";
const JSON_PATCH: &str = "application/json-patch+json";
pub(super) const MERGE: &str = "application/merge-patch+json";
const STRATEGIC: &str = "application/strategic-merge-patch+json";

/// The content of `subjects.yaml`.
pub(super) struct Subjects(pub(super) Value);

/// The requests for one object.
pub(super) struct Sequence {
    pub(super) name: String,
    pub(super) steps: Vec<Step>,
}

/// One request.
#[derive(Clone)]
pub(super) struct Step {
    pub(super) method: String,
    /// The path with its query.
    pub(super) url: String,
    pub(super) media_type: &'static str,
    pub(super) body: Body,
    /// The object's path in the version in which it is read after this step.
    pub(super) object_path: String,
}

#[derive(Clone)]
pub(super) enum Body {
    Literal(Value),
    /// An object that gets the current `resourceVersion`.
    Replacement(Value),
    /// A merge patch that the client applies to the current content of the URL.
    Edit(Value),
}

impl Step {
    /// Returns the same request as a dry run.
    pub(super) fn dry_run(&self) -> Self {
        let mut step = self.clone();
        if !step.url.contains("dryRun") {
            step.url += if step.url.contains('?') { "&dryRun=All" } else { "?dryRun=All" };
        }
        step
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (form, body) = match &self.body {
            Body::Literal(body) => (self.media_type.trim_start_matches("application/"), body),
            Body::Replacement(body) => ("replacement", body),
            Body::Edit(body) => ("edit", body),
        };
        write!(f, "{} {} {form} {body}", self.method, self.url)
    }
}

impl Subjects {
    pub(super) fn load() -> Result<Self> {
        Ok(Self(isopod_yaml::from_str(include_str!("subjects.yaml"))?))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Value> {
        items(&self.0["custom"]).iter().chain(items(&self.0["builtin"]))
    }

    pub(super) fn sequence(&self, seed: u64) -> Sequence {
        let mut random = Random(seed);
        let is_custom = random.percent(40);
        let subject = random.pick(items(&self.0[if is_custom { "custom" } else { "builtin" }]));
        let mut generator = Generator {
            subject,
            metadata: &self.0["metadata"],
            is_custom,
            namespace: NAMESPACES[random.below(NAMESPACES.len())],
            name: format!("s{seed}"),
            random,
        };

        let mut steps = vec![generator.first_step()];
        let count = 3 + generator.random.below(5);
        steps.extend((0..count).map(|_| generator.later_step()));
        Sequence { name: generator.name, steps }
    }
}

struct Generator<'a> {
    subject: &'a Value,
    metadata: &'a Value,
    is_custom: bool,
    namespace: &'static str,
    name: String,
    random: Random,
}

impl<'a> Generator<'a> {
    fn first_step(&mut self) -> Step {
        let version = self.version();
        match self.random.percent(50) {
            true => self.create(version),
            false => self.apply(version, Density::OBJECT),
        }
    }

    fn later_step(&mut self) -> Step {
        let version = self.version();
        match self.random.below(100) {
            0..25 => self.apply(version, Density::OBJECT),
            25..37 => self.apply(version, Density::FRAGMENT),
            37..45 => self.merge_patch(version, MERGE, Density::PATCH),
            45..54 if !self.is_custom => self.merge_patch(version, STRATEGIC, Density::STRATEGIC),
            45..62 => self.json_patch(version),
            62..71 => self.replace(version),
            71..74 => self.create(version),
            74..84 => self.delete(version),
            _ => self.subresource(version),
        }
    }

    /// Picks an `apiVersion`.
    fn version(&mut self) -> &'a str {
        let versions: Vec<_> = members(&self.subject["versions"]).map(|(name, _)| name).collect();
        versions[self.random.below(versions.len())]
    }

    fn collection(&self, version: &str) -> String {
        let root = if version == "v1" { "api" } else { "apis" };
        let plural = text(&self.subject["plural"]);
        match self.subject["scope"] == "Cluster" {
            true => format!("/{root}/{version}/{plural}"),
            false => format!("/{root}/{version}/namespaces/{}/{plural}", self.namespace),
        }
    }

    fn path(&self, version: &str) -> String {
        format!("{}/{}", self.collection(version), self.name)
    }

    fn step(&mut self, method: &str, url: String, media_type: &'static str, body: Body) -> Step {
        // With DeleteOptions in the body, kube-apiserver ignores the query and does delete.
        let is_dry_run = method != "DELETE" && self.random.percent(5);
        let version = self.version();
        let step =
            Step { method: method.into(), url, media_type, body, object_path: self.path(version) };
        if is_dry_run { step.dry_run() } else { step }
    }

    /// Draws the content of an object, without its type and its name.
    fn content(&mut self, version: &str, density: Density) -> Value {
        let mut object = draw(&self.subject["versions"][version], density, &mut self.random);
        object["metadata"] = draw(self.metadata, density, &mut self.random);
        object
    }

    fn identify(&self, mut object: Value, version: &str, kind: &str) -> Value {
        object["apiVersion"] = version.into();
        object["kind"] = kind.into();
        object["metadata"]["name"] = self.name.as_str().into();
        object
    }

    fn object(&mut self, version: &str, density: Density) -> Value {
        let content = self.content(version, density);
        self.identify(content, version, text(&self.subject["kind"]))
    }

    fn applier(&mut self) -> &'static str {
        let queries = [
            "fieldManager=a",
            "fieldManager=a&force=true",
            "fieldManager=b",
            "fieldManager=b&force=true",
        ];
        queries[self.random.below(queries.len())]
    }

    fn updater(&mut self) -> &'static str {
        let queries = ["fieldManager=a", "fieldManager=c", "fieldManager=d&fieldValidation=Strict"];
        queries[self.random.below(queries.len())]
    }

    fn create(&mut self, version: &str) -> Step {
        let object = self.object(version, Density::OBJECT);
        let url = format!("{}?{}", self.collection(version), self.updater());
        self.step("POST", url, JSON, Body::Literal(object))
    }

    fn apply(&mut self, version: &str, density: Density) -> Step {
        let config = self.object(version, density);
        let url = format!("{}?{}", self.path(version), self.applier());
        self.step("PATCH", url, APPLY, Body::Literal(config))
    }

    fn merge_patch(&mut self, version: &str, media_type: &'static str, density: Density) -> Step {
        let patch = self.content(version, density);
        let url = format!("{}?{}", self.path(version), self.updater());
        self.step("PATCH", url, media_type, Body::Literal(patch))
    }

    /// Takes its paths and values from another random object, so that some of them are absent.
    fn json_patch(&mut self, version: &str) -> Step {
        let sample = self.content(version, Density::OBJECT);
        let mut places = pointers(&sample);
        places.retain(|(path, _)| path != "/metadata");

        let mut patch = Vec::new();
        for _ in 0..places.len().min(1 + self.random.below(2)) {
            let (path, value) = self.random.pick(&places);
            let op = *self.random.pick(&[
                "add", "add", "add", "replace", "replace", "remove", "test", "copy", "move",
            ]);
            patch.push(match op {
                "remove" => json!({"op": op, "path": path}),
                "copy" | "move" => json!({"op": op, "from": path, "path": path}),
                _ => json!({"op": op, "path": path, "value": value}),
            });
        }
        let url = format!("{}?{}", self.path(version), self.updater());
        self.step("PATCH", url, JSON_PATCH, Body::Literal(patch.into()))
    }

    fn replace(&mut self, version: &str) -> Step {
        let body = match self.random.below(10) {
            0 => Body::Literal(self.object(version, Density::OBJECT)),
            1..5 => Body::Replacement(self.object(version, Density::OBJECT)),
            5 => Body::Edit(json!({})),
            _ => Body::Edit(self.content(version, Density::PATCH)),
        };
        let url = format!("{}?{}", self.path(version), self.updater());
        self.step("PUT", url, JSON, body)
    }

    fn delete(&mut self, version: &str) -> Step {
        let template = json!({
            "propagationPolicy?": {"any": ["Background", "Foreground", "Orphan"]},
            "gracePeriodSeconds?": {"any": [0, 5]},
            "preconditions??": {"uid": "other"},
        "dryRun??": ["All"],
        });
        let options = draw(&template, Density::OBJECT, &mut self.random);
        let url = match self.random.percent(20) {
            true => {
                format!("{}?fieldSelector=metadata.name%3D{}", self.collection(version), self.name)
            }
            false => self.path(version),
        };
        self.step("DELETE", url, JSON, Body::Literal(options))
    }

    /// Writes to a subresource. Without any, it removes the finalizers.
    fn subresource(&mut self, version: &str) -> Step {
        let subresources = items(&self.subject["subresources"]);
        if subresources.is_empty() || self.random.percent(15) {
            let patch = json!({"metadata": {"finalizers": null}});
            return self.step("PATCH", self.path(version), MERGE, Body::Literal(patch));
        }
        let subresource = self.random.pick(subresources);
        let url = format!("{}/{}", self.path(version), text(&subresource["path"]));
        let body = draw(&subresource["body"], Density::OBJECT, &mut self.random);

        let body_version = subresource["apiVersion"].as_str().unwrap_or(version);
        let kind = subresource["kind"].as_str().unwrap_or(text(&self.subject["kind"]));
        let object = self.identify(body.clone(), body_version, kind);
        if let Some(method) = subresource["method"].as_str() {
            let body = if body.is_null() { body } else { object };
            return self.step(method, url, JSON, Body::Literal(body));
        }

        let (method, query, media_type, body) = match self.random.below(3) {
            0 => ("PATCH", self.applier(), APPLY, Body::Literal(object)),
            1 => ("PATCH", self.updater(), MERGE, Body::Literal(body)),
            _ => ("PUT", self.updater(), JSON, Body::Edit(body)),
        };
        self.step(method, format!("{url}?{query}"), media_type, body)
    }
}
