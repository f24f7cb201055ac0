//! Both encodings, and the framing of streams.
#![allow(clippy::unwrap_used, reason = "a fixture that fails is a failed test")]

use isopod_offers_wire::Encoding::{Json, Protobuf};
use isopod_offers_wire::Message::SchedulerCall;
use isopod_offers_wire::{Encoding, Records, frame};
use serde_json::{Value, json};

fn launch(task: &Value) -> Value {
    let mut info = json!({"name": "n", "task_id": {"value": "t"}, "agent_id": {"value": "a"}});
    info.as_object_mut().unwrap().extend(task.as_object().unwrap().clone());
    json!({"type": "ACCEPT", "accept": {"operations": [{"type": "LAUNCH", "launch": {"task_infos": [info]}}]}})
}

fn decode(call: &Value) -> Result<Value, String> {
    Json.decode(SchedulerCall, call.to_string().as_bytes()).map_err(|error| error.to_string())
}

#[test]
fn protobuf_has_the_bytes_of_the_specification() {
    let call = json!({"framework_id": {"value": "f"}, "type": "DECLINE", "decline": {"filters": {"refuse_seconds": 2.0}}});
    let bytes = b"\x0a\x03\x0a\x01f\x10\x04\x2a\x0b\x12\x09\x09\0\0\0\0\0\0\0\x40";
    assert_eq!(Protobuf.encode(SchedulerCall, &call), bytes);
    let with_unknown_fields = [&bytes[..], b"\xf8\x07\x01\xfa\x07\x01x\xfd\x07\0\0\0\0"].concat();
    assert_eq!(Protobuf.decode(SchedulerCall, &with_unknown_fields).unwrap(), call);
}

#[test]
fn every_kind_of_field_survives_protobuf_and_no_prefix_panics() {
    let call = launch(&json!({
        "data": "AP8=", "limits": {"cpus": {"value": "Infinity"}, "mem": {"value": 0.5}},
        "kill_policy": {"grace_period": {"nanoseconds": -5}}, "command": {"shell": false, "arguments": ["", "é"]},
        "resources": [{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 0, "end": u64::MAX}]}}],
    }));
    let bytes = Protobuf.encode(SchedulerCall, &call);
    assert_eq!(Protobuf.decode(SchedulerCall, &bytes).unwrap(), call);
    for length in 3..bytes.len() {
        assert!(Protobuf.decode(SchedulerCall, &bytes[..length]).is_err(), "{length}");
    }
}

#[test]
fn json_is_read_as_leniently_as_mesos_reads_it() {
    for (given, canonical) in [
        (json!({"unknown": 1, "data": null, "resources": []}), json!({})),
        (json!({"data": "aGk\n"}), json!({"data": "aGk="})),
        (
            json!({"max_completion_time": {"nanoseconds": 3e9}}),
            json!({"max_completion_time": {"nanoseconds": 3_000_000_000_i64}}),
        ),
        (
            json!({"max_completion_time": {"nanoseconds": "7"}}),
            json!({"max_completion_time": {"nanoseconds": 7}}),
        ),
        (
            json!({"command": {"shell": "false", "uris": {"value": "u"}}}),
            json!({"command": {"shell": false, "uris": [{"value": "u"}]}}),
        ),
        (json!({"health_check": {"type": "NEWER"}}), json!({"health_check": {"type": "UNKNOWN"}})),
        (
            json!({"limits": [{"key": "mem", "value": {"value": 1}}]}),
            json!({"limits": {"mem": {"value": 1.0}}}),
        ),
    ] {
        assert_eq!(decode(&launch(&given)), Ok(launch(&canonical)));
    }
}

#[test]
fn an_error_names_the_field() {
    for (task, error) in [
        (json!({"name": null}), "name: this field is required"),
        (json!({"task_id": "t"}), "task_id: expected an object"),
        (json!({"data": "!"}), "data: expected base64"),
        (
            json!({"resources": [{"name": "cpus", "type": "scalar"}]}),
            "resources[0].type: expected one of SCALAR, RANGES, SET, TEXT",
        ),
        (json!({"limits": {"mem": {"value": "NaN"}}}), "limits.mem.value: expected a number"),
        (
            json!({"health_check": {"tcp": {"port": -1}}}),
            "health_check.tcp.port: expected an unsigned 32-bit integer",
        ),
    ] {
        assert_eq!(
            decode(&launch(&task)),
            Err(format!("accept.operations[0].launch.task_infos[0].{error}"))
        );
    }
}

#[test]
fn headers_select_the_encoding() {
    assert_eq!(Encoding::from_content_type("Application/JSON; charset=utf-8"), Some(Json));
    for (accept, expected) in [
        ("", Some(Json)),
        ("*/*", Some(Json)),
        ("text/html, application/x-protobuf", Some(Protobuf)),
        ("text/html", None),
    ] {
        assert_eq!(Encoding::from_accept(accept), expected, "{accept}");
    }
}

#[test]
fn records_are_found_however_the_stream_is_split() {
    let expected: [&[u8]; 3] = [b"12\n3", b"", b"0123456789ab"];
    let stream = expected.map(frame).concat();
    for size in 1..stream.len() {
        let (mut records, mut found) = (Records::default(), Vec::new());
        for chunk in stream.chunks(size) {
            records.push(chunk);
            while let Some(record) = records.pop().unwrap() {
                found.push(record.to_vec());
            }
        }
        assert_eq!(found, expected);
    }
    for broken in ["x", "\n", "1x", "999999999999\n", &"1".repeat(21)] {
        let mut records = Records::default();
        records.push(broken.as_bytes());
        assert!(records.pop().is_err(), "{broken}");
    }
}
