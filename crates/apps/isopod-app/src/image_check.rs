//! The question to an engine whether a caller with limits may use some images.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The images that each application runs, as its release names them.
pub type ImageUses = BTreeMap<String, BTreeSet<String>>;

/// The body of `POST /isopod/images/check`. The engine answers 403 if an image is another application's.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImageCheck {
    /// The application that is released, and then the source of a promotion.
    pub applications: Vec<String>,
    /// Names, digests or IDs. The engine need not have their images.
    pub images: BTreeSet<String>,
    /// For a release on a cluster: the facts of its records, which the engine keeps for the builds that follow.
    pub on_cluster: Option<ImageUses>,
}
