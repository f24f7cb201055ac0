//! Variables: build arguments, those of the platform, and the environment.

use super::scan::{SCAN_CONTEXT, SCAN_STAGE};
use crate::request::Request;
use isopod_images::{get_env, platform, set_env};
use std::collections::{BTreeMap, BTreeSet};

/// Build arguments that need no `ARG`, and are kept out of history and cache. A value given in
/// either case sets both.
pub(crate) const PREDEFINED: [&str; 5] =
    ["http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy"];

/// Arguments that say something to the builder and need no `ARG` to count as used.
const OF_BUILDER: [&str; 7] = [
    "BUILDKIT_CACHE_MOUNT_NS",
    "BUILDKIT_SANDBOX_HOSTNAME",
    "SOURCE_DATE_EPOCH",
    "BUILDKIT_DOCKERFILE_CHECK",
    "BUILDKIT_MULTI_PLATFORM",
    "BUILDKIT_INLINE_CACHE",
    "BUILDKIT_CONTEXT_KEEP_GIT_DIR",
];

/// The arguments of a request, and which of them were used.
#[derive(Debug)]
pub(super) struct Arguments<'a> {
    request: &'a Request,
    platform: BTreeMap<&'static str, String>,
    used: BTreeSet<String>,
}

impl<'a> Arguments<'a> {
    pub(super) fn new(request: &'a Request, target: &str) -> Self {
        let mut platform = BTreeMap::new();
        let sides = [
            (&request.platform, ["TARGETPLATFORM", "TARGETOS", "TARGETARCH", "TARGETVARIANT"]),
            (&request.build_platform, ["BUILDPLATFORM", "BUILDOS", "BUILDARCH", "BUILDVARIANT"]),
        ];
        for (side, [whole, os, arch, variant]) in sides {
            platform.insert(whole, platform::format(side));
            platform.insert(os, side.os.clone());
            platform.insert(arch, side.architecture.clone());
            platform.insert(variant, side.variant.clone().unwrap_or_default());
        }
        platform.extend(["TARGETOSVERSION", "BUILDOSVERSION"].map(|name| (name, String::new())));
        platform.insert("TARGETSTAGE", target.to_owned());
        Self { request, platform, used: BTreeSet::new() }
    }

    /// Returns the value that the request gives, and notes that it was used.
    pub(super) fn given(&mut self, name: &str) -> Option<String> {
        let value = self.request.build_args.get(name)?;
        self.used.insert(name.to_owned());
        value.clone()
    }

    /// Returns the prefix that keeps this build's cache mounts apart from those of other builds.
    pub(super) fn cache_namespace(&self) -> Option<&str> {
        self.request.argument("BUILDKIT_CACHE_MOUNT_NS")
    }

    /// A variable of the platform, for `FROM`.
    pub(super) fn of_platform(&self, name: &str) -> Option<String> {
        let given = self.request.build_args.get(name).cloned().flatten();
        self.platform.get(name).map(|value| given.unwrap_or_else(|| value.clone()))
    }

    /// `NAME=value` of predefined arguments that were given and not declared.
    pub(super) fn predefined(&self, declared: &Scope) -> Vec<String> {
        let given = |name: &str| self.request.build_args.get(name)?.as_ref();
        let mut env = Vec::new();
        for lower in PREDEFINED {
            let upper = lower.to_ascii_uppercase();
            for (name, other) in [(upper.as_str(), lower), (lower, upper.as_str())] {
                if let Some(value) = given(name).or_else(|| given(other))
                    && !declared.args.contains_key(name)
                {
                    env.push(format!("{name}={value}"));
                }
            }
        }
        env
    }

    /// Whether commands may run without confinement.
    pub(super) fn allows_insecure(&self) -> bool {
        self.request.allow_insecure
    }

    /// Names that were given and never asked for.
    pub(super) fn unused(&self) -> Vec<String> {
        self.request
            .build_args
            .keys()
            .filter(|name| !self.used.contains(*name) && !self.platform.contains_key(name.as_str()))
            .filter(|name| !PREDEFINED.contains(&name.to_ascii_lowercase().as_str()))
            .filter(|name| !OF_BUILDER.contains(&name.as_str()))
            .cloned()
            .collect()
    }
}

/// The arguments that have a value so far in a stage and the stages it is built on.
///
/// Of an `ARG` and an `ENV` with the same name, the later one wins while building. Only the `ENV`
/// reaches the image.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    args: BTreeMap<String, String>,
    /// Names whose `ARG` came after the last `ENV`.
    overriding: BTreeSet<String>,
}

impl Scope {
    /// Returns the scope that a stage built on this one starts with.
    pub(super) fn inherited(&self) -> Self {
        Self { args: self.args.clone(), overriding: BTreeSet::new() }
    }

    /// Records an `ARG`.
    pub(super) fn declare(&mut self, name: &str, value: String) {
        self.args.insert(name.to_owned(), value);
        self.overriding.insert(name.to_owned());
    }

    /// Records an `ENV`.
    pub(super) fn shadow(&mut self, name: &str) {
        self.overriding.remove(name);
    }

    /// Returns a variable's value.
    pub(super) fn get(&self, env: &[String], name: &str) -> Option<String> {
        let argument = self.args.get(name).cloned();
        if self.overriding.contains(name) { argument } else { get_env(env, name).or(argument) }
    }

    /// Returns the environment of a `RUN`, and the `NAME=value` entries that arguments gave it.
    pub(super) fn for_run(&self, env: &[String]) -> (Vec<String>, Vec<String>) {
        let mut whole = env.to_vec();
        let mut arguments = Vec::new();
        for (name, value) in &self.args {
            if [SCAN_CONTEXT, SCAN_STAGE].contains(&name.as_str()) {
                continue;
            }
            if self.overriding.contains(name) || get_env(env, name).is_none() {
                set_env(&mut whole, name, value);
                arguments.push(format!("{name}={value}"));
            }
        }
        (whole, arguments)
    }
}
