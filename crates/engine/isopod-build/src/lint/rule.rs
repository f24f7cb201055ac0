//! The rules, under the names that BuildKit gives them, and the options that select them.

use crate::export::{OptionError, boolean_option};

/// A build check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "`summary` describes each rule")]
pub enum Rule {
    ConsistentInstructionCasing,
    CopyIgnoredFile,
    DuplicateStageName,
    ExposeInvalidFormat,
    ExposeProtoCasing,
    FromAsCasing,
    FromPlatformFlagConstDisallowed,
    InvalidBaseImagePlatform,
    InvalidDefaultArgInFrom,
    InvalidDefinitionDescription,
    JSONArgsRecommended,
    LegacyKeyValueFormat,
    MaintainerDeprecated,
    MultipleInstructionsDisallowed,
    NoEmptyContinuation,
    RedundantTargetPlatform,
    ReservedStageName,
    SecretsUsedInArgOrEnv,
    StageNameCasing,
    UndefinedArgInFrom,
    UndefinedVar,
    WorkdirRelativePath,
}

impl Rule {
    /// Returns the name that `skip=` takes.
    #[must_use]
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    /// Returns what the rule asks for.
    #[must_use]
    pub fn summary(self) -> &'static str {
        match self {
            Self::ConsistentInstructionCasing => "Write all instructions in the same case",
            Self::CopyIgnoredFile => "Copy only files that .dockerignore lets through",
            Self::DuplicateStageName => "Give each stage its own name",
            Self::ExposeInvalidFormat => "Expose only container ports",
            Self::ExposeProtoCasing => "Write protocols in lower case",
            Self::FromAsCasing => "Write FROM and AS in the same case",
            Self::FromPlatformFlagConstDisallowed => "Leave the platform to the build",
            Self::InvalidBaseImagePlatform => "Use a base image for the stage's platform",
            Self::InvalidDefaultArgInFrom => "Make the defaults of ARG name a valid base image",
            Self::InvalidDefinitionDescription => "Begin a description with the name it describes",
            Self::JSONArgsRecommended => "Use a JSON array, so that the program receives signals",
            Self::LegacyKeyValueFormat => "Separate keys from values with =",
            Self::MaintainerDeprecated => "Name the author in a label",
            Self::MultipleInstructionsDisallowed => "Use CMD, ENTRYPOINT and HEALTHCHECK once",
            Self::NoEmptyContinuation => "Leave no empty line within an instruction",
            Self::RedundantTargetPlatform => "Omit --platform where it is the default",
            Self::ReservedStageName => "Do not call a stage scratch or context",
            Self::SecretsUsedInArgOrEnv => "Pass secrets through secret mounts",
            Self::StageNameCasing => "Write stage names in lower case",
            Self::UndefinedArgInFrom => "Declare the arguments that FROM uses",
            Self::UndefinedVar => "Define variables before using them",
            Self::WorkdirRelativePath => "Make the first WORKDIR absolute",
        }
    }
}

/// The value of a `check` directive: `skip=A,B;experimental=all;error=true`.
#[derive(Debug, Clone, Default)]
pub(super) struct Options {
    skip: Vec<String>,
    experimental: Vec<String>,
    pub(super) is_error: bool,
}

impl Options {
    pub(super) fn parse(text: &str) -> Result<Self, OptionError> {
        let mut options = Self::default();
        for option in text.split(';').map(str::trim).filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let names = || value.split(',').map(|name| name.trim().to_owned()).collect();
            match key.trim() {
                "skip" if option.contains('=') => options.skip = names(),
                "experimental" if option.contains('=') => options.experimental = names(),
                "error" if !value.is_empty() => {
                    options.is_error = boolean_option(key, value.trim())?;
                }
                _ => {
                    let expected = "the check option skip=RULES, experimental=RULES or error=true";
                    return Err(OptionError::new(key, value, expected));
                }
            }
        }
        Ok(options)
    }

    /// Adds the rules that a comment above one instruction skips or enables.
    pub(super) fn merge(&mut self, other: Self) {
        self.skip.extend(other.skip);
        self.experimental.extend(other.experimental);
    }

    pub(super) fn enables(&self, rule: Rule) -> bool {
        let lists = |names: &[String]| names.iter().any(|it| it == "all" || *it == rule.name());
        match rule {
            Rule::InvalidDefinitionDescription => lists(&self.experimental),
            _ => !lists(&self.skip),
        }
    }
}
