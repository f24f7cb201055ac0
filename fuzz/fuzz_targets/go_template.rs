//! Go templates, as in `--format`: any text is parsed or rejected, and renders or fails.
#![no_main]

use isopod_template::{Mode, Template, Value};

const DATA: &str =
    r#"{"L": ["a", "ü", 3], "M": {"a": {"b": 1.5}}, "N": -5, "S": "Grüße", "Z": null}"#;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let Ok(template) = Template::parse(text) else { return };
    let data: Value = serde_json::from_str(DATA).expect("the data is JSON");
    for mode in [Mode::Data, Mode::Titles] {
        drop(template.render(&data, "Container", mode));
    }
});
