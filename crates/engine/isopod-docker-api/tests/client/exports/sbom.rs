//! SBOM attestations, with a scanner that reports what the scanner protocol gives it.

use super::Fixture;
use crate::daemon::Daemon;
use serde_json::{Value, json};

const SCANNER: &str = r#"
[ -z "$BUILDKIT_SCAN_RUN" ] || { cd "$BUILDKIT_SCAN_DESTINATION"; eval "$BUILDKIT_SCAN_RUN"; exit; }
for source in $BUILDKIT_SCAN_SOURCE ${BUILDKIT_SCAN_SOURCE_EXTRAS:+$BUILDKIT_SCAN_SOURCE_EXTRAS/*}; do
    touch $source/written 2>/dev/null && exit 9
    cat >$BUILDKIT_SCAN_DESTINATION/${source##*/}.spdx.json <<END
{"_type": "https://in-toto.io/Statement/v0.1", "predicateType": "https://spdx.dev/Document",
 "predicate": {"spdxVersion": "SPDX-2.3", "SPDXID": "SPDXRef-DOCUMENT",
  "name": "$source $(cat $source/note) $(id -u) $PWD $BUILDKIT_SCAN_COLOR",
  "creationInfo": {"creators": ["Tool: test"]},
  "files": [{"fileName": "note", "SPDXID": "SPDXRef-a"}, {"fileName": "/bin/sh", "SPDXID": "SPDXRef-b"},
   {"fileName": "absent", "SPDXID": "SPDXRef-c"}, {"fileName": "note", "SPDXID": "SPDXRef-d", "comment": "own"}]}}
END
done
"#;

const STAGES: &str = r#"ARG BUILDKIT_SBOM_SCAN_CONTEXT=true
FROM bb AS scanned
ARG BUILDKIT_SBOM_SCAN_STAGE=other,scanned
RUN echo "stage$BUILDKIT_SBOM_SCAN_STAGE" >/note
FROM bb AS skipped
COPY note /
FROM bb
RUN --mount=from=scanned,target=/a --mount=from=skipped,target=/b echo result >/note
"#;

fn add_scanner(fixture: &Fixture, daemon: &Daemon, build: &str) {
    fixture.write("scan", SCANNER);
    let text =
        "FROM bb\nCOPY scan /\nUSER user\nWORKDIR /data\nENTRYPOINT [\"sh\"]\nCMD [\"/scan\"]\n";
    fixture.write("Dockerfile", text);
    fixture.ok_on(daemon, &format!("{build} -t scanner ."));
    fixture.write("Dockerfile", STAGES);
    fixture.write("note", "context");
}

/// Checks a pushed image's SBOMs. Returns its index, attestation manifest and statements, without
/// the values that differ from build to build.
pub(super) fn check_attestation(fixture: &Fixture, daemon: &Daemon, build: &str) -> Value {
    add_scanner(fixture, daemon, build);
    let attest = "--attest type=sbom,generator=scanner,COLOR=red --provenance=mode=min";
    fixture
        .ok_on(daemon, &format!("{build} --network none -t 127.0.0.1:5000/app --push {attest} ."));

    let index = fixture.get("manifests/latest");
    let (image, attestation) = (&index["manifests"][0], &index["manifests"][1]);
    assert_eq!(attestation["annotations"]["vnd.docker.reference.digest"], image["digest"]);
    let manifest = fixture.follow("manifests", attestation);
    let layers = manifest["layers"].as_array().expect("a manifest");
    let mut statements: Vec<_> = layers.iter().map(|it| fixture.follow("blobs", it)).collect();
    let provenance = statements.pop().expect("statements");
    assert_eq!(provenance["predicateType"], "https://slsa.dev/provenance/v0.2");

    let names: Vec<_> = statements.iter().map(|it| it["predicate"]["name"].clone()).collect();
    let expected = [
        "/run/src/core/sbom result 0 /data red",
        "/run/src/extras/sbom-context context 0 /data red",
        "/run/src/extras/sbom-scanned stage 0 /data red",
    ];
    assert_eq!(names, expected);
    let subject = statements[0]["subject"][0]["digest"]["sha256"].as_str().expect("a digest");
    assert_eq!(image["digest"], format!("sha256:{subject}"));

    let layers = &fixture.follow("manifests", image)["layers"];
    let layer =
        |n: usize| json!(format!("layerID: {}", layers[n]["digest"].as_str().expect("two")));
    let files = statements[0]["predicate"]["files"].as_array().expect("files");
    let comments: Vec<_> = files.iter().map(|file| file["comment"].clone()).collect();
    assert_eq!(comments, [layer(1), layer(0), Value::Null, json!("own")]);

    // BuildKit writes the image's own document again, with empty values for missing fields.
    statements[0]["predicate"].take();
    let mut documents = json!([index, manifest, statements]);
    blank_digests(&mut documents);
    documents
}

fn blank_digests(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(blank_digests),
        Value::Object(fields) => {
            for (key, field) in fields {
                if key.ends_with("digest") || key == "size" {
                    field.take();
                }
                blank_digests(field);
            }
        }
        _ => {}
    }
}

#[test]
fn a_scanner_describes_the_image_stages_and_context() {
    let Some(fixture) = Fixture::start() else { return };
    check_attestation(&fixture, &fixture.daemon, "$ISOPOD build");

    // A compose file asks for it too, and an unchanged scan is cached.
    let build = "{context: ., network: none, sbom: 'generator=scanner,COLOR=red'}";
    fixture.write("compose.yaml", &format!("services: {{app: {{image: made, build: {build}}}}}"));
    fixture.ok("$ISOPOD compose build");
    let progress = fixture.ok("$ISOPOD compose --progress plain build").stdout;
    let (_, scan) = progress.split_once("[sbom 3/3] RUN sh /scan\n").expect(&progress);
    assert!(scan.lines().next().is_some_and(|line| line.ends_with("CACHED")), "{progress}");
}

#[test]
fn a_failed_scan_fails_the_build() {
    let Some(fixture) = Fixture::start() else { return };
    add_scanner(&fixture, &fixture.daemon, "$ISOPOD build");
    fixture.write("Dockerfile", "FROM bb\n");
    for (script, said) in [
        ("exit 3", "non-zero code: 3"),
        ("true", "wrote 0 files"),
        ("echo text >a", "unusable a: it is not an in-toto statement"),
        ("mkfifo a", "not a regular file"),
    ] {
        let options = format!("--network none -t made --sbom 'generator=scanner,RUN={script}'");
        let failed = fixture.run(&format!("$ISOPOD build {options} ."));
        assert!(failed.code == 1 && failed.stderr.contains(said), "{script}: {}", failed.stderr);
    }
    assert_eq!(fixture.images(), "bb scanner");
}
