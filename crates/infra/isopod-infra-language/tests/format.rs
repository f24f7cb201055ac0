//! `data/unformatted.hcl`, and what OpenTofu's `fmt` makes of it.
//!
//! `peers` checks the result with `tofu`, and records it again with `UPDATE_EXPECT=1`.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use isopod_infra_language::{Source, format};

const UNFORMATTED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/unformatted.hcl");
const FORMATTED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/formatted.hcl");

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap()
}

fn formatted(text: &str) -> String {
    format(&Source::new("main.tf", text)).unwrap()
}

#[track_caller]
fn assert_is_recorded(actual: &str) {
    let expected = read(FORMATTED);
    for (actual, expected) in actual.lines().zip(expected.lines()) {
        assert_eq!(actual, expected);
    }
    assert_eq!(actual, expected);
}

#[test]
fn the_layout_is_that_of_opentofu() {
    assert_is_recorded(&formatted(&read(UNFORMATTED)));
}

#[test]
fn formatted_text_stays_as_it_is() {
    assert_is_recorded(&formatted(&read(FORMATTED)));
}

#[test]
fn windows_line_breaks_are_kept() {
    let windows = |path| read(path).replace('\n', "\r\n");
    assert_eq!(formatted(&windows(UNFORMATTED)), windows(FORMATTED));
}

#[test]
fn a_no_break_space_is_named() {
    for text in ["a =\u{a0}1\n", "a\u{a0}= 1\n", "b {\n\u{a0}a = 1\n}\n"] {
        let error = format(&Source::new("main.tf", text)).unwrap_err();
        assert!(error.detail.contains("no-break space"), "{text:?}: {}", error.detail);
    }
}

#[test]
fn a_syntax_error_is_refused() {
    assert!(format(&Source::new("main.tf", "a = \"${b\"\n")).is_err());
}

mod peers {
    use std::fs::File;
    use std::process::Command;

    use isopod_testkit::{peer, skip};

    #[test]
    fn opentofu_gives_the_recorded_layout() {
        let Some(tofu) = peer("tofu") else { return skip("fmt", "needs tofu") };
        let mut command = Command::new(tofu);
        command.args(["fmt", "-"]).env_remove("TF_CLI_CONFIG_FILE");
        let output = command.stdin(File::open(super::UNFORMATTED).unwrap()).output().unwrap();
        assert!(output.status.success(), "{output:?}");

        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(super::FORMATTED, &output.stdout).unwrap();
        }
        super::assert_is_recorded(&String::from_utf8(output.stdout).unwrap());
    }
}

#[test]
fn final_blanks_stay_and_comments_between_labels_go() {
    for (text, expected) in [
        ("a {\n}\t ", "a {\n}  "),
        ("a = 1 # b ", "a = 1 # b "),
        ("a /* b */ c /* d */ \"e/f\" {}\n", "a \"c\" \"e/f\" {}\n"),
        ("a b /* c */ {}\n", "a \"b\" /* c */ {}\n"),
    ] {
        assert_eq!(formatted(text), expected);
    }
}
