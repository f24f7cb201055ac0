//! The inputs of a project as the review compares them, and the consent to its losses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{Application, Loss, Release, Source};
use isopod_compose::{FILE_NAMES, normalize_name, parse_yaml};
use isopod_compose_executor::load_source;
use isopod_transaction::review::{Inputs, ValueSource};

use crate::Error;

/// Every shell has these, with values that are expected to differ.
const AMBIENT_VARIABLES: [&str; 2] = ["HOME", "PWD"];

/// Fails with the losses that `accepted` does not cover.
pub fn consent(losses: BTreeSet<Loss>, accepted: &BTreeSet<String>) -> Result<(), Error> {
    let open = Vec::from_iter(losses.into_iter().filter(|loss| !loss.is_accepted(accepted)));
    if open.is_empty() { Ok(()) } else { Err(Error::Losses(open)) }
}

/// Returns the ID of the source that stands for the release which runs. After `up SERVICE` there are
/// several, and it is that of most services. Among equals it is the newest, since the other may be that
/// of a service which the files have dropped.
#[must_use]
pub fn prevailing_source_id(application: &Application) -> Option<&str> {
    let services = application.current_release()?.services.values();
    let mut counts = BTreeMap::<&str, usize>::new();
    for service in services.filter(|it| !it.source_id.is_empty()) {
        *counts.entry(&service.source_id).or_default() += 1;
    }

    let first_release = |id: &str| {
        let has_it = |release: &Release| release.services.values().any(|it| it.source_id == id);
        application.releases.iter().position(has_it)
    };
    counts.into_iter().max_by_key(|(id, count)| (*count, first_release(id))).map(|(id, _)| id)
}

/// Returns the inputs of the source that runs, if those are known, and the inputs of a new one.
///
/// # Errors
/// The new project does not load from its source.
pub fn compare_inputs(
    old: Option<&Source>,
    new: &Source,
) -> Result<(Option<Inputs>, Inputs), isopod_compose_executor::Error> {
    if old == Some(new) {
        return Ok(Default::default());
    }
    // A source that this version cannot load any more must not keep its own fix out.
    Ok((old.and_then(|source| inputs_of(source).ok()), inputs_of(new)?))
}

/// Reports whether a project has the name of its checkout's folder, and no file or variable states one.
#[must_use]
pub fn is_named_by_folder(source: &Source) -> bool {
    const VARIABLE: &str = "COMPOSE_PROJECT_NAME";

    // A checkout may be a path of Windows, or the URL of a webhook's repository.
    let checkout = source.checkout.as_ref().unwrap_or(&source.directory).to_string_lossy();
    let folder = checkout.rsplit(['/', '\\']).next().filter(|_| !checkout.contains("://"));
    // A text that is no YAML is a file of variables.
    let states_name = |text: &String| {
        let mut documents = parse_yaml(text, "").into_iter().flatten();
        documents.any(|document| document.get("name").is_some())
            || text.lines().any(|line| line.starts_with(VARIABLE))
    };
    folder.is_some_and(|folder| normalize_name(folder) == source.name)
        && !source.shell.contains_key(VARIABLE)
        && !source.texts.values().any(states_name)
}

/// Describes where a project's files and variables come from.
fn inputs_of(source: &Source) -> Result<Inputs, isopod_compose_executor::Error> {
    let environment = load_source(source)?.environment;
    let names = source.texts.values().flat_map(|text| used_variables(text));
    let variables = names.filter(|name| !AMBIENT_VARIABLES.contains(name)).map(|name| {
        let value_source = match environment.get(name) {
            _ if source.stored.contains_key(name) => ValueSource::Stored,
            _ if source.shell.contains_key(name) => ValueSource::Shell,
            Some(value) if !value.is_empty() => ValueSource::File,
            _ => ValueSource::Unset,
        };
        (name.to_owned(), value_source)
    });

    let relative =
        |path: &PathBuf| path.strip_prefix(&source.directory).unwrap_or(path).display().to_string();
    let is_override = |path: &&PathBuf| name_of(path).contains(".override.");
    let is_default = |path: &&PathBuf| FILE_NAMES.contains(&name_of(path)) || is_override(path);
    let named =
        source.compose_files.iter().filter(|path| !is_default(path)).chain(&source.env_files);
    // The variables of `.env` are compared one by one, since they may have moved to the server.
    let untracked = source.untracked.iter().filter(|path| name_of(path) != ".env");
    let overrides = source.compose_files.iter().filter(is_override);
    let untracked_texts = source.texts.iter().filter(|(path, _)| source.untracked.contains(*path));

    Ok(Inputs {
        variables: variables.collect(),
        files: source.texts.keys().map(relative).collect(),
        optional_files: named.chain(untracked).map(relative).collect(),
        stray_overrides: overrides
            .filter(|it| source.untracked.contains(*it))
            .map(relative)
            .collect(),
        checkout: source.checkout.as_ref().unwrap_or(&source.directory).clone(),
        untracked: untracked_texts.map(|(path, text)| (relative(path), text.clone())).collect(),
    })
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Returns the words of a file that may take a value from the environment: `$NAME`, `${NAME}`, and a
/// name without a value, as in `environment: [NAME]`. A word that is no variable is never set.
fn used_variables(text: &str) -> impl Iterator<Item = &str> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(move |line| {
        let starts = line
            .char_indices()
            .filter(move |(at, c)| is_in_name(*c) && !line[..*at].ends_with(is_in_name));
        starts.filter_map(move |(at, _)| {
            let (before, rest) = line.split_at(at);
            let (name, after) = rest.split_at(rest.find(|c| !is_in_name(c)).unwrap_or(rest.len()));

            // `$$` is a literal dollar sign.
            let before_brace = before.strip_suffix('{').unwrap_or(before);
            let dollars = before_brace.len() - before_brace.trim_end_matches('$').len();
            let lead = before.trim_end_matches([' ', '"', '\'']);
            let is_item = lead.is_empty()
                || lead.trim_start() == "-"
                || lead.ends_with(['[', '{', ','])
                || lead.ends_with("environment:");
            let rest = after.trim_start_matches(['"', '\'', ':', ' ']);
            let has_no_value = rest.is_empty() || rest.starts_with([',', ']', '}', '#']);
            let is_used = if dollars > 0 { dollars % 2 == 1 } else { is_item && has_no_value };
            is_used.then_some(name)
        })
    })
}

#[cfg(test)]
mod tests {
    use isopod_app::ServiceSummary;

    use super::*;

    #[test]
    fn an_orphans_source_does_not_stand_for_the_release() {
        let release = |number, ids: &[&str]| {
            let summary = |id: &str| ServiceSummary { source_id: id.into(), ..Default::default() };
            let services = ids.iter().map(|id| (id.to_string(), summary(id))).collect();
            Release { number, services, ..Release::default() }
        };
        for [old, new] in [["a", "b"], ["b", "a"]] {
            let releases = vec![release(1, &[old]), release(2, &[old, new])];
            let application =
                Application { releases, current: Some(2), ..Application::new("shop") };
            assert_eq!(prevailing_source_id(&application), Some(new));
        }
    }

    #[test]
    fn a_name_counts_in_any_form_of_yaml() {
        for (text, is_stated) in [
            ("name: shop\nservices: {}", true),
            (r#"{"name": "shop", "services": {}}"#, true),
            ("  'name' : shop\r\n  services: {}", true),
            ("COMPOSE_PROJECT_NAME=shop", true),
            ("volumes:\n  data:\n    name: shop", false),
        ] {
            let texts = [("compose.yaml".into(), text.to_owned())].into();
            let directory = "/srv/shop".into();
            let source = Source { name: "shop".into(), directory, texts, ..Source::default() };
            assert_eq!(is_named_by_folder(&source), !is_stated, "{text}");
        }
    }

    #[test]
    fn a_variable_is_used_by_interpolation_or_without_a_value() {
        for (line, expected) in [
            ("image: app:${TAG:-1}", "TAG"),
            ("command: echo $A $$B $${C} $$$D", "A D"),
            ("environment: [A, B=1, \"C\"]", "A C"),
            ("environment: {A:, TZ: UTC}", "A"),
            ("  - A # passed on", "A"),
            ("  TZ: UTC", ""),
            ("key: {environment: SECRET}", "SECRET"),
            ("# ${GONE}", ""),
        ] {
            assert_eq!(Vec::from_iter(used_variables(line)).join(" "), expected, "{line}");
        }
    }
}
