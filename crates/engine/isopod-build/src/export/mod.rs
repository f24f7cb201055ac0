//! Options of BuildKit's image exporter: compression, media types, annotations and attestations.

mod annotation;
mod provenance;
mod sbom;

pub(crate) use annotation::{Annotation, Level};
pub(crate) use provenance::Subject;
pub use provenance::{Origin, Provenance};
pub use sbom::Sbom;
pub(crate) use sbom::Scan;

use isopod_base::units::parse_bool;
use isopod_images::LayerEncoding;

/// The packaging of a built image, and the caches exported with it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Export {
    /// The compression of layers that have none. By default they stay plain until a push.
    pub(crate) encoding: Option<LayerEncoding>,
    /// Whether layers in another compression are converted too.
    pub(crate) forces_encoding: bool,
    pub(crate) has_docker_types: bool,
    pub(crate) annotations: Vec<Annotation>,
    /// Whether a single platform gets an index too.
    pub forces_index: bool,
    /// The provenance to attach to each platform.
    pub provenance: Option<Provenance>,
    /// The SBOM to attach to each platform. Each plan must end in the stage of [`Sbom::add_stage`].
    pub sbom: Option<Sbom>,
    /// Images to make of the cache, without the contents of cache mounts.
    pub caches: Vec<CacheExport>,
}

/// An image that holds cached steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheExport {
    /// Its canonical name.
    pub name: String,
    /// Whether it has the steps of all stages (`mode=max`), or only those of the result.
    pub has_all_stages: bool,
}

/// An option with a value that cannot be honoured.
#[derive(Debug, thiserror::Error)]
#[error("invalid option {key}={value}: expected {expected}")]
pub struct OptionError {
    key: String,
    value: String,
    expected: &'static str,
}

impl OptionError {
    /// Returns the error for an option.
    #[must_use]
    pub fn new(key: &str, value: &str, expected: &'static str) -> Self {
        Self { key: key.to_owned(), value: value.to_owned(), expected }
    }
}

/// Parses a boolean as BuildKit does. An option without a value is true.
pub fn boolean_option(key: &str, value: &str) -> Result<bool, OptionError> {
    match value {
        "" => Ok(true),
        _ => parse_bool(value).ok_or_else(|| OptionError::new(key, value, "true or false")),
    }
}

impl Export {
    /// Reads an exporter's attributes, and returns those that are not about packaging.
    pub fn read<'a>(
        &mut self,
        attributes: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Result<Vec<(&'a str, &'a str)>, OptionError> {
        // In this order, `compression-level` follows `compression`.
        let mut attributes: Vec<_> = attributes.into_iter().collect();
        attributes.sort();

        let mut others = Vec::new();
        for (key, value) in attributes {
            match key.as_str() {
                "compression" => self.encoding = Some(encoding(key, value)?),
                "compression-level" => self.set_level(key, value)?,
                "force-compression" => self.forces_encoding = boolean_option(key, value)?,
                "oci-mediatypes" => self.has_docker_types = !boolean_option(key, value)?,
                _ => match Annotation::parse(key, value)? {
                    Some(annotation) => self.annotations.push(annotation),
                    None => others.push((key.as_str(), value.as_str())),
                },
            }
        }
        Ok(others)
    }

    fn set_level(&mut self, key: &str, value: &str) -> Result<(), OptionError> {
        let invalid = || OptionError::new(key, value, "0 to 9 for gzip, or 0 to 22 for zstd");
        let level: u8 = value.parse().map_err(|_| invalid())?;
        self.encoding = Some(match self.encoding.unwrap_or(LayerEncoding::GZIP) {
            LayerEncoding::Gzip(_) if level <= 9 => LayerEncoding::Gzip(level.into()),
            LayerEncoding::Zstd(_) if level <= 22 => LayerEncoding::Zstd(level.into()),
            LayerEncoding::Plain => LayerEncoding::Plain,
            _ => return Err(invalid()),
        });
        Ok(())
    }

    /// Reports whether the result differs from the image that a build makes by default.
    #[must_use]
    pub fn changes_image(&self) -> bool {
        self.layer_encoding().is_some() || !self.annotations.is_empty() || self.forces_index
    }

    /// Returns a warning for each option that the others override.
    #[must_use]
    pub fn warnings(&self, is_pushed: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.has_docker_types && !self.uses_docker_types() {
            warnings.push(
                "oci-mediatypes=false has no effect: annotations, attestations and zstd need \
                 OCI's media types"
                    .to_owned(),
            );
        }
        if is_pushed && self.encoding == Some(LayerEncoding::Plain) && !self.needs_index() {
            warnings.push(
                "compression=uncompressed does not apply to the push of a single platform, which \
                 uses gzip"
                    .to_owned(),
            );
        }
        warnings
    }

    fn has_attestations(&self) -> bool {
        self.provenance.is_some() || self.sbom.is_some()
    }

    /// Reports whether even a single platform needs an index.
    pub(crate) fn needs_index(&self) -> bool {
        self.forces_index
            || self.has_attestations()
            || self.annotations.iter().any(|annotation| annotation.level.is_index())
    }

    /// Returns the compression to apply during the build. An attestation names its manifest by
    /// digest, and a Docker manifest list has no annotation to defer it by, so neither can wait for
    /// the push.
    pub(crate) fn layer_encoding(&self) -> Option<LayerEncoding> {
        let is_due = self.forces_encoding || self.has_docker_types || self.has_attestations();
        self.encoding.or(is_due.then_some(LayerEncoding::GZIP))
    }

    pub(crate) fn uses_docker_types(&self) -> bool {
        self.has_docker_types
            && self.annotations.is_empty()
            && !self.has_attestations()
            && !matches!(self.encoding, Some(LayerEncoding::Zstd(_)))
    }
}

fn encoding(key: &str, value: &str) -> Result<LayerEncoding, OptionError> {
    match value {
        "uncompressed" => Ok(LayerEncoding::Plain),
        "gzip" => Ok(LayerEncoding::GZIP),
        "zstd" => Ok(LayerEncoding::ZSTD),
        _ => Err(OptionError::new(key, value, "uncompressed, gzip or zstd")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn read(text: &str) -> Result<(Export, Vec<String>), OptionError> {
        let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
        let attributes: BTreeMap<_, _> = pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let mut export = Export::default();
        let others = export.read(attributes.iter().rev())?;
        Ok((export, others.into_iter().map(|(key, _)| key.to_owned()).collect()))
    }

    #[test]
    fn attributes_choose_the_compression() {
        for (text, expected) in [
            ("name=a", None),
            ("compression=zstd", Some(LayerEncoding::Zstd(3))),
            ("compression=zstd,compression-level=19", Some(LayerEncoding::Zstd(19))),
            ("compression-level=1", Some(LayerEncoding::Gzip(1))),
            ("force-compression=true", Some(LayerEncoding::GZIP)),
            ("oci-mediatypes=false", Some(LayerEncoding::GZIP)),
        ] {
            assert_eq!(read(text).expect(text).0.layer_encoding(), expected, "{text}");
        }
    }

    #[test]
    fn sbom_options_are_checked() {
        let sbom = Sbom::parse(r#"generator=a,"B=c,""d""""#).expect("valid").expect("enabled");
        assert_eq!((sbom.generator.as_str(), sbom.parameters["B"].as_str()), ("a", r#"c,"d""#));
        for text in ["false", "type=sbom,disabled=true"] {
            assert_eq!(Sbom::parse(text).expect(text), None);
        }
        for text in ["maybe", "generator=", "disabled=maybe", "\"a=b"] {
            assert!(Sbom::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn nothing_is_dropped() {
        let (export, others) = read("annotation.a=1,color=red,oci-mediatypes=0").expect("valid");
        assert_eq!(others, ["color"]);
        assert_eq!(export.warnings(false).len(), 1);
        for text in [
            "compression=estargz",
            "compression-level=10",
            "force-compression=yes",
            "annotation-layer.a=1",
            "annotation-index[linux/amd64].a=1",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
