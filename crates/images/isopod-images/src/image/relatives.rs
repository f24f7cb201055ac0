//! Relations between images: the stored forms of one image ID, and the parents of commits.

use std::collections::{BTreeMap, BTreeSet};

use isopod_base::Digest;
use isopod_journal::Batch;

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

    /// Records that `child` was committed from `parent`, if it is one step longer than that. The
    /// claim comes from an archive, and the check also keeps the relation free of cycles.
    pub(super) fn set_parent(&self, child: &Image, parent: &Image) -> Result<(), ImageError> {
        let is_next_step = child.config.history.len() == parent.config.history.len() + 1
            && child.diff_ids.starts_with(&parent.diff_ids);
        if !is_next_step {
            tracing::warn!(image = %child.id, parent = %parent.id, "ignoring an image's false parent");
            return Ok(());
        }

        let _naming = self.naming_lock();
        let Some(record) = self.record_of(&child.target.digest)? else { return Ok(()) };
        let record = ImageRecord { parent: Some(parent.id.clone()), ..record };
        let key = format!("{}{}", records::IMAGE, child.target.digest);
        Ok(self.inner.journal.commit(Batch::new().put(key, records::encode(&record)))?)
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
