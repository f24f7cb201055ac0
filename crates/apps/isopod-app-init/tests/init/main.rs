//! `isopod init`, run in this process on directories that the tests make.

mod add;
mod heroku;
mod inference;
mod languages;
#[cfg(target_os = "linux")]
mod scripts;
mod setup;
mod templates;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use isopod_app_init::Console;
use isopod_command::{Command, Dialect, Syntax};
use isopod_compose::{LoadOptions, Project};

/// Paths and their texts.
type Files<'a> = &'a [(&'a str, &'a str)];

/// A temporary directory named `shop`.
struct Directory {
    path: PathBuf,
    _parent: tempfile::TempDir,
}

impl Directory {
    fn with(files: Files<'_>) -> Self {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let directory = Self { path: parent.path().join("shop"), _parent: parent };
        fs::create_dir(&directory.path).expect("a directory");
        files.iter().for_each(|(path, text)| directory.write(path, text));
        directory
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.path.join(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, text).expect("a file");
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path.join(path)).unwrap_or_default()
    }

    /// Runs `init` here, and returns all that it prints, or its error.
    fn init(&self, flags: &str) -> Result<String, String> {
        self.answer(flags, None)
    }

    fn answer(&self, flags: &str, answers: Option<&str>) -> Result<String, String> {
        let command: Command<(), ()> = isopod_app_init::command(|(), _| ());
        let mut words = Vec::from_iter(flags.split_whitespace().map(str::to_owned));
        words.push(self.path.display().to_string());
        let syntax = Syntax { dialect: Dialect::Pflag, aliases: &[] };
        let flags =
            isopod_command::parse(syntax, command.flags, &words, true).expect("known flags");

        let mut output = Vec::new();
        let mut messages = Vec::new();
        let mut input = answers.map(str::as_bytes);
        let answers = input.as_mut().map(|input| input as _);
        let mut console = Console { output: &mut output, messages: &mut messages, answers };
        let code = isopod_app_init::run_on(&flags, &mut console).map_err(|it| format!("{it:#}"))?;
        assert_eq!(code, 0);
        Ok(String::from_utf8([output, messages].concat()).expect("UTF-8"))
    }

    /// Loads the project with these variables, and fails if that gives a warning.
    fn load(&self, variables: BTreeMap<String, String>) -> Result<Project, String> {
        let options = LoadOptions {
            directory: self.path.clone(),
            files: vec![self.path.join("compose.yaml")],
            ..LoadOptions::default()
        };
        let loaded = isopod_compose::load(&Disk(variables), &options);
        let (project, warnings) = loaded.map_err(|error| error.to_string())?;
        assert_eq!(warnings, []);
        Ok(project)
    }

    /// Loads the project with `pw` for each password that the file asks the server to make.
    fn project(&self) -> Project {
        let file: serde_json::Value =
            isopod_yaml::from_str(&self.read("compose.yaml")).expect("YAML");
        let names = file["x-isopod"]["generate"].as_array().into_iter().flatten();
        let names = names.filter_map(serde_json::Value::as_str);
        self.load(names.map(|name| (name.to_owned(), "pw".to_owned())).collect())
            .expect("a project")
    }
}

struct Disk(BTreeMap<String, String>);

impl isopod_compose::Source for Disk {
    fn read(&self, path: &Path) -> std::io::Result<String> {
        fs::read_to_string(path)
    }

    fn exists(&self, path: &Path) -> bool {
        path.is_file()
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.0.get(name).cloned()
    }

    fn variables(&self) -> BTreeMap<String, String> {
        self.0.clone()
    }
}

/// Asserts that a text has each part, and none of those after `!`.
#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        let (part, is_expected) = part.strip_prefix('!').map_or((*part, true), |it| (it, false));
        assert_eq!(text.contains(part), is_expected, "{part}\n{text}");
    }
}
