//! `test`: runs the `run` blocks of test files against a state that exists only in memory.

mod file;
mod helper_modules;
mod mocks;
mod providers;
mod run;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering::Relaxed;

use isopod_infra_config::{Config, Loader, join_path};
use isopod_infra_install::InstalledModules;
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{Diagnostics, ProviderSource};
use serde_json::json;

use self::file::TestFile;
use self::helper_modules::HelperModule;
use self::run::Runner;
use crate::{FirstSignal, Outcome, SIGNALLED, Session};

fn test_directory(session: &Session) -> String {
    session.flags.get("test-directory").filter(|name| !name.is_empty()).unwrap_or("tests").into()
}

fn test_files(session: &Session) -> Vec<String> {
    let list = |directory: String| {
        std::fs::read_dir(&directory)
            .into_iter()
            .flatten()
            .flatten()
            .map(move |entry| join_path(&directory, &entry.file_name().to_string_lossy()))
    };
    let is_test = |path: &String| {
        [".tftest.hcl", ".tofutest.hcl", ".tftest.json", ".tofutest.json"]
            .iter()
            .any(|suffix| path.ends_with(suffix))
    };
    let files: std::collections::BTreeSet<String> =
        [".".into(), test_directory(session)].into_iter().flat_map(list).filter(is_test).collect();
    files
        .iter()
        .filter(|path| {
            !path.contains(".tftest.") || !files.contains(&path.replace(".tftest.", ".tofutest."))
        })
        .cloned()
        .collect()
}

/// Checks the test files. An unknown argument or block only warns: Terraform has more of them, and
/// its tests need not stop other commands.
pub(crate) fn check_files(session: &Session) -> Diagnostics {
    let errors = test_files(session).into_iter().filter_map(|path| TestFile::read(&path).err());
    let soften = |error: Diagnostic| match &*error.summary {
        "Unsupported argument" | "Unsupported block type" => error.into_warning(),
        _ => error,
    };
    errors.map(soften).collect()
}

/// Lists the modules that `run` blocks name. `test` and `validate` report files that are invalid.
fn helper_modules(session: &Session) -> Vec<HelperModule> {
    let files = test_files(session).into_iter().filter_map(|path| TestFile::read(&path).ok());
    let mut modules: Vec<_> =
        files.flat_map(|file| file.runs).filter_map(|run| run.module).collect();
    modules.sort();
    modules.dedup();
    modules
}

/// Installs the modules that `run` blocks name, and those that they call.
pub(crate) fn install_helpers(session: &Session, installer: &dyn Loader) -> Outcome<()> {
    session.ui.check(check_files(session))?;

    for module in helper_modules(session) {
        // A local module that is broken fails its own runs, and need not stop other commands.
        match module.load(session, installer) {
            Err(errors) if !module.is_local() => return Err(errors),
            _ => {}
        }
    }
    Ok(())
}

/// Lists the providers that the helper modules of tests need, so that `init` installs them.
pub(crate) fn helper_providers(session: &Session) -> Vec<ProviderSource> {
    let providers = |module: &HelperModule| helper_config(session, module).ok()?.providers().ok();
    helper_modules(session).iter().filter_map(providers).flat_map(BTreeMap::into_keys).collect()
}

fn helper_config(session: &Session, module: &HelperModule) -> Outcome<Config> {
    module.load(session, &InstalledModules::read(&session.data_directory))
}

pub(crate) fn test(mut session: Session) -> Outcome {
    let config = session.config()?;
    let directory = test_directory(&session);
    session.inputs.add_automatic_files(&directory)?;
    session.ui.quiet = true;

    // A run that is cut short may leave objects which the clean-up cannot destroy.
    crate::handle_interrupts(FirstSignal::IsNoted);

    let (installed, filter, mut totals) =
        (session.providers(&config)?, session.flags.list("filter"), HashMap::<&str, usize>::new());
    let mut files = Vec::new();
    for path in test_files(&session) {
        if filter.is_empty() || filter.iter().any(|wanted| join_path(".", wanted) == path) {
            files.push((TestFile::read(&path)?, path));
        }
    }
    for wanted in filter {
        if files.iter().all(|(_, path)| *path != join_path(".", wanted)) {
            let detail = format!("-filter={wanted} matches no test file.");
            session.ui.diagnostic(&Diagnostic::warning("Unknown test file", detail));
        }
    }
    if session.ui.has_json() {
        announce(&session, &files);
    }

    let mut has_leftovers = false;
    for (file, path) in files {
        let mut runner = Runner::new(&session, &config, &installed, &file);
        let mut results = Vec::new();
        let mut broken = false;
        for run in &file.runs {
            let outcome = (!broken && !SIGNALLED.load(Relaxed)).then(|| runner.run(run));
            broken |= matches!(outcome, Some(Err(_)));
            let status = match &outcome {
                None => "skip",
                Some(Ok(failures)) if failures.is_empty() => "pass",
                _ => "fail",
            };
            *totals.entry(status).or_default() += 1;
            results.push((
                run,
                status,
                outcome.map(|outcome| outcome.unwrap_or_else(|errors| errors)).unwrap_or_default(),
            ));
        }
        let failed = results.iter().any(|(_, status, _)| *status == "fail");
        let status = if failed { "fail" } else { "pass" };
        let fields = json!({"@testfile": path, "test_file": {"path": path, "status": status}});
        session.ui.message("test_file", &format!("{path}... {status}"), fields);
        for (run, status, diagnostics) in results {
            let details = json!({"path": path, "run": run.name, "status": status});
            let fields = json!({"@testfile": path, "@testrun": run.name, "test_run": details});
            session.ui.message("test_run", &format!("  run \"{}\"... {status}", run.name), fields);
            diagnostics.iter().for_each(|diagnostic| session.ui.diagnostic(diagnostic));
        }
        if let Err(errors) = runner.clean_up() {
            errors.iter().for_each(|error| session.ui.diagnostic(error));
            has_leftovers = true;
        }
    }
    let [passed, failed, skipped] =
        ["pass", "fail", "skip"].map(|status| totals.get(status).copied().unwrap_or(0));
    let (verdict, status) = if failed == 0 { ("Success", "pass") } else { ("Failure", "fail") };
    let summary = json!({"status": status, "passed": passed, "failed": failed, "errored": 0, "skipped": skipped});
    let skipped = if skipped > 0 { format!(", {skipped} skipped") } else { String::new() };
    let text = format!("\n{verdict}! {passed} passed, {failed} failed{skipped}.");
    session.ui.message("test_summary", &text, json!({"test_summary": summary}));
    Ok(i32::from(failed > 0 || has_leftovers))
}

/// Prints the JSON message that lists the runs of each file.
fn announce(session: &Session, files: &[(TestFile, String)]) {
    let names = |file: &TestFile| json!(file.runs.iter().map(|run| &run.name).collect::<Vec<_>>());
    let runs: serde_json::Value =
        files.iter().map(|(file, path)| (path.as_str(), names(file))).collect();
    let count: usize = files.iter().map(|(file, _)| file.runs.len()).sum();
    let text = format!("Found {} files and {count} run blocks", files.len());
    session.ui.json_message("test_abstract", &text, json!({"test_abstract": runs}));
}
