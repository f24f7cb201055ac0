//! Flags with docker's syntax, on the command-line kit.

use isopod_command::{Dialect, Kind, Syntax};
pub use isopod_command::{Flag, Parsed, Problem, boolean, list, switch_on, text, typed};
pub(crate) use isopod_command::{nano_cpus, signed_bytes, unquote};

/// The aliases are names that docker still accepts and shows in no help.
pub const SYNTAX: Syntax = Syntax {
    dialect: Dialect::Pflag,
    aliases: &[("net", "network"), ("net-alias", "network-alias"), ("dns-opt", "dns-option")],
};

/// Reads `arguments` against `flags`. With `interspersed` off, the first operand ends the flags.
pub fn parse(
    flags: &[&'static [Flag]],
    arguments: &[String],
    interspersed: bool,
) -> Result<Parsed, Problem> {
    isopod_command::parse(SYNTAX, flags, arguments, interspersed)
}

/// Returns the flags that were given, as words in their long form.
pub fn spell(flags: &Parsed, tables: &[&[Flag]]) -> Vec<String> {
    let mut words = Vec::new();
    for flag in tables.iter().copied().flatten() {
        words.extend(flags.list(flag.long).iter().map(|value| match flag.kind {
            Kind::Bool if value == "true" => format!("--{}", flag.long),
            _ => format!("--{}={value}", flag.long),
        }));
    }
    words
}

/// Parses the result of [`spell`] after a change.
pub fn reparse(
    tables: &[&'static [Flag]],
    words: &[String],
    operands: Vec<String>,
) -> anyhow::Result<Parsed> {
    let parsed = parse(tables, words, false).map_err(|problem| anyhow::anyhow!("{problem:?}"))?;
    Ok(Parsed::with_operands(&parsed, operands))
}
