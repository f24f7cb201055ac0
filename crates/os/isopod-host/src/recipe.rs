//! `build.json`: the settings of a build and the versions that went into it, for `rebuild`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_command::Parsed;
use serde::{Deserialize, Serialize};

const FILE: &str = "build.json";
const FORMAT: u32 = 1;

/// The flags of `build`. Relative paths start at `directory`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Recipe {
    format: u32,
    pub(crate) directory: PathBuf,
    pub(crate) file: String,
    pub(crate) version: String,
    pub(crate) kernel: Option<String>,
    pub(crate) modules: Vec<String>,
    pub(crate) firmware: Vec<String>,
    pub(crate) microcode: Vec<String>,
    pub(crate) packages: Vec<String>,
    /// Leaves out the default packages.
    pub(crate) minimal: bool,
    pub(crate) images: Vec<String>,
    pub(crate) bios: bool,
    pub(crate) iso: Option<String>,
    pub(crate) vagrant_box: Option<String>,
    pub(crate) disks: Vec<String>,
    pub(crate) program: Option<String>,
    pub(crate) cache: Option<String>,
    /// The result: the version of the kernel, of isopod, and of each Debian package.
    pub(crate) components: BTreeMap<String, String>,
    /// The reference that `rebuild` has last published to.
    pub(crate) published_as: Option<String>,
}

impl Recipe {
    pub(crate) fn from_flags(flags: &Parsed) -> Result<Self> {
        let text = |name| flags.get(name).map(String::from);
        let words = |name| {
            flags.list(name).iter().flat_map(|value| value.split(',')).map(String::from).collect()
        };
        // A typo must not cost a whole build.
        for path in flags.list("disk") {
            crate::disk_image::format_of(path)?;
        }

        Ok(Self {
            format: FORMAT,
            directory: std::env::current_dir()?,
            file: flags.operands[0].clone(),
            version: text("version").context("--version is required")?,
            kernel: text("kernel"),
            modules: words("module"),
            firmware: flags.list("firmware").to_vec(),
            microcode: words("microcode"),
            packages: words("package"),
            minimal: flags.on("minimal"),
            images: flags.list("image").to_vec(),
            bios: flags.on("bios"),
            iso: text("iso"),
            vagrant_box: text("box"),
            disks: flags.list("disk").to_vec(),
            program: text("program"),
            cache: text("cache"),
            components: BTreeMap::new(),
            published_as: None,
        })
    }

    pub(crate) fn read(release: &Path) -> Result<Self> {
        let path = release.join(FILE);
        let bytes = std::fs::read(&path).with_context(|| {
            format!("cannot read {}: run isopod host build once", path.display())
        })?;
        let recipe: Self =
            serde_json::from_slice(&bytes).with_context(|| path.display().to_string())?;
        ensure!(recipe.format <= FORMAT, "{} is from a newer isopod", path.display());
        Ok(recipe)
    }

    pub(crate) fn write(&self, release: &Path) -> Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        Ok(isopod_base::files::replace(&release.join(FILE), text.as_bytes(), 0o644)?)
    }
}
