//! Flags with docker's syntax, on the command-line kit.

use isopod_command::{Dialect, Syntax};
pub(crate) use isopod_command::{
    Flag, Parsed, Problem, boolean, list, nano_cpus, signed_bytes, switch_on, text, typed, unquote,
};

/// The aliases are names that docker still accepts and shows in no help.
pub(crate) const SYNTAX: Syntax = Syntax {
    dialect: Dialect::Pflag,
    aliases: &[("net", "network"), ("net-alias", "network-alias"), ("dns-opt", "dns-option")],
};

/// Reads `arguments` against `flags`. With `interspersed` off, the first operand ends the flags.
pub(crate) fn parse(
    flags: &[&'static [Flag]],
    arguments: &[String],
    interspersed: bool,
) -> Result<Parsed, Problem> {
    isopod_command::parse(SYNTAX, flags, arguments, interspersed)
}
