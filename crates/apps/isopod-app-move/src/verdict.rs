//! Chooses the version of a volume with which a project returns from a failed move.
//!
//! The copy in the new place may hold writes that were acknowledged, or damage, and only the
//! application can tell which. So both versions are kept, and this only chooses the likelier one.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

const BLOCK_BYTES: u64 = 256 << 10;

/// The data with which a project returns after a failed move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Nothing was written, so the copy is deleted.
    Unchanged,
    /// The project returns with the copy.
    TakeBack,
    /// The project returns with the old data.
    KeepOld,
}

/// The fate of the old version's entries in the new one.
#[derive(Default)]
struct Comparison {
    files: u64,
    missing: u64,
    /// Whether any has other content, permissions or owners. Appending does not count.
    is_altered: bool,
    has_additions: bool,
}

/// Compares two directories at rest. `writers_were_up` says whether every service that writes to
/// the volume was running and healthy in the new place.
pub fn judge(old: &Path, new: &Path, writers_were_up: bool) -> io::Result<Verdict> {
    let mut comparison = Comparison::default();
    comparison.entry(old, Some(new))?;

    let Comparison { files, missing, is_altered, has_additions } = comparison;
    Ok(if missing == 0 && !is_altered {
        if has_additions { Verdict::TakeBack } else { Verdict::Unchanged }
    } else if writers_were_up && missing * 2 <= files {
        // A database at work overwrites and deletes files, but not most of them.
        Verdict::TakeBack
    } else {
        Verdict::KeepOld
    })
}

impl Comparison {
    fn entry(&mut self, old: &Path, new: Option<&Path>) -> io::Result<()> {
        let before = fs::symlink_metadata(old)?;
        let after = match new.map(fs::symlink_metadata).transpose() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => found?.filter(|after| after.file_type() == before.file_type()),
        };
        let new = new.filter(|_| after.is_some());

        let rights = |it: &fs::Metadata| (it.mode(), it.uid(), it.gid());
        self.is_altered |= after.as_ref().is_none_or(|after| rights(after) != rights(&before));
        if before.is_dir() {
            return self.directory(old, new);
        }

        self.files += 1;
        match new.zip(after) {
            None => self.missing += 1,
            Some((new, after)) if before.is_file() => {
                self.has_additions |= after.len() > before.len();
                self.is_altered = self.is_altered || !starts_with(new, old)?;
            }
            Some((new, _)) if before.is_symlink() => {
                self.is_altered |= fs::read_link(old)? != fs::read_link(new)?;
            }
            Some(_) => {}
        }
        Ok(())
    }

    fn directory(&mut self, old: &Path, new: Option<&Path>) -> io::Result<()> {
        let entries = fs::read_dir(old)?.map(|entry| Ok(entry?.file_name()));
        let names = io::Result::<Vec<_>>::from_iter(entries)?;
        if let Some(new) = new {
            self.has_additions |= fs::read_dir(new)?.count() > names.len();
        }
        for name in names {
            self.entry(&old.join(&name), new.map(|new| new.join(&name)).as_deref())?;
        }
        Ok(())
    }
}

fn starts_with(file: &Path, prefix: &Path) -> io::Result<bool> {
    let (file, prefix) = (File::open(file)?, File::open(prefix)?);
    let (mut expected, mut found) = (Vec::new(), Vec::new());
    loop {
        expected.clear();
        found.clear();
        let count = (&prefix).take(BLOCK_BYTES).read_to_end(&mut expected)?;
        (&file).take(count as u64).read_to_end(&mut found)?;
        if count == 0 || found != expected {
            return Ok(count == 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{KeepOld, TakeBack, Unchanged};
    use super::*;

    #[test]
    fn writes_return_and_damage_does_not() {
        // The verdicts are those with writers that have failed, and with healthy ones.
        for (change, expected) in [
            ("touch a", [Unchanged, Unchanged]),
            ("echo 2 >>a", [TakeBack, TakeBack]),
            ("mkdir d/e", [TakeBack, TakeBack]),
            ("echo 2 >a", [KeepOld, TakeBack]),
            ("truncate -s 300K d/large", [KeepOld, TakeBack]),
            ("mv a z", [KeepOld, TakeBack]),
            ("chmod 0 a", [KeepOld, TakeBack]),
            ("ln -sf b link", [KeepOld, TakeBack]),
            ("rm -r d; ln -s ../old/d d", [KeepOld, TakeBack]),
            ("rm -r ./*", [KeepOld, KeepOld]),
            ("rm -r ./*; echo 1 >a; touch x y z", [KeepOld, KeepOld]),
        ] {
            let root = tempfile::tempdir().unwrap();
            let script = format!(
                "mkdir -p old/d; cd old; echo 1 | tee a >b; seq 99999 >d/large; ln -s a link; \
                 cp -a . ../new; cd ../new; {change}"
            );
            let mut shell = std::process::Command::new("sh");
            assert!(shell.args(["-ec", &script]).current_dir(&root).status().unwrap().success());

            let [old, new] = ["old", "new"].map(|name| root.path().join(name));
            assert_eq!(
                [false, true].map(|up| judge(&old, &new, up).unwrap()),
                expected,
                "{change}"
            );
        }
    }
}
