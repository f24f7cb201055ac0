//! Ruby: any text is parsed or rejected, and the library's readers of text take any.
//!
//! The evaluator is no sandbox, so the input never runs as code. It is parsed behind a statement
//! that ends the program, and otherwise only fills two string literals.
#![no_main]

use isopod_ruby::{Error, Ruby};

/// What is done with the strings `a` and `b`. None of it touches a file or starts a process.
/// Sizes are small, because an instrumented evaluator reaches its limit of steps only in minutes.
const EXPRESSIONS: [&str; 20] = [
    "a.match(Regexp.new(b)).to_a",
    "a.gsub(Regexp.new(b), a)",
    "a.split(Regexp.new(b))",
    "a.split(b).map(&:strip).sort",
    "a.tr(b, a)",
    "a.succ",
    "a.inspect",
    "a[b.to_i, a.to_i]",
    "a.center(b.to_i % 1000)",
    "format(a, b, b.to_i, b.to_f)",
    "[Integer(a) / Integer(b), Integer(a) % Integer(b), Integer(a)**Integer(b)]",
    "[Float(a).round(b.to_i), a.to_f.to_i]",
    "a.chars.insert(b.to_i % 1000, a).rotate(a.to_i)",
    "JSON.pretty_generate(JSON.parse(a))",
    "YAML.load(a).inspect",
    "IPAddr.new(a).include?(IPAddr.new(b))",
    "Gem::Requirement.new(a).satisfied_by?(Gem::Version.new(b))",
    "URI.parse(a).to_s",
    "Base64.decode64(a)",
    "Shellwords.split(a)",
];

thread_local! {
    static RUBY: Ruby = Ruby::start().expect("the interpreter starts");
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}

fn evaluate(code: &str) {
    assert_ne!(RUBY.with(|ruby| ruby.evaluate("Vagrantfile", code)), Err(Error::Stopped));
}

// The input is three parts: a line with the number of an expression, a line with `b`, and `a`.
libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut parts = text.splitn(3, '\n');
    let [choice, b, a] = [(); 3].map(|()| parts.next().unwrap_or_default());
    match choice.parse().ok().and_then(|index: usize| EXPRESSIONS.get(index)) {
        Some(expression) => {
            evaluate(&format!("a = {}\nb = {}\n{expression}", literal(a), literal(b)));
        }
        // Ruby runs a BEGIN block before the first statement.
        None if a.contains("BEGIN") => {}
        None => evaluate(&format!("raise 'parsed';\n{a}")),
    }
});
