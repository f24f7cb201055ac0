//! `validate`, `fmt`, `providers`, `metadata functions` and `version`.

use std::path::Path;

use isopod_infra_config::{Config, join_path};
use isopod_infra_install::{LockFile, platform};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{Diagnostics, LANGUAGE_VERSION, Mode, Providers};
use isopod_infra_render::{line_difference, schema_json};
use serde_json::{Value as Json, json};

use crate::ui::to_stdout;
use crate::variables::read_source;
use crate::{Outcome, Session, fail};

pub(crate) fn validate(mut session: Session) -> Outcome {
    let diagnostics = session
        .config()
        .and_then(|config| {
            let providers = session.providers(&config)?;
            providers.preload([].into_iter())?;
            let mut found = session.with_engine(&config, &providers, |engine| engine.validate())?;
            if !session.flags.on("no-tests") {
                found.extend(crate::test::check_files(&session));
            }
            Ok(found)
        })
        .unwrap_or_else(|errors| errors);
    let warnings = diagnostics.iter().filter(|diagnostic| diagnostic.is_warning).count();
    let errors = diagnostics.len() - warnings;
    if session.ui.json {
        let list: Json = diagnostics.iter().map(Diagnostic::to_json).collect();
        to_stdout(&format!(
            "{:#}\n",
            json!({"format_version": "1.0", "valid": errors == 0, "error_count": errors, "warning_count": warnings, "diagnostics": list})
        ));
        return Ok(i32::from(errors > 0));
    }
    session.ui.check(diagnostics)?;
    session.ui.line(if warnings == 0 {
        "Success! The configuration is valid."
    } else {
        "Success! The configuration is valid, but there were some validation warnings as shown \
         above."
    });
    Ok(0)
}

pub(crate) fn format(session: &Session) -> Outcome {
    let flags = &session.flags;
    let mut files = Vec::new();
    for path in
        flags.operands.iter().map(String::as_str).chain(flags.operands.is_empty().then_some("."))
    {
        if Path::new(path).is_dir() {
            collect_files(path, flags.on("recursive"), &mut files);
        } else {
            files.push(path.to_owned());
        }
    }
    let mut differs = false;
    let mut errors = Diagnostics::new();
    for path in files {
        let piped = path == "-";
        if path.ends_with(".json") {
            return fail(
                "Unsupported file",
                format!("{path} is in JSON syntax, which fmt does not format."),
            );
        }
        let source = read_source(if piped { "/dev/stdin" } else { &path })?;
        let text = match isopod_infra_language::format(&source) {
            Ok(text) => text,
            Err(error) => {
                errors.push(error);
                continue;
            }
        };
        if piped && !flags.on("check") && !flags.on("diff") {
            to_stdout(&text);
        }
        if text == source.text {
            continue;
        }
        differs = true;
        if !piped && !flags.off("list") {
            session.ui.line(&path);
        }
        if flags.on("diff") {
            to_stdout(&format!(
                "--- old/{path}\n+++ new/{path}\n{}",
                line_difference(&source.text, &text)
            ));
        }
        if !piped && !flags.on("check") && !flags.off("write") {
            // Reading has replaced the bytes of a comment that is in another encoding.
            let written = isopod_base::text::read(&path).and_then(|_| std::fs::write(&path, text));
            errors.extend(written.err().map(|error| {
                Diagnostic::error("Failed to write file", format!("{path}: {error}."))
            }));
        }
    }
    errors.iter().for_each(|error| session.ui.diagnostic(error));
    Ok(if !errors.is_empty() {
        2
    } else if differs && flags.on("check") {
        3
    } else {
        0
    })
}

fn collect_files(directory: &str, recursive: bool, files: &mut Vec<String>) {
    let mut entries: Vec<_> =
        std::fs::read_dir(directory).into_iter().flatten().flatten().collect();
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in
        entries.iter().filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'))
    {
        let path = join_path(directory, &entry.file_name().to_string_lossy());
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            if recursive {
                collect_files(&path, true, files);
            }
        } else if [".tf", ".tofu", ".tfvars", ".tftest.hcl", ".tofutest.hcl"]
            .iter()
            .any(|suffix| path.ends_with(suffix))
        {
            files.push(path);
        }
    }
}

pub(crate) fn providers(mut session: Session) -> Outcome {
    let config = session.config()?;
    session.ui.line(&format!(
        "\nProviders required by configuration:\n.\n{}",
        provider_tree(&config, "")?
    ));
    let stored: std::collections::BTreeSet<_> = session
        .read_state(&config.module)?
        .objects
        .values()
        .map(|object| format!("    provider[{}]\n\n", object.provider.source))
        .collect();
    if !stored.is_empty() {
        to_stdout(&format!(
            "Providers required by state:\n\n{}",
            stored.into_iter().collect::<String>()
        ));
    }
    Ok(0)
}

fn provider_tree(config: &Config, margin: &str) -> Outcome<String> {
    let own = config.own_providers()?;
    let providers =
        own.iter().map(|(source, version)| (format!("provider[{source}] {version}"), None));
    let entries: Vec<_> = providers
        .chain(config.children.iter().map(|(name, child)| (format!("module.{name}"), Some(child))))
        .collect();
    let mut out = String::new();
    for (index, (label, child)) in entries.iter().enumerate() {
        let (branch, below) = if index + 1 == entries.len() {
            ("└──", "    ")
        } else {
            ("├──", "│   ")
        };
        out += &format!("{margin}{branch} {}\n", label.trim_end());
        if let Some(child) = child {
            out += &provider_tree(child, &format!("{margin}{below}"))?;
        }
    }
    Ok(out)
}

pub(crate) fn schemas(mut session: Session) -> Outcome {
    let config = session.config()?;
    let mut all = json!({});
    let providers = session.providers(&config)?;
    for source in config.providers()?.keys() {
        let provider = providers.unconfigured(source)?;
        let of = |mode| {
            provider
                .resource_types(mode)
                .into_iter()
                .filter_map(|kind| {
                    Some((kind.clone(), schema_json(&*provider.resource_schema(mode, &kind)?)))
                })
                .collect::<Json>()
        };
        all[source.to_string()] = json!({"provider": schema_json(&provider.schema().config), "resource_schemas": of(Mode::Managed), "data_source_schemas": of(Mode::Data), "ephemeral_resource_schemas": of(Mode::Ephemeral)});
    }
    to_stdout(&format!("{}\n", json!({"format_version": "1.0", "provider_schemas": all})));
    Ok(0)
}

pub(crate) fn functions(_: &Session) -> Outcome {
    to_stdout(&format!(
        "{}\n",
        json!({"format_version": "1.0", "function_signatures": isopod_infra_functions::Functions::signatures()})
    ));
    Ok(0)
}

pub(crate) fn version(session: &Session) -> Outcome {
    let lock = LockFile::read().unwrap_or_default();
    let own = env!("CARGO_PKG_VERSION");
    let selections = lock
        .providers
        .iter()
        .map(|(source, locked)| (source.to_string(), locked.version.to_string()));
    if session.ui.json {
        to_stdout(&format!(
            "{:#}\n",
            json!({"terraform_version": LANGUAGE_VERSION, "isopod_version": own, "platform": platform(), "provider_selections": selections.collect::<Json>()})
        ));
    } else {
        // Wrappers read the product and the version from the first line.
        let product = if session.program == "terraform" { "Terraform" } else { "OpenTofu" };
        to_stdout(&format!(
            "{product} v{LANGUAGE_VERSION}\non {}\nimplemented by isopod {own}\n{}",
            platform(),
            selections
                .map(|(source, version)| format!("+ provider {source} v{version}\n"))
                .collect::<String>()
        ));
    }
    Ok(0)
}
