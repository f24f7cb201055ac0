//! Repository chores: `cargo xtask test`, `cargo xtask tidy`, `cargo xtask size`.

mod areas;
mod graph;
mod kube;
#[cfg(test)]
mod link_script;
mod manual;
mod size;
mod sources;
mod stamp;
mod test;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

const USAGE: &str = "\
Usage: cargo xtask COMMAND

Commands:
  test    Build, check and test the workspace, an area or a crate. scripts/test installs what
          it needs first, and its --help lists the arguments.
  ledger [--check [--waive ID=REASON]...]
          Print the long and peer tests, demos and soaks that have not passed on these sources.
          --check fails if there is one that no --waive names. ID may hold `*`.
  tidy    Check what the compiler does not: layers, areas, features, the dependency graph,
          unsafe code, module documentation, file sizes, disabled unit tests,
          uncounted skips, the test plan's areas, the manual's links and its guides' lengths.
          UPDATE_EXPECT=1 rewrites the golden graph.
  kube-diff NEW [OLD]
          Print what a release of Kubernetes changes in the API, and which new fields no code
          reads. OLD defaults to the release that isopod implements. It needs Go.
          Example: cargo xtask kube-diff 1.37.3
  kube-schema RELEASE|DIR
          Print isopod-kube-schema's table of types. DIR holds checkouts of Kubernetes' api,
          apimachinery, apiextensions-apiserver and kube-aggregator at one release.
  version Print the version and the commit that a build of these sources gets.
  size    Build the toolbox and print what each of its parts adds to the binary.
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["test", ref rest @ ..] => match test::run(&root(), rest) {
            // The runner has already reported what failed.
            Ok(false) => return ExitCode::FAILURE,
            other => other.map(|_| ()),
        },
        ["ledger", ref rest @ ..] => test::ledger::report(&root(), rest),
        ["tidy"] => tidy(),
        ["kube-schema", origin] => kube::render(origin).map(|text| print(&text)),
        ["kube-diff", new] => kube::diff::report(&root(), new, None).map(|text| print(&text)),
        ["kube-diff", new, old] => {
            kube::diff::report(&root(), new, Some(old)).map(|text| print(&text))
        }
        ["size"] => size::report(&root()).map(|text| print(&text)),
        ["version"] => version(),
        ["help" | "--help" | "-h"] => {
            print(USAGE);
            Ok(())
        }
        _ => Err(anyhow::anyhow!("expected one command\n\n{USAGE}")),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&error);
            ExitCode::FAILURE
        }
    }
}

/// Runs every check and reports all findings together.
fn tidy() -> Result<()> {
    let root = root();
    let graph = graph::Graph::load(&root)?;
    let files = sources::rust_files(&root)?;
    let mut findings = graph.check_layers();
    findings.extend(graph.check_names());
    findings.extend(graph.check_unit_tests(&root, &files));
    findings.extend(manual::check(&root)?);
    findings.extend(areas::check_dependencies(&graph));
    findings.extend(areas::check_small_client(&graph));
    findings.extend(areas::check_features(&graph)?);
    findings.extend(test::check_plan(&root, &graph)?);
    findings.extend(graph.check_golden(&root)?);
    for file in &files {
        findings.extend(file.check());
    }
    let lines: usize = files.iter().map(|file| file.lines).sum();
    print(&format!(
        "tidy: {} crates, {} files, {lines} lines; the largest:\n",
        graph.len(),
        files.len()
    ));
    for file in sources::largest(&files, 8) {
        print(&format!("  {:>5}  {}\n", file.lines, file.path.display()));
    }
    if findings.is_empty() {
        print("tidy: clean\n");
        return Ok(());
    }
    bail!("{} findings\n  {}", findings.len(), findings.join("\n  "))
}

fn version() -> Result<()> {
    let stamp = stamp::Stamp::find(&root(), env!("CARGO_PKG_VERSION"))
        .context("these sources are neither a Git clone nor from `git archive`")?;
    print(&format!("{} {}\n", stamp.version, stamp.commit));
    Ok(())
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the root").to_path_buf()
}

#[allow(clippy::print_stdout, reason = "printing is what this program is for")]
fn print(text: &str) {
    print!("{text}");
}

#[allow(clippy::print_stderr, reason = "the output of some commands is redirected to a file")]
fn print_error(error: &anyhow::Error) {
    eprintln!("error: {error:#}");
}
