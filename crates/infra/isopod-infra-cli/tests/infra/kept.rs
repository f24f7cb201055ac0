//! `lifecycle { destroy = false }`, and the fields of a state that newer releases may add.
//!
//! The expectations are those of OpenTofu 1.12's `skip_destroy_test.go`.

use serde_json::{Value as Json, json};

use crate::fixture::Project;

const APPLY: &str = "apply -auto-approve";

fn bucket(arguments: &str, lifecycle: &str) -> String {
    format!(
        "resource \"terraform_data\" \"bucket\" {{\n{arguments}\nlifecycle {{\n{lifecycle}\n}}\n}}\n"
    )
}

fn removed(destroy: bool) -> String {
    format!("removed {{\nfrom = terraform_data.bucket\nlifecycle {{ destroy = {destroy} }}\n}}\n")
}

fn state(project: &Project) -> Json {
    serde_json::from_str(&project.read("terraform.tfstate")).unwrap()
}

fn applied(configuration: &str) -> Project {
    let project = Project::with(configuration);
    project.ok(APPLY);
    project
}

#[test]
fn a_kept_object_is_forgotten_wherever_another_is_destroyed() {
    let kept = |arguments| bucket(arguments, "destroy = false");
    let replaced = "triggers_replace = 2";
    let guarded = "destroy = false\nprevent_destroy = true\ncreate_before_destroy = true";
    let moved = "moved {\nfrom = terraform_data.bucket\nto = terraform_data.gone\n}\n";
    let forgets = "0 added, 0 changed, 0 destroyed, 1 forgotten.";
    let renews = "1 added, 0 changed, 0 destroyed, 1 forgotten.";

    for (next, flags, totals, left) in [
        (String::new(), "", forgets, 0),
        (String::new(), "-refresh=false", forgets, 0),
        (moved.into(), "", forgets, 0),
        (removed(false), "", forgets, 0),
        (kept("count = 0"), "", forgets, 0),
        (bucket("count = 0", ""), "", forgets, 0),
        (bucket("", "enabled = false\nprevent_destroy = true"), "", forgets, 0),
        (kept(replaced), "", renews, 1),
        (kept(replaced), "-target=terraform_data.bucket", renews, 1),
        (bucket(replaced, guarded), "", renews, 1),
        (kept(""), "-replace=terraform_data.bucket", renews, 1),
        // These two withdraw the protection.
        (removed(true), "", "0 added, 0 changed, 1 destroyed.", 0),
        (bucket(replaced, ""), "", "1 added, 0 changed, 1 destroyed.", 1),
    ] {
        let project = applied(&kept(""));
        project.write("main.tf", &next);
        project.ok(&format!("plan -out=plan {flags}"));
        let output = project.ok("apply plan");

        assert!(output.contains(totals), "{next} {flags}\n{output}");
        assert_eq!(project.ok("state list").lines().count(), left, "{next} {flags}");
        assert!(!project.read("terraform.tfstate").contains("deposed"), "{next} {flags}");
    }
}

#[test]
fn the_state_follows_the_argument_without_a_change_to_the_object() {
    let project = applied(&bucket("", ""));
    for (lifecycle, mark) in [("destroy = false", json!(true)), ("destroy = true", Json::Null)] {
        project.write("main.tf", bucket("", lifecycle));
        assert!(project.ok(APPLY).contains("No changes."));
        assert_eq!(state(&project)["resources"][0]["instances"][0]["skip_destroy"], mark);
    }

    project.write("main.tf", bucket("", "destroy = null"));
    project.fails("plan", "Invalid lifecycle destroy expression");
}

#[test]
fn a_deposed_object_is_kept_by_its_own_mark() {
    let project = applied(&bucket("", "destroy = false"));
    let mut stored = state(&project);
    stored["resources"][0]["instances"][0]["deposed"] = "00000001".into();
    project.write("terraform.tfstate", stored.to_string());

    project.write("main.tf", bucket("", ""));
    assert!(project.ok(APPLY).contains("1 added, 0 changed, 0 destroyed, 1 forgotten."));
}

#[test]
fn a_destroy_that_leaves_an_object_says_so_in_its_status() {
    for next in [bucket("", "destroy = false"), String::new(), removed(true)] {
        let project = applied(&bucket("", "destroy = false"));
        project.write("main.tf", &next);
        project.fails("destroy -auto-approve", "left behind forgotten instances");
        assert_eq!(project.ok("state list"), "");
    }

    let project = applied(&bucket("", "destroy = false"));
    let output = project.ok("destroy -auto-approve -suppress-forget-errors");
    assert!(output.contains("Resources: 0 destroyed."), "{output}");
}

#[test]
fn an_unknown_field_is_refused_at_every_level_except_by_readers_of_outputs() {
    let condition = "precondition {\ncondition = path.root != \"\"\nerror_message = \"No.\"\n}";
    let output = "output \"name\" { value = \"invoices\" }\n";
    let project = applied(&(bucket("input = [sensitive(1)]", condition) + output));
    let known = state(&project);
    project.write(
        "reader/main.tf",
        "data \"terraform_remote_state\" \"other\" {\nbackend = \"local\"\n\
         config = { path = \"../terraform.tfstate\" }\n}\n\
         output \"read\" { value = data.terraform_remote_state.other.outputs.name }\n",
    );

    let instance = "/resources/0/instances/0";
    let step = format!("{instance}/sensitive_attributes/0/0");
    let checks = ["/check_results/0", "/check_results/0/objects/0"];
    for place in ["", "/outputs/name", "/resources/0", instance, &step].into_iter().chain(checks) {
        let mut newer = known.clone();
        newer.pointer_mut(place).unwrap()["legal_hold"] = true.into();
        project.write("terraform.tfstate", newer.to_string());

        project.fails("destroy -auto-approve", "legal_hold");
        assert_eq!(state(&project), newer, "{place}");
        assert!(project.ok("-chdir=reader plan").contains("\"invoices\""), "{place}");
    }

    let mut newer = known;
    newer.pointer_mut(instance).unwrap()["status"] = "frozen".into();
    project.write("terraform.tfstate", newer.to_string());
    project.fails("plan", "frozen");
}

#[test]
fn known_fields_that_isopod_does_not_use_stay_in_the_state() {
    let output = "output \"name\" {\nvalue = 1\ndeprecated = \"Use id.\"\n}\n";
    let project = applied(&(bucket("input = 1", "") + output));
    let mut stored = state(&project);
    stored["resources"][0]["each"] = "list".into();
    stored["resources"][0]["instances"][0]["depends_on"] = json!(["terraform_data.other"]);
    project.write("terraform.tfstate", stored.to_string());

    project.write("main.tf", bucket("input = 2", "") + output);
    project.ok(APPLY);
    let stored = state(&project);
    assert_eq!(stored["outputs"]["name"]["deprecated"], "Use id.");
    assert_eq!(stored["resources"][0]["instances"][0]["depends_on"][0], "terraform_data.other");
}
