//! `isopod init` alone, for trying the tables on real repositories without building the whole program.

use anyhow::{Result, anyhow};
use isopod_command::{Command, Dialect, Syntax};

fn main() -> Result<std::process::ExitCode> {
    let command: Command<(), Result<i32>> =
        isopod_app_init::command(|(), it| isopod_app_init::run(&it));
    let words = Vec::from_iter(std::env::args().skip(1));
    let syntax = Syntax { dialect: Dialect::Pflag, aliases: &[] };
    let flags = isopod_command::parse(syntax, command.flags, &words, true);
    let code = (command.run)((), flags.map_err(|problem| anyhow!("{problem:?}"))?)?;
    Ok(u8::try_from(code)?.into())
}
