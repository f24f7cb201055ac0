//! Flags of OpenTofu that the recorded scenarios do not use.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value as Json;

use crate::fixture::Project;

const PAIR: &str = "resource \"terraform_data\" \"a\" {}\nresource \"terraform_data\" \"b\" {}\n";

#[test]
fn targets_can_come_from_files() {
    let project = Project::with(PAIR);
    project.write("list", "# Only this one.\n\n  terraform_data.a\n");
    for (flag, planned, left_out) in [("target", "a", "b"), ("exclude", "b", "a")] {
        let plan = project.ok(&format!("plan -{flag}-file=list"));
        assert!(
            plan.contains(&format!("data.{planned} will"))
                && !plan.contains(&format!("data.{left_out} will"))
        );
    }
    project.fails("plan -target-file=missing", "Cannot read missing");
    project.fails("plan -target-file=list -exclude=terraform_data.b", "cannot be used together");
}

#[test]
fn sensitive_values_are_shown_only_on_request() {
    let project = Project::with(
        "resource \"terraform_data\" \"a\" { triggers_replace = sensitive(\"needle\") }\n",
    );
    let check = |command: &str, operand: &str| {
        assert!(!project.ok(&format!("{command} {operand}")).contains("needle"));
        assert!(project.ok(&format!("{command} -show-sensitive {operand}")).contains("needle"));
    };
    check("plan -out=saved", "");
    check("show", "saved");
    project.ok("apply saved");
    check("show -state", "");
    check("state show", "terraform_data.a");
}

#[test]
fn a_provisioners_output_is_shown_on_request_unless_it_is_ephemeral() {
    for (mark, flag, is_shown) in [
        ("sensitive", "", false),
        ("sensitive", "-show-sensitive", true),
        ("ephemeral", "-show-sensitive", false),
    ] {
        let project = Project::with(&format!(
            "variable \"word\" {{\ndefault = \"needle\"\n{mark} = true\n}}\n\
             resource \"terraform_data\" \"a\" {{\n\
             provisioner \"local-exec\" {{ command = \"echo ${{var.word}}\" }}\n}}\n"
        ));
        let output = project.ok(&format!("apply -auto-approve {flag}"));
        assert_eq!(output.contains("(local-exec): needle"), is_shown, "{mark} {flag}");
    }
}

#[test]
fn show_prints_the_configuration() {
    let project = Project::with(PAIR);
    let config: Json = serde_json::from_str(&project.ok("show -json -config")).unwrap();
    assert_eq!(config["root_module"]["resources"][1]["address"], "terraform_data.b");
    project.fails("show -config", "requires -json");
    project.fails("show -state -plan=saved", "Conflicting object types");
}

#[test]
fn warnings_are_consolidated_and_filtered() {
    let project = Project::with(
        "module \"a\" {\nsource = \"./m\"\nv = 1\n}\nmodule \"b\" {\nsource = \"./m\"\nv = 1\n}\n",
    );
    project.write("m/main.tf", "variable \"v\" { deprecated = \"Gone.\" }\n");
    for (flags, expected) in [
        ("", 1),
        ("-consolidate-warnings=false", 2),
        ("-deprecation=module:local", 1),
        ("-deprecation=module:none", 0),
    ] {
        assert_eq!(
            project.ok(&format!("plan {flags}")).matches("Warning: Variable marked").count(),
            expected,
            "{flags}"
        );
    }
}

#[test]
fn a_new_workspace_can_start_from_a_file() {
    let project = Project::with(PAIR);
    project.ok("apply -auto-approve");
    project.ok("workspace new -state=terraform.tfstate copy");
    project.ok("plan -detailed-exitcode");
}

#[test]
fn tests_report_in_json() {
    let project = Project::with(PAIR);
    project.write("a.tftest.hcl", "run \"first\" {}\n");
    let output = project.ok("test -json");
    let messages: Vec<Json> =
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(messages[0]["test_abstract"]["a.tftest.hcl"][0], "first");
    assert_eq!(messages[2]["test_run"]["status"], "pass");
    assert_eq!(messages[3]["test_summary"]["passed"], 1);
}

#[test]
fn configuration_is_generated_for_imports() {
    let project = Project::with("import {\nto = terraform_data.a\nid = \"first\"\n}\n");
    assert!(project.ok("plan -generate-config-out=new.tf").contains("1 to import, 0 to add"));
    let block = "resource \"terraform_data\" \"a\" {\n  input            = null\n  triggers_replace = null\n}\n";
    assert!(project.read("new.tf").ends_with(block), "{}", project.read("new.tf"));
    project.fails("plan -generate-config-out=new.tf", "already exists");
    assert!(project.ok("apply -auto-approve").contains("1 imported"));
}

#[test]
fn the_log_of_a_provider_is_passed_on_by_level() {
    let project = Project::with("resource \"demo_thing\" \"a\" {}\n");
    project.write(
        "cli.tfrc",
        "provider_installation {\ndev_overrides { \"hashicorp/demo\" = \"bin\" }\n}\n",
    );
    // The script answers only once its last line is in the log.
    project.write(
        "bin/terraform-provider-demo",
        "#!/bin/sh\necho '2026 [DEBUG] quiet' >&2\necho '{\"@level\":\"warn\"}' >&2\nuntil grep -q warn log; do sleep 0.1; done\n",
    );
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(project.path("bin/terraform-provider-demo"), executable).unwrap();

    let mut command = project.command("plan");
    command.envs([("TF_LOG", "INFO"), ("TF_LOG_PATH", "log")]);
    assert_eq!(Project::output(command).code, 1);
    assert_eq!(project.read("log"), "{\"@level\":\"warn\"}\n");
}

#[test]
fn a_reattached_provider_is_not_installed() {
    let project = Project::with("resource \"demo_thing\" \"a\" {}\n");
    let run = |arguments| {
        let mut command = project.command(arguments);
        let entry = r#"{"Protocol": "grpc", "ProtocolVersion": 6, "Addr": {"Network": "unix", "String": "none"}}"#;
        command.env("TF_REATTACH_PROVIDERS", format!("{{\"hashicorp/demo\": {entry}}}"));
        Project::output(command)
    };
    assert_eq!(run("init").code, 0);
    assert!(run("plan").stderr.contains("1|6|unix|none|grpc"));
}

#[test]
fn one_module_is_shown_without_init() {
    let project = Project::with("");
    project.write(
        "m/main.tf",
        "module \"c\" { source = \"a/b/c\" }\noutput \"o\" { value = 1 }\nresource \"demo_x\" \"y\" { count = 2 }\n",
    );
    let shown: serde_json::Value =
        serde_json::from_str(&project.ok("show -json -module=m")).unwrap();
    let resource = serde_json::json!({
        "address": "demo_x.y", "mode": "managed", "type": "demo_x", "name": "y", "provider_config_key": "demo",
    });
    let expected = serde_json::json!({
        "outputs": {"o": {}}, "resources": [resource], "module_calls": {"c": {"source": "a/b/c"}},
    });
    assert_eq!(shown["root_module"], expected);
}

#[test]
fn validate_reads_test_files_unless_it_is_told_not_to() {
    let project = Project::with("");
    project.write("tests/a.tftest.hcl", "run \"a\" {\n");
    project.fails("validate", "a.tftest.hcl");
    project.ok("validate -no-tests");
}

#[test]
fn a_plan_that_overwrites_a_file_is_private() {
    let project = Project::with(PAIR);
    let path = project.path("saved");
    project.write("saved", "");
    std::fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();

    project.ok("plan -out=saved");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn an_empty_target_file_selects_everything_with_a_warning() {
    let project = Project::with(PAIR);
    project.write("list", "# Nothing.\n");

    let output = project.run("plan -target-file=list");
    let text = format!("{}{}", output.stdout, output.stderr);
    assert!(text.contains("Target file is empty") && text.contains("2 to add"), "{text}");
}
