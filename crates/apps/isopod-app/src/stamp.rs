//! The identity of a built image by its inputs, which is the same on every builder.

use std::fmt;

const PREFIX: &str = "isopod.inputs.v1 ";

/// The comment that isopod's builder gives to the image of a compose service.
///
/// ```
/// use isopod_app::BuildStamp;
///
/// let stamp = |text| BuildStamp::parse(&format!("isopod.inputs.v1 {text}")).unwrap();
/// assert!(stamp("a1 0").stands_for(&stamp("a1 0")));
/// assert!(stamp("a1 7").stands_for(&stamp("a1 0")));
/// assert!(!stamp("a1 0").stands_for(&stamp("a1 7")));
/// assert!(!stamp("a1 7").stands_for(&stamp("b2 0")));
/// assert!(BuildStamp::parse("buildkit.dockerfile.v0").is_none());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuildStamp {
    /// The digest of its base images, instructions, arguments and files.
    pub inputs: String,
    /// The time since 1970 at which it was built without the cache, or 0.
    pub refreshed_ns: i128,
}

impl BuildStamp {
    /// Reads an image's comment.
    #[must_use]
    pub fn parse(comment: &str) -> Option<Self> {
        let (inputs, time) = comment.strip_prefix(PREFIX)?.split_once(' ')?;
        Some(Self { inputs: inputs.to_owned(), refreshed_ns: time.parse().ok()? })
    }

    /// Reports whether this image can stay in place of a `new` one. A later build without the
    /// cache replaces it despite equal inputs, since the same commands may fetch newer files.
    #[must_use]
    pub fn stands_for(&self, new: &Self) -> bool {
        self.inputs == new.inputs && self.refreshed_ns >= new.refreshed_ns
    }
}

impl fmt::Display for BuildStamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{PREFIX}{} {}", self.inputs, self.refreshed_ns)
    }
}
