//! The releases and editions of the language that a module asks for.

use isopod_infra_language::{Block, Body, Expr, Result};
use isopod_infra_model::LANGUAGE_VERSION;

use crate::Version;
use crate::module::constraints;

/// The summary of the error for another release. It explains, and so hides, a module's other errors.
pub(crate) const INCOMPATIBLE: &str = "Incompatible module";
const EDITION: &str = "tofu2024";

/// Checks a `language` block.
pub(crate) fn check_block(block: Block, overrides: bool) -> Result<()> {
    if overrides {
        return Err(block.span.error(
            "Language selections in override file",
            "Move the language block to a file that is no override.",
        ));
    }
    let mut body = block.body.with_blocks(&[("compatible_with", 0)])?;

    // Its other arguments are for other programs.
    let compatible = body.take_blocks("compatible_with");
    let mut wanted = compatible.iter().filter_map(|block| block.body.get("opentofu"));
    wanted.next().map(check_version).transpose()?;
    if let Some(second) = wanted.next() {
        return Err(second.span.error(
            "Duplicate compatible_with block",
            "Only one compatible_with block in a language block may name opentofu.",
        ));
    }

    if let Some(expr) = body.take("edition") {
        let summary = match expr.as_keyword().as_deref() {
            Some(EDITION) => None,
            Some(_) => Some("Unsupported language edition"),
            None => Some("Invalid language edition"),
        };
        if let Some(summary) = summary {
            return Err(expr
                .span
                .error(summary, format!("The only edition is the keyword {EDITION}.")));
        }
    }
    if let Some(expr) = body.take("experiments")
        && let Some(first) = expr.as_list()?.first()
    {
        return Err(first.span.error("Unknown experiment keyword", "There are no experiments."));
    }
    body.finish()
}

/// Takes and checks the `required_version` of a `terraform` block.
///
/// Since OpenTofu 1.12 it counts only in a `.tofu` file. Elsewhere it is taken to mean Terraform,
/// whose releases have other numbers.
pub(crate) fn check_required_version(settings: &mut Body) -> Result<()> {
    let Some(expr) = settings.take("required_version") else { return Ok(()) };
    if expr.span.file().trim_end_matches(".json").ends_with(".tofu") {
        check_version(&expr)?;
    }
    Ok(())
}

fn check_version(expr: &Expr) -> Result<()> {
    let own = Version::parse(LANGUAGE_VERSION).expect("the constant is a version");
    if constraints(expr)?.allow(&own) {
        return Ok(());
    }
    Err(expr.span.error(
        INCOMPATIBLE,
        format!(
            "This module does not support version {LANGUAGE_VERSION} of the OpenTofu language, \
             which isopod implements. To proceed, update this version constraint."
        ),
    ))
}
