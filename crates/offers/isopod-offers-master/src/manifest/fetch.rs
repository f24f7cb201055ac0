//! Fetches a command's URIs into its sandbox, in an init container.
//!
//! The fetcher has the task's user, network and mounts, so it reaches nothing that the task cannot.

use isopod_kube_types::core::{Container, TerminationMessagePolicy};

use super::pod::literal;
use super::volumes::check_relative;
use super::{Draft, SANDBOX, Translation};
use crate::error::{Checked, require};
use crate::messages::Uri;

/// Takes three arguments for each URI: the source, the file, and `executable`, `extract` or `keep`.
const SCRIPT: &str = include_str!("fetch.sh");
const SCHEMES: [&str; 4] = ["http://", "https://", "ftp://", "/"];

impl<'a> Translation<'a> {
    /// Adds the init container for a complete container, if there is something to fetch.
    pub(super) fn add_fetcher(&mut self, uris: &[Uri], draft: &Draft<'a>) -> Checked<()> {
        if uris.is_empty() {
            return Ok(());
        }
        let mut args = Vec::new();
        for (index, uri) in uris.iter().enumerate() {
            let words = self.fetch_arguments(uri);
            args.extend(words.map_err(|error| error.within(&format!("uris[{index}]")))?);
        }

        let main = &draft.container;
        let (image, policy) =
            self.site.node_image().map_or_else(|| self.site.default_image(), Ok)?;
        self.spec.init_containers.push(Container {
            name: format!("fetch-{}", main.name),
            image: image.to_owned(),
            image_pull_policy: Some(policy),
            working_dir: SANDBOX.into(),
            command: ["/bin/sh", "-c", SCRIPT, "fetch"].map(literal).into(),
            args,
            termination_message_policy: Some(TerminationMessagePolicy::FallbackToLogsOnError),
            resources: main.resources.clone(),
            security_context: main.security_context.clone(),
            volume_mounts: main.volume_mounts.clone(),
            env: main.env.clone(),
            ..Container::default()
        });
        Ok(())
    }

    fn fetch_arguments(&mut self, uri: &Uri) -> Checked<[String; 3]> {
        let Uri { value, executable, extract, cache, output_file } = uri;
        if *cache {
            self.ignore("command.uris.cache", "each task fetches its own copy");
        }

        let source = value.trim();
        let source = source.strip_prefix("file://").unwrap_or(source);
        let is_known = SCHEMES.iter().any(|scheme| source.starts_with(scheme));
        require(is_known, "value", "expected an http, https or ftp URL, or an absolute path")?;

        let name = source.split(['?', '#']).next().and_then(|path| path.rsplit('/').next());
        let file = output_file.as_deref().or(name).unwrap_or_default();
        check_relative("output_file", file)?;

        let mode = match (executable, extract) {
            (true, _) => "executable",
            (false, None | Some(true)) => "extract",
            (false, Some(false)) => "keep",
        };
        Ok([source, file, mode].map(literal))
    }
}
