//! HCL: any text is parsed or rejected, evaluation does not panic, and formatted text parses.
#![no_main]

use isopod_infra_language::{Constants, Source, evaluate, format, parse_file, parse_template};

libfuzzer_sys::fuzz_target!(|text: &str| {
    for name in ["main.tf", "main.tf.json"] {
        match parse_file(&Source::new(name, text)) {
            Ok(body) => body.attributes.iter().for_each(|a| drop(evaluate(&a.expr, &Constants))),
            Err(error) => drop((error.body(78), error.to_json())),
        }
    }
    drop(parse_template(&Source::new("template", text)));
    if let Ok(formatted) = format(&Source::new("main.tf", text)) {
        assert!(parse_file(&Source::new("main.tf", &formatted)).is_ok(), "{formatted}");
    }
});
