//! Go's `json.Indent`.

/// Lays out valid JSON text with `step` for each level. Keys keep their order, and numbers their digits.
#[must_use]
pub fn indent_json(text: &str, step: &str) -> String {
    let mut out = String::with_capacity(text.len() * 2);
    let mut depth = 0usize;
    let mut in_string = false;
    let mut escaped = false;
    let mut opened = false;
    let newline = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n(step, depth));
    };
    for c in text.chars() {
        if in_string {
            (in_string, escaped) = (escaped || c != '"', !escaped && c == '\\');
            out.push(c);
            continue;
        }
        if c.is_ascii_whitespace() {
            continue;
        }
        let closes = matches!(c, '}' | ']');
        depth = depth.saturating_sub(usize::from(closes));
        if opened != closes {
            newline(&mut out, depth);
        }
        out.push(c);
        opened = matches!(c, '{' | '[');
        depth += usize::from(opened);
        match c {
            ',' => newline(&mut out, depth),
            ':' => out.push(' '),
            '"' => in_string = true,
            _ => {}
        }
    }
    out
}

#[test]
fn documents_are_indented_and_otherwise_untouched() {
    assert_eq!(
        indent_json(r#"[{"a":[],"b":{},"c":[1,"x: {\",}"],"d":1.0}]"#, " "),
        "[\n {\n  \"a\": [],\n  \"b\": {},\n  \"c\": [\n   1,\n   \"x: {\\\",}\"\n  ],\n  \"d\": 1.0\n }\n]"
    );
    assert_eq!(indent_json("[]", " "), "[]");
}
