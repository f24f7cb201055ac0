//! Files as Windows' editors and PowerShell's `>` save them.

use crate::fixture::Project;

const MAIN: &str = "variable \"a\" {}\nvariable \"b\" {}\n\
    output \"all\" { value = templatefile(\"all.tftpl\", { parts = [var.a, var.b, local.c] }) }\n";

#[test]
fn a_byte_order_mark_and_utf_16_change_nothing() {
    let encodings: [fn(&str) -> Vec<u8>; 2] =
        [|text| text.into(), |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    for encode in encodings {
        let project = Project::with("");
        let save = |name, text: &str| project.write(name, encode(&format!("\u{feff}{text}")));
        save("main.tf", MAIN);
        save("more.tf.json", r#"{"locals": {"c": "ç"}}"#);
        save("terraform.tfvars", "a = \"ä\"\r\n");
        save("b.auto.tfvars.json", r#"{"b": "ß"}"#);
        save("all.tftpl", r#"${join("-", parts)}"#);
        project.ok("apply -auto-approve");
        assert_eq!(project.ok("output -raw all"), "ä-ß-ç");

        save("terraform.tfstate", &project.ok("state pull"));
        assert!(project.ok("plan").contains("No changes."));
    }
}

#[test]
fn only_a_comment_may_be_in_another_encoding() {
    let project = Project::with("");
    project.write("main.tf", b"# Caf\xe9\nlocals {\na = 1\n}\n");
    project.ok("validate");
    assert!(project.run("fmt").stderr.contains("line 1 is not valid UTF-8"));
    assert!(std::fs::read(project.path("main.tf")).unwrap().starts_with(b"# Caf\xe9"));

    project.write("main.tf", b"locals {\na = <<END\n# Caf\xe9\nEND\n}\n");
    project.fails("validate", "line 3 is not valid UTF-8");
}

#[test]
fn a_comment_ends_with_its_line_in_a_file_without_line_feeds() {
    let project = Project::with("# The shop\rresource \"terraform_data\" \"a\" {}\r");
    assert!(project.ok("plan").contains("1 to add"));
}
