//! The differential suites: expressions and configurations, with the answers of OpenTofu.

use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;

use regex::Regex;
use serde_json::{Value as Json, json};

use crate::fixture::{Output, Project, Tool};

#[test]
fn expressions_evaluate_as_in_opentofu() {
    expressions(&Tool::Isopod);
}

#[test]
fn configurations_plan_and_apply_as_in_opentofu() {
    configurations(&Tool::Isopod);
}

fn data(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)
}

/// Compares the sections that start with `marker`. Only OpenTofu may rewrite the file.
fn compare(tool: &Tool, file: &str, marker: &str, actual: &str) {
    if matches!(tool, Tool::Tofu(_)) && std::env::var_os("UPDATE_EXPECT").is_some() {
        return std::fs::write(data(file), actual).unwrap();
    }
    let expected = std::fs::read_to_string(data(file)).unwrap();
    let differing = expected
        .split(marker)
        .zip(actual.split(marker))
        .filter(|(expected, actual)| expected != actual);
    let report: String = differing
        .map(|(expected, actual)| {
            let only = |sign: &str, text: &str, other: &str| {
                text.lines()
                    .filter(|line| !other.lines().any(|other| other == *line))
                    .map(|line| format!("{sign}|{line}\n"))
                    .collect::<String>()
            };
            let lines = only("-", expected, actual) + &only("+", actual, expected);
            format!(
                "{marker}{}\n{}",
                expected.lines().next().unwrap(),
                if lines.is_empty() { format!("{expected}but got\n{actual}") } else { lines }
            )
        })
        .collect();
    assert!(expected == actual, "{report}");
}

pub(crate) fn expressions(tool: &Tool) {
    let (text, project) =
        (std::fs::read_to_string(data("expressions.txt")).unwrap(), Project::new(tool));
    project.write("files/a.txt", "hello");
    project.write("files/sub/list.tpl", "%{ for item in items ~}\n- ${item}\n%{ endfor ~}\n");
    let mut actual = format!("{}\n", text.lines().next().unwrap());
    for expression in text.lines().filter_map(|line| line.strip_prefix(">>> ")) {
        let mut child = project
            .command("console -no-color")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        writeln!(child.stdin.take().unwrap(), "{expression}").unwrap();
        let output = child.wait_with_output().unwrap();
        actual += &format!(
            ">>> {expression}\n{}",
            if output.status.code() == Some(1) {
                "error\n".into()
            } else {
                String::from_utf8_lossy(&output.stdout)
            }
        );
    }
    compare(tool, "expressions.txt", ">>> ", &actual);
}

pub(crate) fn configurations(tool: &Tool) {
    let text = std::fs::read_to_string(data("configurations.txt")).unwrap();
    let scenarios: Vec<&str> = text.split("\n=== ").skip(1).collect();
    let actual: String = std::thread::scope(|scope| {
        let threads: Vec<_> = scenarios
            .chunks(scenarios.len().div_ceil(4))
            .map(|chunk| {
                scope.spawn(move || {
                    chunk.iter().map(|text| scenario(tool, text)).collect::<String>()
                })
            })
            .collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    compare(
        tool,
        "configurations.golden",
        "=== ",
        &Regex::new("[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
            .unwrap()
            .replace_all(&actual, "UUID"),
    );
}

fn scenario(tool: &Tool, text: &str) -> String {
    let (project, mut lines) = (Project::new(tool), text.lines().peekable());
    let mut out = format!("=== {}\n", lines.next().unwrap());
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("--- ") {
            let contents = std::iter::from_fn(|| {
                lines.next_if(|line| {
                    !["--- ", "$ ", "< "].iter().any(|marker| line.starts_with(marker))
                })
            });
            project.write(name, contents.flat_map(|line| [line, "\n"]).collect::<String>());
        } else if let Some(name) = line.strip_prefix("< ") {
            out += &format!("{line}\n{}", project.read(name));
        } else if let Some(arguments) = line.strip_prefix("$ change") {
            out += &format!("{line}\n{}", change(&project, arguments));
        } else if let Some(arguments) = line.strip_prefix("$ ") {
            let output = project.run(arguments);
            let is_data = ["output", "show", "state", "workspace list", "fmt"]
                .iter()
                .any(|command| arguments.starts_with(command));
            out += &format!(
                "{line}\n{}{}",
                if is_data { &output.stdout } else { "" },
                failure(&output)
            );
        }
    }
    out
}

/// Returns the exit status and the summary of the first error, without the addresses of a cycle.
fn failure(output: &Output) -> String {
    let summary =
        output.stderr.lines().find_map(|line| line.strip_prefix("Error: ")).unwrap_or_default();
    if output.code == 0 {
        String::new()
    } else {
        format!("exit {} {}\n", output.code, summary.split(':').next().unwrap())
    }
}

/// Plans and applies, and returns the changes as text and as JSON, and the resulting state.
fn change(project: &Project, arguments: &str) -> String {
    if ["module \"", "backend \"local\""]
        .iter()
        .any(|block| project.read("main.tf").contains(block))
        && let output = project.run("init")
        && output.code != 0
    {
        return failure(&output);
    }
    let planned = project.run(&format!("plan -out=plan {arguments}"));
    if planned.code != 0 {
        return failure(&planned);
    }
    let shown =
        planned.stdout.lines().take_while(|line| !line.starts_with("Warning: ")).filter(|line| {
            (line.starts_with(['-', '+', ' ']) && !line.contains("apply \"plan\""))
                || line.starts_with("Plan: ")
                || line.starts_with("No changes.")
        });
    // OpenTofu leaves this note out for attributes of any type; `replace_paths` is compared instead.
    let mut out: String =
        shown.flat_map(|line| [line.trim_end_matches(" # forces replacement"), "\n"]).collect();
    let plan: Json = serde_json::from_str(&project.ok("show -json plan")).unwrap();
    for change in plan["resource_changes"].as_array().into_iter().flatten() {
        out += &format!(
            "{}\n",
            json!([
                change["address"],
                change["previous_address"],
                change["action_reason"],
                change["change"]
            ])
        );
    }
    out += &format!("outputs {}\n{}", plan["output_changes"], failure(&project.run("apply plan")));
    let state: Json = serde_json::from_str(&project.ok("state pull")).unwrap_or_default();
    for resource in state["resources"].as_array().into_iter().flatten() {
        for instance in resource["instances"].as_array().unwrap() {
            let fields = [
                "index_key",
                "status",
                "attributes",
                "sensitive_attributes",
                "create_before_destroy",
            ]
            .map(|name| &instance[name]);
            out += &format!("state {}\n", json!([resource["module"], resource["name"], fields]));
        }
    }
    out + &format!("state outputs {}\n", state["outputs"])
}
