//! The attributes of a build: those of BuildKit's front end for Dockerfiles.

use super::builds::Recipe;
use super::exporters::Outputs;
use super::layouts::LayoutImage;
use crate::convert::host;
use crate::error::{ApiError, ApiResult};
use crate::routes::build::special_arguments;
use crate::version::ApiVersion;
use isopod_build::{Provenance, Sbom, boolean_option};
use isopod_docker_types as wire;
use isopod_engine::{BuildImage, BuildOptions, ByteStream, Entitlement, NetworkMode};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The provenance that buildx asks for when its user has said nothing. Attaching it would turn every
/// image into an index and compress its layers, even for a build that stays on this machine.
const IMPLICIT_PROVENANCE: &str = "mode=min,inline-only=true";

/// A build's options, and the location of its files.
#[derive(Debug, Default)]
pub(super) struct Options {
    /// The request to the engine, without its files and passwords.
    pub(super) request: BuildImage,
    /// The platforms, remote contexts and warnings.
    pub(super) extra: BuildOptions,
    /// The context, if it is on its way already. The Dockerfile is in it.
    pub(super) archive: Option<ByteStream>,
    /// The Dockerfile's path.
    pub(super) filename: String,
    /// The client's names of the directories.
    pub(super) dockerfile_directory: String,
    /// Whether the Dockerfile is the client's, wherever the context is.
    pub(super) sends_dockerfile: bool,
    pub(super) context_directory: String,
    /// Other contexts, with the client's names of their directories.
    pub(super) contexts: BTreeMap<String, String>,
    /// Sessions other than the build's own that have a directory.
    pub(super) sessions: BTreeMap<String, String>,
    /// Contexts that are images in OCI layouts of the client.
    pub(super) layout_contexts: BTreeMap<String, LayoutImage>,
    /// Caches in directories of the client.
    pub(super) layout_caches: Vec<LayoutImage>,
    provenance: Option<Provenance>,
    sbom: Option<Sbom>,
    /// The client's metadata about the working tree's repository.
    vcs: BTreeMap<String, String>,
    /// Whether a single platform is treated like several.
    is_multi_platform: bool,
}

/// A cache that may be used, as the command line writes it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CacheImport {
    #[serde(rename = "Type")]
    kind: String,
    #[serde(default)]
    attrs: BTreeMap<String, String>,
}

impl Options {
    pub(super) fn read(recipe: &Recipe) -> ApiResult<Self> {
        let source = recipe.attributes.get("source").map(String::as_str).unwrap_or_default();
        let ours = recipe.frontend == "dockerfile.v0"
            || recipe.frontend == "gateway.v0" && isopod_build::is_dockerfile_frontend(source);
        if !ours {
            return Err(ApiError::not_implemented(format!(
                "the frontend {} {source} is not supported: expected docker/dockerfile",
                recipe.frontend
            )));
        }
        // Only the engine's own socket serves this API.
        let request = BuildImage { host_network: Entitlement::Granted, ..BuildImage::default() };
        let mut options = Self::of(request);
        let mut limits = wire::Resources::default();
        for (key, value) in &recipe.attributes {
            match key.split_once(':') {
                Some((kind, name)) => options.named(kind, name, value)?,
                None => options.plain(key, value, &mut limits)?,
            }
        }
        options.request.host.resources = host::resources(limits, ApiVersion::newest())?;
        special_arguments(&mut options.request.build)?;
        Ok(options)
    }

    /// A build of the client's main directories.
    pub(super) fn of(request: BuildImage) -> Self {
        Self {
            request,
            filename: "Dockerfile".to_owned(),
            dockerfile_directory: "dockerfile".to_owned(),
            context_directory: "context".to_owned(),
            ..Self::default()
        }
    }

    /// Adds what the outputs ask of the build itself.
    pub(super) fn apply(&mut self, outputs: &Outputs) {
        let Self { request, extra, .. } = self;
        request.tags.clone_from(&outputs.names);
        request.build.inline_cache |= outputs.has_inline_cache;
        request.build.epoch = outputs.epoch.or(request.build.epoch);
        extra.warnings.extend_from_slice(&outputs.warnings);

        let Some(export) = &outputs.export else {
            let is_attested = self.provenance.is_some() || self.sbom.is_some();
            if is_attested && !outputs.sent.is_empty() {
                extra.warnings.push("attestations are attached only to image outputs".to_owned());
            }
            return;
        };
        extra.export = export.clone();
        extra.export.forces_index = self.is_multi_platform;
        extra.export.sbom = self.sbom.take();
        extra.export.provenance = self.provenance.take();
        if let Some(provenance) = &mut extra.export.provenance {
            provenance.origin.vcs = std::mem::take(&mut self.vcs);
        }
        extra.warnings.extend(extra.export.warnings(outputs.is_pushed));
    }

    /// An attribute of the shape `kind:name`.
    fn named(&mut self, kind: &str, name: &str, value: &str) -> ApiResult<()> {
        let build = &mut self.request.build;
        let name = name.to_owned();
        let text = value.to_owned();
        match kind {
            "build-arg" => drop(build.build_args.insert(name, Some(text))),
            "label" => drop(build.labels.insert(name, text)),
            "local-sessionid" => drop(self.sessions.insert(name, text)),
            "context" => self.named_context(name, value)?,
            "vcs" => drop(self.vcs.insert(name, text)),
            "attest" => self.attestation(&name, value)?,
            // Hints for BuildKit's cache of local files, and about bake targets.
            "sharedkey" | "input" | "input-metadata" => {}
            _ => self.ignore(&format!("{kind}:{name}")),
        }
        Ok(())
    }

    fn named_context(&mut self, name: String, value: &str) -> ApiResult<()> {
        if let Some(image) = value.strip_prefix("docker-image://") {
            self.request.build.replaced.insert(name, image.to_owned());
        } else if let Some(directory) = value.strip_prefix("local:") {
            self.contexts.insert(name, directory.to_owned());
        } else if let Some(reference) = value.strip_prefix("oci-layout://") {
            let invalid =
                || ApiError::bad_request(format!("context {name}: {value} has no digest"));
            let (store, digest) = reference.split_once('@').ok_or_else(invalid)?;
            let digest = digest.parse().map_err(|_| invalid())?;
            let store = store.split(':').next().unwrap_or(store);
            self.layout_contexts
                .insert(name, LayoutImage { store: format!("oci:{store}"), digest });
        } else {
            // The engine refuses what it cannot fetch.
            self.extra.remote_contexts.insert(name, value.to_owned());
        }
        Ok(())
    }

    fn attestation(&mut self, kind: &str, options: &str) -> ApiResult<()> {
        match kind {
            "provenance" if options == IMPLICIT_PROVENANCE => {}
            "provenance" => self.provenance = Provenance::parse(options).map_err(invalid)?,
            "sbom" => self.sbom = Sbom::parse(options).map_err(invalid)?,
            _ if options.split(',').any(|option| option == "disabled=true") => {}
            _ => {
                return Err(ApiError::not_implemented(format!(
                    "{kind} attestations are not supported: expected provenance or sbom"
                )));
            }
        }
        Ok(())
    }

    fn cache_import(&mut self, CacheImport { kind, mut attrs }: CacheImport) {
        let digest = attrs.get("digest").and_then(|digest| digest.parse().ok());
        match (kind.as_str(), attrs.remove("ref"), attrs.remove("src").zip(digest)) {
            ("registry", Some(name), _) => self.request.cache_from.push(name),
            ("local", _, Some((path, digest))) => {
                self.layout_caches.push(LayoutImage { store: format!("local:{path}"), digest });
            }
            _ => self.extra.warnings.push(format!(
                "the cache of type={kind} is not imported: expected registry with ref=, or local with src="
            )),
        }
        if matches!(kind.as_str(), "registry" | "local") {
            // The client has turned a tag into the digest.
            for key in attrs.keys().filter(|key| !matches!(key.as_str(), "digest" | "tag")) {
                self.extra
                    .warnings
                    .push(format!("the option {key} of a cache import has no effect"));
            }
        }
    }

    fn ignore(&mut self, key: &str) {
        self.extra.warnings.push(format!("the frontend option {key} has no effect"));
    }

    fn plain(&mut self, key: &str, value: &str, limits: &mut wire::Resources) -> ApiResult<()> {
        let request = &mut self.request;
        match key {
            "filename" => value.clone_into(&mut self.filename),
            "dockerfilekey" => {
                value.clone_into(&mut self.dockerfile_directory);
                self.sends_dockerfile = true;
            }
            "contextkey" => value.clone_into(&mut self.context_directory),
            "context" => value.clone_into(&mut request.remote),
            "target" => request.build.target = Some(value.to_owned()),
            "no-cache" if value.is_empty() => request.build.no_cache = true,
            "no-cache" => request.build.no_cache_stages = list(value),
            "platform" => self.extra.add_platforms(value)?,
            "image-resolve-mode" => request.pull = value == "pull",
            "add-hosts" => request.host.extra_hosts = list(value),
            "force-network-mode" => request.host.network_mode = network(value)?,
            "shm-size" => request.host.shm_size_bytes = number(key, value)?,
            "cgroup-parent" => value.clone_into(&mut limits.cgroup_parent),
            "memory" => limits.memory = number(key, value)?,
            "memswap" => limits.memory_swap = number(key, value)?,
            "cpushares" => limits.cpu_shares = number(key, value)?,
            "cpuperiod" => limits.cpu_period = number(key, value)?,
            "cpuquota" => limits.cpu_quota = number(key, value)?,
            "cpusetcpus" => value.clone_into(&mut limits.cpuset_cpus),
            "cpusetmems" => value.clone_into(&mut limits.cpuset_mems),
            "ulimit" => {
                let ulimits: ApiResult<_> = list(value).iter().map(|one| ulimit(one)).collect();
                limits.ulimits = ulimits?;
            }
            "cache-from" => request.cache_from.extend(list(value)),
            "cache-imports" => {
                let imports: Vec<CacheImport> = serde_json::from_str(value)
                    .map_err(|error| ApiError::bad_request(format!("cache-imports: {error}")))?;
                imports.into_iter().for_each(|import| self.cache_import(import));
            }
            "multi-platform" => {
                self.is_multi_platform = boolean_option(key, value).map_err(invalid)?
            }
            // These choose the frontend and what it does, which has happened by now.
            "source" | "cmdline" | "frontend.caps" | "requestid" => {}
            _ => self.ignore(key),
        }
        Ok(())
    }
}

fn invalid(error: isopod_build::OptionError) -> ApiError {
    ApiError::bad_request(error.to_string())
}

fn list(value: &str) -> Vec<String> {
    value.split(',').filter(|one| !one.is_empty()).map(str::to_owned).collect()
}

fn number<T: FromStr>(key: &str, value: &str) -> ApiResult<T> {
    value.parse().map_err(|_| {
        ApiError::bad_request(format!("invalid {key}: {value:?}: expected an integer"))
    })
}

fn network(value: &str) -> ApiResult<NetworkMode> {
    match value {
        "host" => Ok(NetworkMode::Host),
        "none" => Ok(NetworkMode::None),
        "" | "default" | "sandbox" => Ok(NetworkMode::Default),
        other => Err(ApiError::bad_request(format!(
            "invalid network mode {other:?}: expected default, host or none"
        ))),
    }
}

/// `name=soft[:hard]`
fn ulimit(text: &str) -> ApiResult<wire::Ulimit> {
    let (name, limits) = text.split_once('=').unwrap_or((text, ""));
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let soft = number("ulimit", soft)?;
    let hard = number("ulimit", hard)?;
    Ok(wire::Ulimit { name: name.to_owned(), soft, hard })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(attributes: &[(&str, &str)]) -> ApiResult<Options> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let attributes = attributes.iter().map(owned).collect();
        Options::read(&Recipe { frontend: "dockerfile.v0".into(), attributes })
    }

    #[test]
    fn attributes_become_a_request() {
        let options = read(&[
            ("filename", "other"),
            ("build-arg:A", "1=2"),
            ("build-arg:BUILDKIT_INLINE_CACHE", "1"),
            ("label:a:b", "c"),
            ("no-cache", "one,two"),
            ("add-hosts", "a=1.2.3.4,b=::1"),
            ("force-network-mode", "host"),
            ("ulimit", "nofile=1:2,core=0"),
            ("context:files", "local:files"),
            ("context:base", "docker-image://debian"),
            ("cache-imports", r#"[{"Type":"registry","Attrs":{"ref":"r/a"}},{"Type":"gha"}]"#),
            ("vcs:revision", "abc"),
        ])
        .expect("they are fine");
        let request = &options.request;
        let build = &options.request.build;
        assert_eq!(options.filename, "other");
        assert_eq!(build.build_args["A"].as_deref(), Some("1=2"));
        assert!(build.inline_cache && !build.no_cache);
        assert_eq!(build.labels["a:b"], "c");
        assert_eq!(build.no_cache_stages, ["one", "two"]);
        assert_eq!(request.host.extra_hosts, ["a=1.2.3.4", "b=::1"]);
        assert_eq!(request.host.network_mode, NetworkMode::Host);
        let ulimits = &request.host.resources.ulimits;
        let ulimits: Vec<_> = ulimits.iter().map(|one| (&*one.name, one.soft, one.hard)).collect();
        assert_eq!(ulimits, [("nofile", 1, 2), ("core", 0, 0)]);
        assert_eq!(options.contexts["files"], "files");
        assert_eq!(build.replaced["base"], "debian");
        assert_eq!(request.cache_from, ["r/a"]);
        assert!(read(&[("no-cache", "")]).expect("it is fine").request.build.no_cache);
    }

    #[test]
    fn options_without_effect_are_reported() {
        for (attribute, said) in [
            (("hostname", "a"), "the frontend option hostname has"),
            (("color:sky", "blue"), "the frontend option color:sky has"),
            (("cache-imports", r#"[{"Type":"gha"}]"#), "the cache of type=gha is not"),
            (
                ("cache-imports", r#"[{"Type":"registry","Attrs":{"ref":"a","b":"c"}}]"#),
                "the option b of a cache import",
            ),
        ] {
            let warnings = read(&[attribute]).expect(said).extra.warnings;
            assert!(matches!(&warnings[..], [one] if one.starts_with(said)), "{warnings:?}");
        }
    }

    #[test]
    fn mistakes_are_told() {
        for (attribute, said) in [
            (("shm-size", "much"), "invalid shm-size: \"much\": expected an integer"),
            (("context:a", "oci-layout://b"), "context a: oci-layout://b has no digest"),
            (("attest:vex", "type=vex"), "vex attestations are not supported"),
            (("attest:provenance", "mode=all"), "invalid option mode=all"),
            (("force-network-mode", "x"), "invalid network mode \"x\""),
            (("cache-imports", "x"), "cache-imports: "),
        ] {
            let error = read(&[attribute]).expect_err(said).to_string();
            assert!(error.starts_with(said), "{error}");
        }
    }
}
