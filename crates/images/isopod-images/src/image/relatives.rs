//! Relations between images: the stored forms of one image ID, and the parents of commits.

use std::collections::{BTreeMap, BTreeSet};

use isopod_base::Digest;

use super::{Image, ImageRecord, Images};
use crate::error::ImageError;
use crate::records;

impl Images {
    /// Returns every stored form of an image: manifests with the same configuration but, for
    /// example, plain layers in one and gzip layers in another. Users see them as one image.
    pub fn forms(&self, image: &Image) -> Result<Vec<Image>, ImageError> {
        self.consistently(|| {
            let is_target = |digest: &Digest| *digest == image.target.digest;
            let mut forms = self.describe_where(|record| {
                is_target(&record.target.digest)
                    || record.id.as_ref().is_none_or(|id| *id == image.id)
            })?;
            forms.retain(|form| form.id == image.id || is_target(&form.target.digest));
            Ok(forms)
        })
    }

    /// Maps the ID of each committed image to the ID of its parent, if the parent is still stored.
    pub fn parents(&self) -> Result<BTreeMap<Digest, Digest>, ImageError> {
        let stored = records::scan::<ImageRecord>(&self.inner.journal, records::IMAGE)?;
        let mut ids = BTreeSet::new();
        let mut parents = BTreeMap::new();
        for (_, record) in stored {
            parents.extend(record.id.clone().zip(record.parent));
            ids.extend(record.id);
        }
        if parents.values().any(|parent| !ids.contains(parent)) {
            let early = self.consistently(|| self.describe_where(|record| record.id.is_none()))?;
            ids.extend(early.into_iter().map(|image| image.id));
            parents.retain(|_, parent| ids.contains(parent));
        }
        Ok(parents)
    }
}
