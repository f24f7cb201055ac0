//! Blocks whose `count` or `for_each` is unknown, through the command line.

use crate::fixture::Project;

/// `-var v=2` replaces the server, and so makes its output unknown.
const SERVER: &str = r#"
variable "v" { default = 1 }
resource "terraform_data" "server" {
  input            = tolist(["a"])
  triggers_replace = var.v
}
"#;
const COUNTED: &str = r#"
resource "terraform_data" "a" { input = 2 }
resource "terraform_data" "b" { count = terraform_data.a.output }
"#;

/// Applies `before`, and checks that `after` with `-var v=2` is refused and changes nothing.
#[track_caller]
fn check_refused(before: &str, after: &str, expected: &str) {
    let project = Project::with(before);
    project.write("m/main.tf", "resource \"terraform_data\" \"c\" {}\n");
    project.ok("apply -auto-approve");
    let state = project.read("terraform.tfstate");

    project.write("main.tf", after);
    project.fails("apply -auto-approve -var v=2", expected);
    assert_eq!(project.read("terraform.tfstate"), state);
}

#[test]
fn a_round_leaves_alone_what_deferred_objects_depend_on() {
    let length = "length(terraform_data.server.output)";
    for (block, argument) in [
        (format!("resource \"terraform_data\" \"db\" {{ count = {length} }}"), "count"),
        (format!("module \"m\" {{\nsource = \"./m\"\ncount = {length}\n}}"), "count"),
        (
            "resource \"terraform_data\" \"db\" { for_each = toset(terraform_data.server.output) }"
                .into(),
            "for_each",
        ),
        (
            format!(
                "resource \"terraform_data\" \"db\" {{\nlifecycle {{ enabled = {length} > 0 }}\n}}"
            ),
            "enabled",
        ),
    ] {
        let text = format!("{SERVER}{block}\n");
        check_refused(&text, &text, &format!("Invalid {argument} argument"));
    }
}

#[test]
fn dependencies_count_whether_configured_or_only_recorded() {
    let user = |body: &str| format!("resource \"terraform_data\" \"user\" {{\n{body}\n}}\n");
    let waiting = "depends_on = [terraform_data.b]";
    let recorded = format!("{SERVER}{}", user("depends_on = [terraform_data.server]"));

    // The server would be replaced, removed, or renamed and replaced.
    check_refused(
        &recorded,
        &format!("{SERVER}{COUNTED}{}", user(waiting)),
        "replace terraform_data.server",
    );
    let removed = format!("variable \"v\" {{}}{COUNTED}{}", user(waiting));
    check_refused(&recorded, &removed, "destroy terraform_data.server");
    let moved = "moved {\nfrom = terraform_data.server\nto = terraform_data.host\n}\n";
    let renamed = format!("{}{moved}{COUNTED}{}", SERVER.replace("server", "host"), user(waiting));
    check_refused(&recorded, &renamed, "replace terraform_data.host");

    // A trigger that is new in the configuration would be lost for good.
    let trigger =
        format!("{waiting}\nlifecycle {{ replace_triggered_by = [terraform_data.server] }}");
    let triggered = format!("{SERVER}{COUNTED}{}", user(&trigger));
    check_refused(&format!("{SERVER}{}", user("")), &triggered, "replace terraform_data.server");
}

#[test]
fn conditions_of_deferred_blocks_guard_the_whole_round() {
    let guarded = |condition: &str| {
        format!(
            "{SERVER}{COUNTED}resource \"terraform_data\" \"guarded\" {{\n\
             depends_on = [terraform_data.b]\nlifecycle {{\nprecondition {{\n\
             condition = {condition}\nerror_message = \"Not now.\"\n}}\n}}\n}}\n"
        )
    };
    check_refused(SERVER, &guarded("var.v == 1"), "Not now.");
    check_refused(SERVER, &guarded("terraform_data.a.output == 2"), "has a condition");

    // A condition that holds, and a change that nothing deferred depends on, do not stop a round.
    let project = Project::with(SERVER);
    project.ok("apply -auto-approve");
    project.write("main.tf", guarded("var.v != 1"));
    assert!(project.ok("apply -auto-approve -var v=2").contains("5 added, 0 changed, 1 destroyed"));
}

#[test]
fn prevent_destroy_of_deferred_objects_guards_the_whole_round() {
    let database = |count: &str, guard: &str| {
        format!(
            "{SERVER}resource \"terraform_data\" \"db\" {{\ncount = {count}\n\
             lifecycle {{ prevent_destroy = {guard} }}\n}}\n"
        )
    };
    let deferred = |guard| database("terraform_data.a.output", guard) + COUNTED;
    for guard in ["true", "var.v != 1"] {
        check_refused(&database("1", guard), &deferred(guard), "prevent_destroy may forbid");
    }

    // A guard that is off, or that has no object yet, does not stop a round.
    for (count, guard) in [("1", "false"), ("1", "var.v == 1"), ("0", "true")] {
        let project = Project::with(&database(count, guard));
        project.ok("apply -auto-approve");
        project.write("main.tf", deferred(guard));
        assert!(project.ok("apply -auto-approve -var v=2").contains("1 destroyed"), "{guard}");
    }
}

#[test]
fn an_incomplete_plan_needs_a_flag_and_never_applies_with_status_0() {
    let project = Project::with(COUNTED);
    project.fails("plan -out=plan", "-allow-deferral");
    assert!(!project.path("plan").exists());

    project.ok("plan -out=plan -allow-deferral");
    let saved = std::fs::read(project.path("plan")).unwrap();
    let body = saved.strip_prefix(b"isopod infra plan 3\n").unwrap();

    // An earlier release saved such a plan without the checks.
    project.write("old", [b"isopod infra plan 1\n", body].concat());
    project.fails("apply old", "Plan again");

    let output = project.run("apply plan");
    assert_eq!(output.code, 2);
    assert!(output.stdout.contains("Apply incomplete. Resources: 1 added"), "{}", output.stdout);

    project.ok("plan -out=plan");
    assert!(project.ok("apply plan").contains("2 added"));
}

#[test]
fn a_test_applies_all_rounds() {
    let project = Project::with(COUNTED);
    project.write(
        "a.tftest.hcl",
        "run \"a\" {\nassert {\ncondition = length(terraform_data.b) == 2\nerror_message = \"No.\"\n}\n}\n",
    );
    assert!(project.ok("test").contains("1 passed"));
}
