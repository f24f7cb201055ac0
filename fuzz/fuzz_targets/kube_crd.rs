//! CRDs: any text as a schema's pattern and format value, and as a column's JSONPath.
#![no_main]

use isopod_kube_crd::Version;
use serde_json::json;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let formats = ["cidr", "date", "duration", "hostname", "mac", "uri", "uuid4"];
    let field = json!({"pattern": text, "allOf": formats.map(|format| json!({"format": format}))});
    let definition = json!({"spec": {"versions": [{
        "schema": {"openAPIV3Schema": {"properties": {"a": field}}},
        "additionalPrinterColumns": [{"type": "string", "jsonPath": text}]}]}});
    let object = json!({"a": text, "b": [{"c": 1}, {"c": "d"}]});
    for version in Version::all(&definition) {
        version.validate(&object, None);
        assert_eq!(version.cells(&object, 0).len(), 2);
    }
});
