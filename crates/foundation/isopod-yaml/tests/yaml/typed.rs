//! Deserialization into types.

use std::collections::BTreeMap;

use isopod_yaml::from_str;
use serde::Deserialize;

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Package {
    version: String,
    strip: bool,
    epoch: Option<u8>,
    env: BTreeMap<String, String>,
    steps: Vec<Step>,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Step {
    Clean,
    Run { script: String },
}

#[test]
fn scalars_convert_as_in_go() {
    let text = "version: 1.10\nstrip: yes\nepoch: 2.0\nenv: {1: 0644, B: }\nsteps: [clean, run: {script: true}]";
    let expected = Package {
        version: "1.10".into(),
        strip: true,
        epoch: Some(2),
        env: [("1".into(), "0644".into()), ("B".into(), String::new())].into(),
        steps: vec![Step::Clean, Step::Run { script: "true".into() }],
    };
    assert_eq!(from_str::<Package>(text).unwrap(), expected);
    assert_eq!(from_str::<Package>("env:\nsteps:\nepoch:\n---\n").unwrap(), Package::default());
    assert_eq!(from_str::<Package>("").unwrap(), Package::default());
}

#[test]
fn errors_name_position_and_path() {
    for (text, expected) in [
        ("strip: true\nepoch: 300", "line 2, column 8: epoch: invalid value: integer `300`"),
        ("strip: true\nverson: 1", "line 2, column 1: unknown field `verson`"),
        ("steps:\n- clean\n- run: {}", "line 3, column 8: steps[1].run: missing field `script`"),
        ("env: {A: [1]}", "line 1, column 10: env.A: invalid type: sequence"),
        ("[1.0, true]", "line 1, column 1: invalid type: sequence"),
        ("strip: true\n---\nstrip: false", "line 3, column 1: expected one document"),
    ] {
        let error = from_str::<Package>(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{text:?}: {error}");
    }
}
