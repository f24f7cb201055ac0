//! SLSA provenance as an in-toto statement, with the fields of BuildKit's build type.

use super::{OptionError, boolean_option};
use crate::execute::PlatformBuild;
use crate::plan::{Op, PREDEFINED};
use isopod_base::Digest;
use isopod_base::times::Timestamp;
use isopod_images::platform;
use isopod_oci::image::Platform;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const STATEMENT_TYPE: &str = "https://in-toto.io/Statement/v0.1";
const PREDICATE_V02: &str = "https://slsa.dev/provenance/v0.2";
const PREDICATE_V1: &str = "https://slsa.dev/provenance/v1";
const BUILD_TYPE_V02: &str = "https://mobyproject.org/buildkit@v1";
const BUILD_TYPE_V1: &str =
    "https://github.com/moby/buildkit/blob/master/docs/attestations/slsa-definitions.md";

/// Options of `--provenance`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Provenance {
    /// `mode=max` adds build arguments, labels and the IDs of secrets.
    is_max: bool,
    is_v1: bool,
    is_reproducible: bool,
    builder_id: String,
    /// The origin of the build's files.
    pub origin: Origin,
}

/// Facts about a build's inputs that its plan does not have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// The Dockerfile's name.
    pub dockerfile: String,
    /// The URL of a remote context, or empty.
    pub context: String,
    /// The URLs of named contexts that were fetched.
    pub urls: Vec<String>,
    /// The client's hints about the working tree, such as `source` and `revision`.
    pub vcs: BTreeMap<String, String>,
}

/// The manifest that a statement is about.
pub(crate) struct Subject<'a> {
    pub(crate) build: &'a PlatformBuild,
    pub(crate) manifest: &'a Digest,
    pub(crate) started: Timestamp,
}

impl Subject<'_> {
    /// Returns a statement's `subject`: the manifest under each of the image's names.
    pub(super) fn descriptors(&self) -> Vec<Value> {
        let request = &self.build.request;
        let mut names: Vec<String> =
            request.names.iter().map(|name| package_url(name, &request.platform)).collect();
        if names.is_empty() {
            names.push("_".to_owned());
        }
        let digest = digest_set(self.manifest);
        names.iter().map(|name| json!({ "name": name, "digest": digest })).collect()
    }
}

impl Provenance {
    /// Parses `mode=max,builder-id=…`. Returns `None` if the options disable it.
    pub fn parse(options: &str) -> Result<Option<Self>, OptionError> {
        let mut provenance = Self::default();
        for option in options.split(',').filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            match (key, value) {
                ("true" | "1", "") | ("type", "provenance") => {}
                ("false" | "0", "") => return Ok(None),
                ("disabled", _) if boolean_option(key, value)? => return Ok(None),
                // An attestation is only ever written into the index.
                ("disabled" | "inline-only", _) => _ = boolean_option(key, value)?,
                ("mode", "min" | "max") => provenance.is_max = value == "max",
                ("version", "v0.2" | "v1") => provenance.is_v1 = value == "v1",
                ("reproducible", _) => provenance.is_reproducible = boolean_option(key, value)?,
                ("builder-id", _) => value.clone_into(&mut provenance.builder_id),
                _ => {
                    let expected = "mode=min|max, version=v0.2|v1, builder-id or reproducible";
                    return Err(OptionError::new(key, value, expected));
                }
            }
        }
        Ok(Some(provenance))
    }

    pub(crate) fn predicate_type(&self) -> &'static str {
        if self.is_v1 { PREDICATE_V1 } else { PREDICATE_V02 }
    }

    /// Returns the in-toto statement.
    pub(crate) fn statement(&self, subject: &Subject<'_>) -> Value {
        json!({
            "_type": STATEMENT_TYPE,
            "predicateType": self.predicate_type(),
            "subject": subject.descriptors(),
            "predicate": self.predicate(subject),
        })
    }

    fn predicate(&self, subject: &Subject<'_>) -> Value {
        let build = subject.build;
        let invocation = isopod_base::id::full();
        let started = subject.started.rfc3339_nanos();
        let finished = Timestamp::now().rfc3339_nanos();
        let builder = json!({ "id": self.builder_id });
        let host = platform::format(&build.request.build_platform);
        let vcs: BTreeMap<_, _> =
            self.origin.vcs.iter().map(|(key, value)| (key, without_credentials(value))).collect();

        let mut source = json!({});
        source[if self.is_v1 { "path" } else { "entryPoint" }] = json!(self.origin.dockerfile);
        if !self.origin.context.is_empty() {
            source["uri"] = json!(without_credentials(&self.origin.context));
        }

        // Local files, URLs and repositories have no digest here, so materials are never complete.
        if self.is_v1 {
            return json!({
                "buildDefinition": {
                    "buildType": BUILD_TYPE_V1,
                    "externalParameters": { "configSource": source, "request": self.parameters(build) },
                    "internalParameters": { "builderPlatform": host },
                    "resolvedDependencies": self.materials(build),
                },
                "runDetails": {
                    "builder": builder,
                    "metadata": {
                        "invocationId": invocation,
                        "startedOn": started,
                        "finishedOn": finished,
                        "buildkit_metadata": { "vcs": vcs },
                        "buildkit_completeness": { "request": self.is_max, "resolvedDependencies": false },
                        "buildkit_reproducible": self.is_reproducible,
                    },
                },
            });
        }
        json!({
            "builder": builder,
            "buildType": BUILD_TYPE_V02,
            "materials": self.materials(build),
            "invocation": {
                "configSource": source,
                "parameters": self.parameters(build),
                "environment": { "platform": host },
            },
            "metadata": {
                "buildInvocationID": invocation,
                "buildStartedOn": started,
                "buildFinishedOn": finished,
                "completeness": { "parameters": self.is_max, "environment": true, "materials": false },
                "reproducible": self.is_reproducible,
                "https://mobyproject.org/buildkit@v1#metadata": { "vcs": vcs },
            },
        })
    }

    fn parameters(&self, build: &PlatformBuild) -> Value {
        let request = &build.request;
        let mut args = BTreeMap::new();
        if let Some(target) = &request.target {
            args.insert("target".to_owned(), target);
        }
        if !self.is_max {
            return json!({ "frontend": "dockerfile.v0", "args": args });
        }

        for (name, value) in request.build_args.iter().filter(|(name, _)| !is_proxy(name)) {
            args.extend(value.as_ref().map(|value| (format!("build-arg:{name}"), value)));
        }
        args.extend(request.labels.iter().map(|(name, value)| (format!("label:{name}"), value)));
        let id = |id: &String| json!({ "id": id });
        let secrets: Vec<Value> = request.secrets.keys().map(id).collect();
        let ssh: Vec<Value> = request.agents.keys().map(id).collect();
        json!({ "frontend": "dockerfile.v0", "args": args, "secrets": secrets, "ssh": ssh })
    }

    /// Lists base images with their digests, and the URLs that were fetched.
    fn materials(&self, build: &PlatformBuild) -> Vec<Value> {
        let mut materials = Vec::new();
        for (wanted, image) in &build.images {
            let uri = package_url(&wanted.name, &image.config.platform);
            materials.push(json!({ "uri": uri, "digest": digest_set(&image.target.digest) }));
        }

        let mut urls: Vec<&String> = self.origin.urls.iter().collect();
        for step in &build.plan.steps {
            if let Op::Copy(copy) = &step.op {
                urls.extend(&copy.urls);
                urls.extend(copy.repositories.iter().map(|repository| &repository.url));
            }
        }
        materials.extend(urls.into_iter().map(|url| json!({ "uri": without_credentials(url) })));
        materials
    }
}

/// Clients add proxy arguments from their configuration unasked, and those often hold a password.
fn is_proxy(argument: &str) -> bool {
    PREDEFINED.iter().any(|name| name.eq_ignore_ascii_case(argument))
}

fn digest_set(digest: &Digest) -> Value {
    json!({ digest.algorithm().name(): digest.hex() })
}

/// Returns the purl of an image: `pkg:docker/debian@12?platform=linux%2Famd64`.
fn package_url(name: &str, target: &Platform) -> String {
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    let name = name.strip_prefix("library/").unwrap_or(name);
    let (name, digest) = name.split_once('@').unwrap_or((name, ""));
    let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (repository, tag) = tagged.unwrap_or((name, if digest.is_empty() { "latest" } else { "" }));

    let mut url = format!("pkg:docker/{repository}");
    if !tag.is_empty() {
        url += &format!("@{tag}");
    }
    url.push('?');
    if !digest.is_empty() {
        url += &format!("digest={digest}&");
    }
    url + "platform=" + &platform::format(target).replace('/', "%2F")
}

/// Removes the user, password and query of an HTTP URL: a token or signature may stand in any of
/// them, and provenance is pushed with the image.
fn without_credentials(url: &str) -> String {
    let Some((scheme @ ("http" | "https"), rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    let fragment = rest.find('#').map_or("", |start| &rest[start..]);
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    let authority = rest.split('/').next().unwrap_or_default();
    let host = authority.rfind('@').map_or(0, |at| at + 1);
    format!("{scheme}://{}{fragment}", &rest[host..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_become_package_urls() {
        let target = platform::parse("linux/amd64").expect("valid");
        for (name, expected) in [
            ("debian", "debian@latest?"),
            ("docker.io/library/debian:12", "debian@12?"),
            ("host:5000/app", "host:5000/app@latest?"),
            ("app@sha256:00", "app?digest=sha256:00&"),
        ] {
            let expected = format!("pkg:docker/{expected}platform=linux%2Famd64");
            assert_eq!(package_url(name, &target), expected);
        }
    }

    #[test]
    fn credentials_are_left_out() {
        assert_eq!(without_credentials("https://me:token@host/a@b.git"), "https://host/a@b.git");
        assert_eq!(without_credentials("https://host/a.git?sig=x#main"), "https://host/a.git#main");
        assert_eq!(without_credentials("git@host:a.git"), "git@host:a.git");
        assert!(is_proxy("HTTPS_PROXY") && is_proxy("all_proxy") && !is_proxy("GOPROXY"));
    }

    #[test]
    fn options_are_checked() {
        assert_eq!(Provenance::parse("type=provenance,disabled=true").expect("valid"), None);
        assert!(Provenance::parse("mode=max").expect("valid").is_some_and(|it| it.is_max));
        assert!(Provenance::parse("mode=all").is_err());
        assert!(Provenance::parse("color=red").is_err());
    }
}
