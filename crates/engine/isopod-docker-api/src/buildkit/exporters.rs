//! The exporters of a build and their attributes. Each attribute is honoured, refused or reported.

use super::caches::CacheTarget;
use isopod_build::{Export, OptionError, boolean_option};
use isopod_buildkit::proto::control::Exporter;
use tonic::Status;

/// The destinations of a result.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Outputs {
    /// Whether the image stays in the store.
    pub(super) stored: bool,
    /// The names that it gets there.
    pub(super) names: Vec<String>,
    /// Whether those names are pushed.
    pub(super) is_pushed: bool,
    /// The outputs sent to the client, by their index.
    pub(super) sent: Vec<(usize, Form)>,
    /// The image's packaging, if any output is an image.
    pub(super) export: Option<Export>,
    /// Seconds since 1970 that no timestamp is to be later than.
    pub(super) epoch: Option<i64>,
    /// Whether the files of each platform get a directory. By default, only those of several do.
    pub(super) splits_platforms: Option<bool>,
    /// Whether the image lists the steps that made its layers.
    pub(super) has_inline_cache: bool,
    pub(super) caches: Vec<CacheTarget>,
    /// Options that have no effect.
    pub(super) warnings: Vec<String>,
}

/// The format in which files are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// As a tar archive.
    Archive,
    /// One by one, into a directory.
    Directory,
    /// As an image archive, which is both Docker's format and an OCI layout.
    Image,
    /// As the blobs of an OCI layout, into a directory.
    Layout,
}

impl Outputs {
    pub(super) fn read(exporters: &[Exporter]) -> Result<Self, Status> {
        let mut outputs = Self::default();
        for (place, exporter) in exporters.iter().enumerate() {
            let added = match exporter.kind.as_str() {
                "moby" | "image" | "oci" | "docker" => outputs.add_image(place, exporter),
                "tar" => outputs.add_files(place, exporter, Form::Archive),
                "local" => outputs.add_files(place, exporter, Form::Directory),
                kind => {
                    return Err(Status::unimplemented(format!(
                        "the output {kind:?} is not supported: expected image, docker, oci, local or tar"
                    )));
                }
            };
            added.map_err(invalid)?;
        }
        Ok(outputs)
    }

    fn add_image(&mut self, place: usize, exporter: &Exporter) -> Result<(), OptionError> {
        let is_stored = matches!(exporter.kind.as_str(), "moby" | "image");
        let mut form = Form::Image;
        let mut export = Export::default();
        for (key, value) in export.read(&exporter.attributes)? {
            let switch = || boolean_option(key, value);
            match key {
                "name" => {
                    let names = value.split(',').filter(|name| !name.is_empty());
                    self.names.extend(names.map(str::to_owned));
                }
                "push" if is_stored => self.is_pushed |= switch()?,
                "tar" if !is_stored => form = if switch()? { Form::Image } else { Form::Layout },
                "push-by-digest" if switch()? => {
                    return Err(OptionError::new(key, value, "false: an image is pushed by tag"));
                }
                "source-date-epoch" => self.set_epoch(key, value)?,
                // These ask for what always happens.
                "store" | "rewrite-timestamp" if switch()? => {}
                "push-by-digest" | "oci-artifact" | "registry.insecure" if !switch()? => {}
                // Layers are unpacked as they are made, and the others are for the client itself.
                "unpack" | "prefer-image-digest" | "context" => {}
                _ => self.ignore(&exporter.kind, key),
            }
        }

        self.stored |= is_stored;
        self.sent.extend((!is_stored).then_some((place, form)));
        match &self.export {
            Some(first) if *first != export => self.warnings.push(
                "all image outputs get the compression, media types and annotations of the first"
                    .to_owned(),
            ),
            _ => self.export = Some(export),
        }
        Ok(())
    }

    fn add_files(
        &mut self,
        place: usize,
        exporter: &Exporter,
        form: Form,
    ) -> Result<(), OptionError> {
        for (key, value) in &exporter.attributes {
            match key.as_str() {
                "source-date-epoch" => self.set_epoch(key, value)?,
                "platform-split" if form == Form::Directory => {
                    self.splits_platforms = Some(boolean_option(key, value)?);
                }
                "mode" if value == "copy" => {}
                "mode" => return Err(OptionError::new(key, value, "copy")),
                _ => self.ignore(&exporter.kind, key),
            }
        }
        self.sent.push((place, form));
        Ok(())
    }

    fn set_epoch(&mut self, key: &str, value: &str) -> Result<(), OptionError> {
        if !value.is_empty() {
            let seconds = value.parse().ok().filter(|seconds| *seconds >= 0);
            self.epoch =
                Some(seconds.ok_or_else(|| OptionError::new(key, value, "a Unix timestamp"))?);
        }
        Ok(())
    }

    fn ignore(&mut self, kind: &str, key: &str) {
        let kind = if kind == "moby" { "image" } else { kind };
        self.warnings.push(format!("the option {key} of the {kind} output has no effect"));
    }
}

pub(super) fn invalid(error: OptionError) -> Status {
    Status::invalid_argument(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads exporters in the form `KIND KEY=VALUE…`.
    fn read(lines: &[&str]) -> Result<Outputs, Status> {
        let exporter = |line: &&str| {
            let mut words = line.split(' ');
            let kind = words.next().unwrap_or_default().to_owned();
            let pairs = words.filter_map(|word| word.split_once('='));
            Exporter {
                kind,
                attributes: pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
            }
        };
        Outputs::read(&lines.iter().map(exporter).collect::<Vec<_>>())
    }

    #[test]
    fn outputs_are_for_the_store_or_the_client() {
        let outputs = read(&["local", "moby name=a,b:1 unpack=true", "oci tar=false"]);
        let expected = Outputs {
            stored: true,
            names: vec!["a".into(), "b:1".into()],
            sent: vec![(0, Form::Directory), (2, Form::Layout)],
            export: Some(Export::default()),
            ..Outputs::default()
        };
        assert_eq!(outputs.expect("they are fine"), expected);
        assert_eq!(read(&[]).expect("only the cache is wanted"), Outputs::default());
    }

    #[test]
    fn options_that_are_not_honoured_are_reported() {
        for (lines, said) in [
            (&["moby name-canonical=true"][..], "name-canonical of the image output"),
            (&["moby registry.insecure=true"], "registry.insecure"),
            (&["oci push=true"], "push of the oci output"),
            (&["tar compression=zstd"], "compression of the tar output"),
            (&["moby", "oci compression=zstd"], "of the first"),
        ] {
            let warnings = read(lines).expect(said).warnings;
            assert!(matches!(&warnings[..], [one] if one.contains(said)), "{warnings:?}");
        }
        for line in ["zip", "moby push=maybe", "moby push-by-digest=true", "local mode=delete"] {
            assert!(read(&[line]).is_err(), "{line}");
        }
    }
}
