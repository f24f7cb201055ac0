//! The additions of OpenTofu 1.12 and 1.13, as their changelogs and sources describe them.
//!
//! They are not among the recorded scenarios, because the peer that records those is 1.11.

use serde_json::Value as Json;

use crate::fixture::Project;

const APPLY: &str = "apply -auto-approve";

#[test]
fn a_module_states_the_language_that_it_needs() {
    let language = |text: &str| format!("language {{\n{text}\n}}\n");
    let needs = |text: &str| language(&format!("compatible_with {{\n{text}\n}}"));
    let old = "terraform { required_version = \"< 1.0\" }\n".to_owned();
    for (file, text, error) in [
        ("a.tf", needs("opentofu = \">= 1.12\"\nother = [1]"), ""),
        ("a.tf", language("edition = tofu2024\nexperiments = []"), ""),
        (
            "a.tf.json",
            r#"{"language": {"compatible_with": {"opentofu": ">= 9"}}}"#.into(),
            "Incompatible module",
        ),
        ("a.tf", "future {}\n".to_owned() + &needs("opentofu = \">= 9\""), "Incompatible module"),
        ("a.tf", language("edition = tofu2099"), "Unsupported language edition"),
        ("a.tf", language("edition = \"tofu2024\""), "Invalid language edition"),
        ("a.tf", language("experiments = [x]"), "Unknown experiment keyword"),
        ("a.tf", language("colour = 1"), "Unsupported argument"),
        ("override.tf", language(""), "Language selections in override file"),
        ("a.tf", old.clone(), ""),
        ("a.tofu", old, "Incompatible module"),
    ] {
        let project = Project::with("");
        project.write(file, &text);
        let stderr = project.run("validate").stderr;
        let errors = Vec::from_iter(stderr.lines().filter_map(|line| line.strip_prefix("Error: ")));
        assert_eq!(errors.concat(), error, "{text}");
    }
}

#[test]
fn a_const_variable_needs_a_value_before_the_plan() {
    let call = |value: &str| {
        format!(
            "resource \"terraform_data\" \"a\" {{}}\nmodule \"m\" {{\nsource = \"./m\"\nv = {value}\n}}\n"
        )
    };
    let project = Project::with(&call("upper(\"a\")"));
    project.write("m/main.tf", "variable \"v\" { const = true }\n");
    project.ok("init");
    project.write("main.tf", call("terraform_data.a.id"));
    project.fails("validate", "Dynamic value in static context");

    let project = Project::with(
        "variable \"v\" {\nconst = false\ndefault = \"./m\"\n}\nmodule \"m\" { source = var.v }\n",
    );
    project.fails("init", "Unable to use variable in static context");
}

#[test]
fn a_downloaded_module_reads_only_its_own_files_during_init() {
    const OUTSIDE: &str = "may read only its own files";
    for (source, error) in [
        (r#"file("${path.module}/../address")"#, ""),
        (r#"fileexists("${path.module}/none") ? "" : "../leaf""#, ""),
        (
            r#"join("", [for _ in fileset(path.module, "../../../../secret") : "x"], ["../leaf"])"#,
            "",
        ),
        (r#"file("secret")"#, OUTSIDE),
        (r#"file("${path.module}/../../../../secret")"#, OUTSIDE),
        (r#"file("${path.module}/../link")"#, OUTSIDE),
        (r#"fileexists("none") ? "" : "../leaf""#, OUTSIDE),
        (r#"one(fileset(".", "*"))"#, OUTSIDE),
        (r#"templatestring("$${file(name)}", { name = "secret" })"#, OUTSIDE),
    ] {
        let project = Project::with("");
        let package = project.path("package");
        project.write("main.tf", format!("module \"m\" {{ source = {package:?} }}\n"));
        project.write("secret", "../leaf");
        project.write("package/address", "../leaf");
        project.write("package/main.tf", "module \"inner\" { source = \"./inner\" }\n");
        project
            .write("package/inner/main.tf", format!("module \"leaf\" {{ source = {source} }}\n"));
        project.write("package/leaf/main.tf", "");
        std::os::unix::fs::symlink(project.path("secret"), package.join("link")).unwrap();

        let stderr = project.run("init").stderr;
        let stderr = Vec::from_iter(stderr.split_whitespace()).join(" ");
        assert!(
            stderr.contains(error) && stderr.is_empty() == error.is_empty(),
            "{source}: {stderr}"
        );
    }
}

#[test]
fn a_test_overrides_single_instances() {
    let project = Project::with("module \"m\" {\nsource = \"./m\"\ncount = 2\n}\n");
    project.write(
        "m/main.tf",
        r#"resource "terraform_data" "a" { for_each = toset(["x", "y"]) }
        output "ids" { value = "${terraform_data.a["x"].id} ${terraform_data.a["y"].id}" }"#,
    );
    project.ok("init");

    // An instance that no target names has a made-up ID, which is shown as `?`. A real one is a UUID.
    for (targets, expected) in [
        (&["[0].terraform_data.a[\"y\"]"][..], "? 0 ? ?"),
        (&["[*].terraform_data.a[\"x\"]", "[*].terraform_data.a[*]"], "0 1 0 1"),
        (&["[1].terraform_data.a[*]", "[*].terraform_data.a[\"x\"]"], "1 ? 0 0"),
        (&[".terraform_data.a[\"mistyped\"]"], "? ? ? ?"),
    ] {
        let block = |(id, target)| {
            format!(
                "override_resource {{\ntarget = module.m{target}\nvalues = {{ id = \"{id}\" }}\n}}\n"
            )
        };
        let blocks = String::from_iter(targets.iter().enumerate().map(block));
        let ids = r#"replace(join(" ", module.m[*].ids), "/\\w{8}/", "?")"#;
        let assertion = format!("condition = {ids} == \"{expected}\"\nerror_message = {ids}");
        project.write(
            "a.tftest.hcl",
            format!("{blocks}run \"a\" {{\nassert {{\n{assertion}\n}}\n}}\n"),
        );
        project.ok("test");
    }

    project.write("a.tftest.hcl", "override_module { target = module.m[0] }\nrun \"a\" {}\n");
    project.fails("test", "Module instance address with keys is not allowed");
}

/// `later` is a string that is unknown in the plan, and "a-b" after the apply.
#[test]
fn expressions_are_known_as_early_as_in_opentofu() {
    let cases = [
        ("{ a = sensitive(1) } != null", "true", true),
        ("issensitive(sensitive({ a = 1 }) == null)", "true", true),
        ("issensitive({ a = sensitive(1) } == { a = 2 })", "true", true),
        ("contains([\"a\", null], null)", "true", true),
        ("merge(convert(null, object({ a = string })))", "{}", true),
        (
            "yamldecode(\"a: &a {x: 1}\\nb: &b {x: 2, z: 3}\\nc: {<<: [*a, *b]}\").c",
            r#"{"x":1,"z":3}"#,
            true,
        ),
        ("cidrsubnets(\"fd00::/16\", 48)", r#"["fd00::/64"]"#, true),
        ("convert([1, \"1\"], set(string))", r#"["1"]"#, true),
        ("convert({}, object({ port = optional(number, 80) }))", r#"{"port":80}"#, true),
        ("can(convert(\"a\", number))", "false", true),
        ("local.later != null", "true", false),
        ("assumenotnull(local.later) != null", "true", true),
        ("assumeequal(local.later, \"a-b\")", "\"a-b\"", true),
        ("assumestringprefix(assumenotnull(local.later), \"a-\") == \"\"", "false", true),
        ("assumestringprefix(\"a-b-c\", local.later)", "\"a-b-c\"", false),
        ("assumestringprefix(null, \"a\")", "null", true),
        ("length(assumelistlengthmin(split(\"-\", local.later), 1)) > 0", "true", true),
        ("length(assumelistlength(split(\"-\", local.later), 2, 2))", "2", true),
        ("assumesetlengthmax(split(\"-\", local.later), 2)", r#"["a","b"]"#, false),
        ("can(assumemaplengthmin({ a = 1 }, 2))", "false", true),
        ("can(assumenotnull(tostring(null)))", "false", true),
    ];
    let source = "resource \"terraform_data\" \"a\" { input = \"a-b\" }\n\
                  locals { later = tostring(terraform_data.a.output) }\n";
    let output = |name: usize, value: &str| {
        format!("output \"o{name}\" {{ value = jsonencode({value}) }}\n")
    };
    let outputs = cases.iter().enumerate().map(|(index, case)| output(index, case.0));
    let project = Project::with(&(source.to_owned() + &outputs.collect::<String>()));

    project.ok("plan -out=plan");
    let plan: Json = serde_json::from_str(&project.ok("show -json plan")).unwrap();
    project.ok("apply plan");
    let values: Json = serde_json::from_str(&project.ok("output -json")).unwrap();
    for (index, (expression, expected, is_known)) in cases.into_iter().enumerate() {
        let name = format!("o{index}");
        assert_eq!(values[&name]["value"], expected, "{expression}");
        assert_eq!(plan["output_changes"][&name]["after"].is_string(), is_known, "{expression}");
    }

    for wrong in ["assumeequal(local.later, \"c\")", "assumestringprefix(local.later, \"c\")"] {
        let project = Project::with(&(source.to_owned() + &output(0, wrong)));
        project.ok("plan -out=plan");
        project.fails("apply plan", "Invalid function argument");
    }
}

#[test]
fn a_diagnostic_holds_no_control_characters() {
    let project = Project::with(
        "variable \"a\" {\ndefault = 1\nvalidation {\ncondition = var.a == 2\n\
         error_message = \"one\\u001b[2Jtwo\\r\\nthree\"\n}\n}\n",
    );
    project.fails("plan", "one?[2Jtwo");
}

#[test]
fn a_trigger_that_is_created_again_replaces_its_dependents() {
    let pair = |arguments: &str, trigger: &str| {
        format!(
            "resource \"terraform_data\" \"server\" {{}}\nresource \"terraform_data\" \"set_up\" {{\n\
             {arguments}\nlifecycle {{ replace_triggered_by = [terraform_data.server{trigger}] }}\n}}\n"
        )
    };
    for trigger in ["", ".id", ".input"] {
        let project = Project::with(&pair("", trigger));
        project.ok(APPLY);
        project.ok("state rm terraform_data.server");
        assert!(project.ok(APPLY).contains("2 added, 0 changed, 1 destroyed"), "{trigger}");
    }
    Project::with(&pair("", ".idd")).fails("plan", "Unsupported attribute");

    // A later round would no longer see the creation.
    let project = Project::with(&pair("count = terraform_data.server.id == \"\" ? 0 : 1", ""));
    project.ok(APPLY);
    project.ok("state rm terraform_data.server");
    project.fails(APPLY, "has objects that this would replace");
}

#[test]
fn an_import_names_its_object_in_one_way() {
    for (arguments, error) in [
        ("", "Missing required argument"),
        ("id = \"a\"\nidentity = {}", "Conflicting import arguments"),
        ("identity = { name = sensitive(\"a\") }", "Invalid import identity argument"),
        ("identity = { name = \"a\" }", "Importing terraform_data by its identity"),
    ] {
        let text = format!(
            "resource \"terraform_data\" \"a\" {{}}\nimport {{\nto = terraform_data.a\n{arguments}\n}}\n"
        );
        Project::with(&text).fails("plan", error);
    }
}

#[test]
fn json_into_writes_the_messages_of_json_beside_the_text() {
    let main = "resource \"terraform_data\" \"a\" {}\noutput \"o\" { value = 1 }\n\
                check \"c\" {\nassert {\ncondition = path.root == \"\"\nerror_message = \"No.\"\n}\n}\n";
    let types = |messages: &str| {
        let parse = |line| serde_json::from_str::<Json>(line).unwrap()["type"].clone();
        Vec::from_iter(messages.lines().map(parse))
    };
    let without_ids = |text: &str| {
        Vec::from_iter(text.lines().map(|line| line.split(" after ").next().unwrap().to_owned()))
    };

    let project = Project::with(main);
    let text = project.ok(&format!("{APPLY} -json-into=log"));
    assert_eq!(without_ids(&text), without_ids(&Project::with(main).ok(APPLY)));
    assert_eq!(
        types(&project.read("log")),
        types(&Project::with(main).ok(&format!("{APPLY} -json")))
    );

    project.fails("plan -json-into=log -target=!", "Error");
    assert_eq!(types(&project.read("log")).last().unwrap(), "diagnostic");
    assert_eq!(project.run("plan -json -json-into=log").code, 1);
}
