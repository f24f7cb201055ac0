//! `--check`: the frontend's `frontend.lint` request, whose result is a report and not an image.

use super::builds::Recipe;
use super::layouts::Temporaries;
use super::options::Options;
use super::solve::{Solve, keychain};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use isopod_build::{Finding, LintReport};
use serde_json::{Value, json};
use std::collections::HashMap;
use tonic::Status;

/// The value of the attribute `requestid` that asks for it.
pub(super) const LINT_REQUEST: &str = "frontend.lint";

impl Solve<'_> {
    /// Checks the recipe's Dockerfile, and returns the metadata of the result.
    pub(super) async fn check(&self, recipe: &Recipe) -> Result<HashMap<String, Bytes>, Status> {
        let mut options =
            Options::read(recipe).map_err(|error| Status::invalid_argument(error.message))?;
        options.extra.is_check = true;
        options.layout_caches.clear();
        let session = self.session(self.session).await?;
        options.request.keychain = Some(keychain(session.clone()));
        let mut temporaries = Temporaries::new(&self.api.engine);
        self.receive_layouts(&mut options, &session, &mut temporaries).await?;

        let (file, _client, mut stream) = self.begin(options, Some(&session)).await?;
        let mut failure = None;
        while let Some(progress) = stream.recv().await {
            failure = progress.err().map(|error| error.full_message());
        }
        temporaries.remove().await;

        let report = stream.lint_report();
        let report = report.ok_or_else(|| Status::unknown(failure.unwrap_or_default()))?;
        Ok(metadata(&file.name, report))
    }
}

fn metadata(filename: &str, report: &LintReport) -> HashMap<String, Bytes> {
    let source = json!({ "filename": filename, "language": "Dockerfile", "data": STANDARD.encode(&report.text) });
    let warnings: Vec<Value> = report.findings.iter().map(warning).collect();
    let text: String = report.findings.iter().map(|finding| format!("{finding}\n")).collect();
    let entries = [
        ("result.json", json!({ "warnings": warnings, "sources": [source] }).to_string()),
        ("result.txt", text),
        ("result.statuscode", u8::from(!report.findings.is_empty()).to_string()),
        ("version", "1.0.0".to_owned()),
    ];
    entries.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect()
}

fn warning(finding: &Finding) -> Value {
    let (first, last) = finding.lines;
    json!({
        "ruleName": finding.rule.name(),
        "description": finding.rule.summary(),
        "detail": finding.detail,
        "location": { "ranges": [{ "start": { "line": first }, "end": { "line": last } }] },
    })
}
