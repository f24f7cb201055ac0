//! Normalization, quantities and the protobuf codec.

use isopod_kube_schema::{Field, Message, Quantity, Shape, Type, normalize, protobuf};
use proptest::prelude::*;
use serde_json::{Value, json};

fn normalized(name: &str, mut object: Value) -> Result<(Value, Vec<String>), String> {
    let message = Message::named(name).expect("a message");
    let unknown = normalize(message, &mut object).map_err(|error| error.to_string())?;
    Ok((object, unknown))
}

#[test]
fn objects_take_the_form_that_go_gives_them() {
    let (pod, unknown) = normalized(
        "core.v1.Pod",
        json!({"kind": "Pod", "metadata": {"labels": {}, "deletionTimestamp": "2024-01-01T01:00:00.5+01:00"},
            "spec": {"hostNetwork": false, "enableServiceLinks": false, "nodename": "x",
                "volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1.5Gi"}}],
                "containers": [{"imgae": "x", "livenessProbe": {"tcpSocket": {}}}]}}),
    )
    .expect("valid");
    assert_eq!(unknown, ["spec.containers[0].imgae", "spec.nodename"]);
    assert_eq!(
        pod,
        json!({"kind": "Pod", "metadata": {"deletionTimestamp": "2024-01-01T00:00:00Z"}, "status": {},
            "spec": {"enableServiceLinks": false,
                "volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1536Mi"}}],
                "containers": [{"name": "", "resources": {}, "livenessProbe": {"tcpSocket": {"port": 0}}}]}})
    );
}

#[test]
fn a_wrong_type_names_the_field() {
    for (spec, found, field, expected) in [
        (json!({"replicas": "3"}), "string", "replicas", "int32"),
        (json!({"replicas": 1.5}), "number 1.5", "replicas", "int32"),
        (json!({"replicas": 3_000_000_000_u64}), "number 3000000000", "replicas", "int32"),
        (json!({"selector": []}), "array", "selector", "v1.LabelSelector"),
    ] {
        assert_eq!(
            normalized("apps.v1.Deployment", json!({"spec": spec})).expect_err("invalid"),
            format!(
                "json: cannot unmarshal {found} into Go struct field DeploymentSpec.spec.{field} \
                 of type {expected}"
            )
        );
    }
    let secret = normalized("core.v1.Secret", json!({"data": {"a": "ab!d"}}));
    assert_eq!(secret.expect_err("invalid"), "illegal base64 data at input byte 2");
}

#[test]
fn quantities_become_canonical() {
    let cases = "0.5=500m 1000m=1 1.5Gi=1536Mi 1024Ki=1Mi 0.5Ki=512 1000Ki=1000Ki 1.1Ki=1126400m \
                 1000=1k 1e3=1e3 1E3=1E3 1e4=10e3 0.0000000001=1n -0.1=-100m 0Gi=0 .5=500m 007=007 \
                 16Ei=9223372036854775807 1e-99999999=1e-9";
    for (text, canonical) in cases.split_whitespace().filter_map(|case| case.split_once('=')) {
        assert_eq!(Quantity::normalize(text).as_deref(), Ok(canonical), "{text}");
    }
    for text in ["", "1 Gi", "1GB", "1ki", "1.2.3", "abc", "1e99999999"] {
        assert!(Quantity::normalize(text).is_err(), "{text}");
    }
    let quantity = |text: &str| text.parse::<Quantity>().expect("valid");
    assert_eq!((quantity("1Gi") + quantity("512Mi")).to_string(), "1536Mi");
    assert!(quantity("1G") < quantity("1Gi") && quantity("1k") == quantity("1e3"));
}

/// Returns an object with every field set.
fn filled(message: &Message, depth: usize) -> Value {
    let schema = Message::named("apiextensions.v1.JSONSchemaProps").expect("a message");
    let element = |field: &Field| match field.element {
        Type::Message(id) if id.get().name != schema.name => filled(id.get(), depth),
        Type::Message(_) | Type::SchemaOrArray | Type::SchemaOrBool | Type::SchemaOrStrings => {
            if depth == 0 {
                json!({"type": "string"})
            } else {
                filled(schema, depth - 1)
            }
        }
        Type::String | Type::IntOrString => json!(field.name),
        Type::Bool => json!(true),
        Type::Int32 | Type::Int64 => json!(-(field.name.len() as i64)),
        Type::Float64 => json!(1.5),
        Type::Bytes => json!("AAEC"),
        Type::Quantity => json!("5Mi"),
        Type::Time => json!("2020-01-02T03:04:05Z"),
        Type::MicroTime => json!("2020-01-02T03:04:05.000006Z"),
        Type::Raw | Type::Fields | Type::Json => json!({"a": [1]}),
        Type::Strings => json!(["a", "b"]),
    };
    let value = |field: &Field| match field.shape {
        Shape::List if field.name == "volumeClaimTemplates" => {
            let mut claim = element(field);
            claim["apiVersion"] = "v1".into();
            claim["kind"] = "PersistentVolumeClaim".into();
            json!([claim])
        }
        Shape::List => json!([element(field)]),
        Shape::Map => json!({"key": element(field)}),
        Shape::Plain | Shape::Pointer => element(field),
    };
    message.fields.iter().map(|field| (field.name, value(field))).collect()
}

#[test]
fn no_field_of_any_message_is_lost_in_protobuf() {
    assert!(Message::all().len() > 500);
    for message in Message::all() {
        let object = filled(message, 1);
        let mut bytes = Vec::new();
        protobuf::encode_message(message, &object, &mut bytes);
        assert_eq!(protobuf::decode_message(message, &bytes), Ok(object), "{}", message.name);
    }
}

#[test]
fn a_config_map_has_the_bytes_that_clients_expect() {
    let body = b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09ConfigMap\x12\x0d\x0a\x03\x0a\x01n\x12\x06\x0a\x01k\x12\x01v";
    let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "n"}, "data": {"k": "v"}});
    assert_eq!(protobuf::encode(&object).as_deref(), Some(&body[..]));
    assert_eq!(protobuf::decode(body), Ok(object));
    assert!(protobuf::decode(&body[..body.len() - 1]).is_err());
}

#[test]
fn deep_nesting_is_refused() {
    let schema = Message::named("apiextensions.v1.JSONSchemaProps").expect("a message");
    let bytes = (0..5000).fold(Vec::new(), |inner, _| {
        let mut outer = Vec::new();
        protobuf::put_bytes(&mut outer, 28, &inner); // `not`
        outer
    });
    let error = protobuf::decode_message(schema, &bytes).expect_err("too deep");
    assert_eq!(error, isopod_kube_schema::DecodeError::TooDeep);
}

proptest! {
    #[test]
    fn the_canonical_form_keeps_the_amount(text in "-?[0-9]{1,9}(\\.[0-9]{1,12})?([numkMGT]|[KMG]i|e-?[0-9])?") {
        let quantity: Quantity = text.parse().expect("valid");
        prop_assert_eq!(quantity.to_string().parse(), Ok(quantity));
    }
}
