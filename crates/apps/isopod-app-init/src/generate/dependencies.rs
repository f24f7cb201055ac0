//! Lists the packages that a repository needs in production, from each language's manifest.

use anyhow::Result;
use serde_json::Value;

use super::pattern;
use crate::repository::Repository;

/// The limit for requirement files that include each other.
const REQUIREMENT_FILES_MAX: usize = 16;

/// Lists development dependencies too, as `dev:NAME`, since they show the build tool.
pub(super) fn node(repository: &Repository) -> Result<Vec<String>> {
    let manifest = repository.document("package.json")?;
    let tools = keys(&manifest["devDependencies"]).map(|name| format!("dev:{name}"));
    Ok(keys(&manifest["dependencies"]).chain(tools).collect())
}

/// Lists a package with extras also as `NAME[EXTRA]`. If no manifest names any, it lists the modules
/// that the files at the top import.
pub(super) fn python(repository: &Repository) -> Result<Vec<String>> {
    let project = repository.document("pyproject.toml")?;
    let mut requirements = Vec::from_iter(strings(&project["project"]["dependencies"]));
    requirements.extend(keys(&project["tool"]["poetry"]["dependencies"]));
    requirements.extend(keys(&repository.document("Pipfile")?["packages"]));

    let mut files = Vec::from(
        ["requirements.txt", "requirements/prod.txt", "requirements/production.txt"]
            .map(String::from),
    );
    for _ in 0..REQUIREMENT_FILES_MAX {
        let Some(file) = files.pop() else { break };
        let directory = file.rsplit_once('/').map_or(".", |(directory, _)| directory);
        for line in repository.text(&file)?.unwrap_or_default().lines().map(str::trim) {
            match line.strip_prefix("-r").and_then(|rest| rest.split_whitespace().next()) {
                Some(other) => {
                    files.push(isopod_base::path::clean(&format!("{directory}/{other}")))
                }
                None => requirements.push(line.to_owned()),
            }
        }
    }

    if requirements.is_empty() {
        let import = pattern(r"(?m)^(?:from|import) +(\w+)");
        for path in repository.files.iter().filter(|it| it.ends_with(".py") && !it.contains('/')) {
            let text = repository.text(path)?.unwrap_or_default();
            requirements.extend(import.captures_iter(&text).map(|parts| parts[1].to_owned()));
        }
    }

    let form = pattern(r"^([a-z0-9][a-z0-9.-]*) *(?:\[([^\]]*)\])?");
    let mut names = Vec::new();
    for requirement in requirements {
        let requirement = requirement.to_lowercase().replace('_', "-");
        let Some(parts) = form.captures(&requirement) else { continue };
        let extras = parts.get(2).into_iter().flat_map(|extras| extras.as_str().split(','));
        names.push(parts[1].to_owned());
        names.extend(extras.map(|extra| format!("{}[{}]", &parts[1], extra.trim())));
    }
    Ok(names)
}

pub(super) fn ruby(repository: &Repository) -> Result<Vec<String>> {
    let gem = pattern(r#"^gem[ (]+["']([\w-]+)"#);
    let group = pattern(r"^group\b|\bgroups?:|:groups? *=>");
    let opening = pattern(r"^(?:if|unless|case|begin)\b|\bdo(?: *\|.*\|)?$");

    // Each open block, with whether it leaves its gems out of production.
    let mut blocks = Vec::new();
    let mut names = Vec::new();
    for line in repository.text("Gemfile")?.unwrap_or_default().lines() {
        let line = line.split(" #").next().unwrap_or_default().trim();
        let is_for_development = group.is_match(line)
            && !line.contains("production")
            && (line.contains("development") || line.contains("test"));
        if line == "end" {
            blocks.pop();
        } else if opening.is_match(line) && !line.starts_with('#') {
            blocks.push(is_for_development);
        } else if !is_for_development && !blocks.contains(&true) {
            names.extend(gem.captures(line).map(|parts| parts[1].to_owned()));
        }
    }

    let specified = pattern(r#"add_(?:runtime_)?dependency[ (]+["']([\w-]+)"#);
    for path in repository.files.iter().filter(|it| it.ends_with(".gemspec") && !it.contains('/')) {
        let text = repository.text(path)?.unwrap_or_default();
        names.extend(specified.captures_iter(&text).map(|parts| parts[1].to_owned()));
    }
    Ok(names)
}

/// Lists the extensions that locked packages need too, as `ext-NAME`.
pub(super) fn php(repository: &Repository) -> Result<Vec<String>> {
    let manifest = repository.document("composer.json")?;
    let lock = repository.document("composer.lock")?;
    let packages = lock["packages"].as_array().into_iter().flatten();
    let indirect = packages.flat_map(|package| keys(&package["require"]));
    let extensions = indirect.filter(|name| name.starts_with("ext-"));
    Ok(keys(&manifest["require"]).chain(extensions).map(|name| name.to_lowercase()).collect())
}

/// Lists an indirect dependency as `indirect:PATH`.
pub(super) fn go(repository: &Repository) -> Result<Vec<String>> {
    let text = repository.text("go.mod")?.unwrap_or_default();
    let requirement = pattern(r"(?m)^\s*(?:require +)?(\S+) +v\S+( *// *indirect)?");
    let name = |parts: regex_lite::Captures<'_>| match parts.get(2) {
        Some(_) => format!("indirect:{}", &parts[1]),
        None => parts[1].to_owned(),
    };
    Ok(requirement.captures_iter(&text).map(name).collect())
}

/// Lists each feature too, as `CRATE/FEATURE`.
pub(super) fn rust(repository: &Repository) -> Result<Vec<String>> {
    let manifest = repository.document("Cargo.toml")?;
    let tables = [&manifest["dependencies"], &manifest["workspace"]["dependencies"]];
    let mut names = Vec::new();
    for (name, entry) in tables.into_iter().filter_map(Value::as_object).flatten() {
        names.push(name.clone());
        names.extend(strings(&entry["features"]).map(|feature| format!("{name}/{feature}")));
    }
    Ok(names)
}

/// Lists the artifacts without their groups.
pub(super) fn java(repository: &Repository) -> Result<Vec<String>> {
    if let Some(mut text) = repository.text("pom.xml")? {
        let modules = pattern(r"<module>([\w/-]+)<");
        let paths =
            Vec::from_iter(modules.captures_iter(&text).map(|it| format!("{}/pom.xml", &it[1])));
        for path in paths {
            text += &repository.text(&path)?.unwrap_or_default();
        }
        let text = pattern("(?s)<!--.*?-->").replace_all(&text, "");
        let artifact = pattern(r"<artifactId>\s*([\w.-]+)");
        let elements = text.split("<dependency>").map(|it| it.split("</dependency>").next());
        let needed = elements.flatten().filter(|element| !element.contains("<scope>test<"));
        return Ok(needed.filter_map(|it| Some(artifact.captures(it)?[1].to_owned())).collect());
    }

    let script = repository.text("build.gradle")?.or(repository.text("build.gradle.kts")?);
    let dependency = pattern(
        r#"(?m)^\s*(?:api|compile|implementation|runtime|runtimeOnly)[ (]+["'][\w.-]+:([\w.-]+)"#,
    );
    Ok(dependency.captures_iter(&script.unwrap_or_default()).map(|it| it[1].to_owned()).collect())
}

fn keys(table: &Value) -> impl Iterator<Item = String> {
    table.as_object().into_iter().flat_map(|table| table.keys().cloned())
}

fn strings(list: &Value) -> impl Iterator<Item = String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned)
}
