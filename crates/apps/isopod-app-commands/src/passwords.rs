//! The passwords that a project lists in `x-isopod.generate`. The server makes them before `up` loads it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use isopod_app::parent_of;
use isopod_app_api::{Change, Request, SetVariables};
use isopod_compose_files::{Disk, ProjectLookup, find_in};

use crate::{Backend, Site};

/// The passwords to which neither the shell nor `.env` gives a value.
pub struct Wanted {
    /// The application's name.
    pub application: String,
    names: Vec<String>,
}

impl Wanted {
    /// Reads a project, and no file outside `root`. The real load reports a fault of its files.
    #[must_use]
    pub fn of(lookup: &ProjectLookup, root: Option<&Path>) -> Option<Self> {
        // A pipe cannot be read twice.
        if !lookup.files.iter().chain(&lookup.env_files).all(|path| Path::new(path).is_file()) {
            return None;
        }
        let mut lookup = ProjectLookup { no_interpolate: true, ..lookup.clone() };
        lookup.skip.env_files = true;
        let disk = Disk::of(&lookup).within(root);
        let project = find_in(&lookup, disk, &mut BTreeMap::new()).ok()?.0.project;

        let mut names = project.generated_variables().ok()?;
        names.retain(|name| !project.environment.contains_key(name));
        (!names.is_empty()).then_some(Self { application: project.name, names })
    }

    /// Has the server make those that it does not store yet. All previews share theirs.
    pub async fn generate(mut self, site: &Site<'_, impl Backend>) -> Result<()> {
        let stored = site.variable_names().await?;
        self.names.retain(|name| !stored.contains(name));
        if self.names.is_empty() || site.flags.on("dry-run") {
            return Ok(());
        }

        let parent = parent_of(&site.name);
        let (owner, previews) = (parent.unwrap_or(&site.name), parent.is_some());
        let terms = SetVariables {
            generate: self.names,
            previews,
            no_release: true,
            ..SetVariables::default()
        };
        let request = site.request(Change::SetVariables(terms.into()));
        site.change(Request { application: owner.to_owned(), ..request }).await.map(drop)
    }
}
