//! kubectl's JSONPath takes any text.

#![no_main]

libfuzzer_sys::fuzz_target!(|template: &str| {
    let object = serde_json::json!({"a": [1, {"b": "c"}]});
    let _ = isopod_kubectl::render_json_path(template, &object);
});
