//! A build request.

use isopod_images::platform;
use isopod_oci::image::Platform;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A build, apart from its files.
#[derive(Debug, Clone)]
pub struct Request {
    /// Last stage to build; the file's last, if absent.
    pub target: Option<String>,
    /// Values of `ARG`; `None` takes a value away.
    pub build_args: BTreeMap<String, Option<String>>,
    /// Labels to add to the image.
    pub labels: BTreeMap<String, String>,
    /// The target platform.
    pub platform: Platform,
    /// The platform that builds it.
    pub build_platform: Platform,
    /// Whether steps are done again although they are known.
    pub no_cache: bool,
    /// Stages whose steps are done again.
    pub no_cache_stages: Vec<String>,
    /// Whether the result is one layer upon its base.
    pub squash: bool,
    /// Names of contexts besides the main one, which stand before stages and images.
    pub contexts: Vec<String>,
    /// Images to take for a name, from `--build-context name=docker-image://…`.
    pub replaced: BTreeMap<String, String>,
    /// Secrets by id.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Sockets of ssh agents by id.
    pub agents: BTreeMap<String, PathBuf>,
    /// Seconds since 1970 that everything is to be dated with.
    pub epoch: Option<i64>,
    /// Whether the image tells which steps made its layers, for `--cache-from`.
    pub inline_cache: bool,
    /// Names to give to an image of the whole cache, canonical; without any, there is none.
    pub cache_names: Vec<String>,
    /// Whether the events say what the image would be after each step.
    pub step_ids: bool,
    /// Whether `RUN --security=insecure` is allowed.
    pub allow_insecure: bool,
    /// Names to give to the image, canonical.
    pub names: Vec<String>,
    /// The owner of its cache mounts, and of the cached steps that had one or a secret. Builds share those
    /// only if they have the same tenant.
    pub tenant: Option<String>,
}

impl Request {
    /// Returns the host name of `RUN`'s containers, if the build chooses one.
    #[must_use]
    pub fn sandbox_hostname(&self) -> Option<&str> {
        self.argument("BUILDKIT_SANDBOX_HOSTNAME")
    }

    /// Returns the value of a build argument, unless it is empty.
    pub(crate) fn argument(&self, name: &str) -> Option<&str> {
        self.build_args.get(name)?.as_deref().filter(|value| !value.is_empty())
    }
}

impl Default for Request {
    fn default() -> Self {
        Self {
            target: None,
            build_args: BTreeMap::new(),
            labels: BTreeMap::new(),
            platform: platform::host(),
            build_platform: platform::host(),
            no_cache: false,
            no_cache_stages: Vec::new(),
            squash: false,
            contexts: Vec::new(),
            replaced: BTreeMap::new(),
            secrets: BTreeMap::new(),
            agents: BTreeMap::new(),
            epoch: None,
            inline_cache: false,
            cache_names: Vec::new(),
            step_ids: false,
            allow_insecure: false,
            names: Vec::new(),
            tenant: None,
        }
    }
}
