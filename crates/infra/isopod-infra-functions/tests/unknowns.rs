//! How much is known of results whose arguments are partly unknown, for every function and operator.
//!
//! To know less than OpenTofu defers a `count` that it plans. `peers` checks its recorded answers.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use isopod_infra_functions::Functions;
use isopod_infra_language::{
    CallError, Result, Scope, Source, Traversal, evaluate, parse_expression,
};
use isopod_infra_render::format_value;
use isopod_infra_values::{Type, Value};

const CASES: &str = include_str!("data/unknowns.txt");

struct Case {
    /// A tuple of the expression and of questions about it.
    probes: String,
    line: &'static str,
    opentofu: &'static str,
    isopod: &'static str,
}

/// The local values, all unknown and possibly null.
struct Unknowns;

impl Scope for Unknowns {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        let ty = match traversal.name(0).unwrap() {
            "s" => Type::String,
            "n" => Type::Number,
            "b" => Type::Bool,
            "l" => Type::list(Type::String),
            "t" => Type::set(Type::String),
            "m" => Type::map(Type::String),
            _ => Type::Dynamic,
        };
        Ok((Value::unknown(ty), 1))
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        Functions::default().call(name, arguments)
    }
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::<Case>::new();
    for line in CASES.lines().filter(|line| !line.starts_with('#')) {
        let (line, answer) = line.split_once(" ==> ").unwrap();
        let Some((kind, expression)) = line.split_once(' ') else {
            cases.last_mut().unwrap().isopod = answer;
            continue;
        };
        let questions = match kind {
            "string" => r#"[E, E == null, E == "", startswith(E, "p"), length(E) > 0]"#,
            "number" => "[E, E == null, E >= 0, E > 0, E == -1]",
            "bool" => "[E, E == null]",
            _ => "[E, E == null, length(E), length(E) > 0]",
        };
        let probes = questions.replace('E', &format!("({expression})"));
        cases.push(Case { probes, line, opentofu: answer, isopod: answer });
    }
    cases
}

/// Puts what `console` prints on one line.
fn compact(text: &str) -> String {
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    text.replace("(known after apply)", "?").replace("[ ", "[").replace(", ]", "]")
}

#[test]
fn as_much_is_known_as_in_opentofu() {
    let mut report = String::new();
    for Case { probes, line, opentofu, isopod } in cases() {
        let expression = parse_expression(&Source::new("<input>", probes)).unwrap();
        let actual = match evaluate(&expression, &Unknowns) {
            Ok(value) => compact(&format_value(&value)),
            Err(error) => error.to_string(),
        };
        if actual != isopod {
            report += &format!("{line} ==> {opentofu}\nisopod ==> {actual}\n");
        }
    }
    assert!(report.is_empty(), "\n{report}");
}

#[test]
fn every_function_with_an_argument_has_a_case() {
    let signatures = Functions::signatures();
    let takes_arguments =
        |name: &&String| !["timestamp", "plantimestamp", "uuid"].contains(&name.as_str());
    let names = signatures.as_object().unwrap().keys().filter(takes_arguments);
    // The peer that records the cases predates these. The command line's tests have theirs.
    let names = names.filter(|name| *name != "convert" && !name.starts_with("assume"));
    let missing = Vec::from_iter(names.filter(|name| !CASES.contains(&format!("{name}("))));
    assert!(missing.is_empty(), "{missing:?}");
}

mod peers {
    use std::io::Write;
    use std::process::{Command, Stdio};

    use isopod_testkit::{peer, skip, temp_dir};

    const LOCALS: &str = r#"
resource "terraform_data" "a" {}
locals {
  d = terraform_data.a.output
  s = tostring(local.d)
  n = tonumber(local.d)
  b = tobool(local.d)
  l = local.b ? tolist([""]) : null
  t = local.b ? toset([""]) : null
  m = local.b ? tomap({ a = "" }) : null
}
"#;

    #[test]
    fn opentofu_knows_what_is_recorded() {
        let Some(tofu) = peer("tofu") else { return skip("unknowns", "needs tofu") };
        let home = temp_dir("infra").unwrap();
        std::fs::write(home.path().join("main.tf"), LOCALS).unwrap();

        for cases in super::cases().chunks(40) {
            let mut command = Command::new(&tofu);
            command.args(["console", "-no-color"]).current_dir(home.path());
            command.env("HOME", home.path()).env_remove("TF_CLI_CONFIG_FILE");
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

            let probes = Vec::from_iter(cases.iter().map(|case| &*case.probes));
            writeln!(child.stdin.take().unwrap(), "[{}]", probes.join(", ")).unwrap();
            let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();

            let recorded = Vec::from_iter(cases.iter().map(|case| case.opentofu));
            assert_eq!(super::compact(&output), format!("[{}]", recorded.join(", ")));
        }
    }
}
