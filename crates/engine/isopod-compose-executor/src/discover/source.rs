//! Captures the inputs of a project, and loads it from them without a file system.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use isopod_client::api::apps::{Source, StoredVariables};
use isopod_compose::{LoadOptions, Project, Skip, load_environment, load_partly};

use isopod_compose_files::{Location, keep_mentioned};

use super::stored;
use crate::data::relocate;
use crate::error::Result;
use crate::exposure::keep_on_loopback;

/// Returns the inputs of a project that has just been loaded. `texts` are the files that were read.
pub(super) fn capture(
    project: &Project,
    location: Location,
    texts: &BTreeMap<PathBuf, String>,
    absent: BTreeSet<PathBuf>,
    mut shell: BTreeMap<String, String>,
    stored: StoredVariables,
) -> Source {
    let Location { options, start_directory, working_directory } = location;
    shell.insert("PWD".to_owned(), working_directory.display().to_string());
    keep_mentioned(&mut shell, texts);

    Source {
        name: project.name.clone(),
        directory: options.directory,
        start_directory,
        compose_files: options.files,
        env_files: options.env_files,
        profiles: options.profiles,
        services: options.services,
        texts: texts.clone(),
        absent,
        shell,
        stored,
        ..Source::default()
    }
}

/// Loads a project from its source alone, with the variables of [`Source::stored`].
///
/// # Errors
/// The project is invalid with those variables, or they make it name a file that was not sent.
pub fn load_source(source: &Source) -> Result<Project> {
    let mut variables = source.shell.clone();
    variables.extend(source.stored.iter().map(|(name, it)| (name.clone(), it.value.clone())));
    let mut files = Files { source, variables };

    let mut options = LoadOptions {
        directory: source.start_directory.clone(),
        files: source.compose_files.clone(),
        name: Some(source.name.clone()),
        profiles: source.profiles.clone(),
        env_files: source.env_files.clone(),
        services: source.services.clone(),
        no_interpolate: false,
    };
    // As on the client, the first `.env` has precedence over the project's own.
    (files.variables, _) = load_environment(&files, &options)?;
    options.directory.clone_from(&source.directory);

    let mut skip = Skip::default();
    let (mut project, _) = load_partly(&files, &options, skip)?;
    if !source.stored.is_empty() {
        skip.env_files = true;
        let (without_files, _) = load_partly(&files, &options, skip)?;
        stored::complete(&mut project, &without_files, &source.stored);
    }

    relocate(&mut project, &source.data);
    if let Some(open_ports) = &source.open_ports {
        keep_on_loopback(&mut project, open_ports);
    }
    Ok(project)
}

/// The files and variables of a source, as the loader asks for them.
struct Files<'a> {
    source: &'a Source,
    variables: BTreeMap<String, String>,
}

impl isopod_compose::Source for Files<'_> {
    fn read(&self, path: &Path) -> io::Result<String> {
        // Releases that were stored by version 0.3 have their files' byte order marks.
        let text =
            self.source.texts.get(path).map(|it| isopod_base::text::without_bom(it).to_owned());
        text.ok_or_else(|| io::Error::other("it was not sent with the release"))
    }

    fn exists(&self, path: &Path) -> bool {
        // Nothing is known of any other path. Reading it fails, where "absent" would drop an
        // optional file in silence.
        !self.source.absent.contains(path)
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn variables(&self) -> BTreeMap<String, String> {
        self.variables.clone()
    }
}

#[cfg(test)]
mod tests {
    use isopod_client::api::apps::Variable;

    use super::*;
    use crate::{Model, ProjectFiles, ProjectLookup};

    fn stored(pairs: &[(&str, &str)]) -> StoredVariables {
        let variable = |value: &str| Variable {
            value: value.to_owned(),
            revision: format!("r-{}", value.len()),
            ..Variable::default()
        };
        pairs.iter().map(|(name, value)| ((*name).to_owned(), variable(value))).collect()
    }

    #[test]
    fn only_a_service_that_asks_gets_every_stored_variable() {
        let root = tempfile::tempdir().unwrap();
        let lookup = ProjectLookup {
            operands: vec![root.path().display().to_string()],
            name: Some("shop".to_owned()),
            ..ProjectLookup::default()
        };
        let load = |file: &str, text: &str| {
            std::fs::write(root.path().join(file), text).unwrap();
            ProjectFiles::read(&lookup, None).load(stored(&[("KEY", "a$b"), ("MODE", "live")]))
        };

        let lone = load("Dockerfile", "FROM a").unwrap().found.project;
        let service = lone.services.values().next().unwrap();
        assert_eq!(service.pairs("environment")["KEY"], "a$b");
        assert_eq!(service.text("restart"), Some("unless-stopped"));

        let text = "services:\n  web: {build: ., x-stored-variables: true, environment: [MODE=test, A=1]}\n  \
                    db: {image: a, x-stored-variables: false}";
        let loaded = load("compose.yaml", text).unwrap();
        assert_eq!(loaded.found.warnings, []);
        for project in [&loaded.found.project, &load_source(&loaded.source).unwrap()] {
            let environment =
                |name: &str| format!("{:?}", project.services[name].pairs("environment"));
            assert_eq!(environment("web"), r#"{"A": "1", "KEY": "a$b", "MODE": "live"}"#);
            assert_eq!(environment("db"), "{}");
        }

        for (bad, cause) in [
            (text.replace("true", "[KEY]"), "expected true or false"),
            (format!("{text}\nx-isopod: {{generate: KEY}}"), "expected a list"),
            (format!("{text}\nx-isopod: {{generate: [A=1]}}"), "expected a list"),
        ] {
            let error = load("compose.yaml", &bad).err().unwrap();
            assert!(isopod_base::chain(&error).to_string().contains(cause), "{bad}");
        }
    }

    #[test]
    fn a_source_loads_as_its_files_do_with_any_variables() {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in [
            (
                "a.yaml",
                "name: shop\ninclude: [part/b.yaml]\nservices:\n  web:\n    image: web:${TAG:-1}\n    \
                 environment: [KEY, 'URL=${URL}']\n    secrets: [key]\n    \
                 env_file: [web.env, {path: '${STAGE:-dev}.env', required: false}]\n  \
                 tool: {image: a, profiles: [tools]}\nsecrets: {key: {environment: SECRET}}",
            ),
            ("prod.yaml", "services: {web: {environment: [MODE=production]}}"),
            ("part/b.yaml", "services: {db: {image: 'db:${DB}'}}"),
            ("part/.env", "DB=15"),
            (".env", "URL=https://${HOST:-local}/\nSECRET=default"),
            ("web.env", "TITLE=default"),
        ] {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let files = ["a.yaml", "prod.yaml"].map(|it| root.path().join(it).display().to_string());
        let lookup = ProjectLookup {
            files: files.to_vec(),
            profiles: vec!["tools".to_owned()],
            ..ProjectLookup::default()
        };
        let from_disk = |stored| ProjectFiles::read(&lookup, None).load(stored).unwrap();

        let source = from_disk(stored(&[("KEY", "old")])).source;
        assert!(!source.shell.contains_key("PATH"), "the shell is not sent");
        for pairs in [
            &[][..],
            &[("KEY", "new"), ("TAG", "2")],
            &[("HOST", "shop.test"), ("TITLE", "stored"), ("SECRET", "hush"), ("DB", "16")],
        ] {
            let replayed = load_source(&Source { stored: stored(pairs), ..source.clone() });
            let expected = from_disk(stored(pairs)).found.project;
            assert_eq!(Model::of(&replayed.unwrap()), Model::of(&expected), "{pairs:?}");
        }

        let other_file = Source { stored: stored(&[("STAGE", "live")]), ..source };
        let error = isopod_base::chain(&load_source(&other_file).unwrap_err()).to_string();
        assert!(error.contains("live.env") && error.contains("not sent"), "{error}");
    }
}
