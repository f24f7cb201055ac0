//! Swap in compressed memory, from zram-generator.conf(5).

use std::fs;
use std::iter::Peekable;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use isopod_ignition::Root;

use crate::host::Host;
use crate::lint::Finding;

pub(crate) const SETTINGS: &str = "/etc/systemd/zram-generator.conf";
const SECTION: &str = "zram0";
const DEFAULT_SIZE: &str = "min(ram / 2, 4096)";
const DEFAULT_PRIORITY: u16 = 100;

/// The swap device `/dev/zram0`.
pub(crate) struct Swap {
    /// An expression in MiB.
    size: String,
    algorithm: Option<String>,
    priority: u16,
}

/// Returns the device that the file asks for, and its lines without effect.
pub(crate) fn read(root: &Root) -> Result<(Option<Swap>, Vec<Finding>)> {
    let finding = |message| Finding { file: SETTINGS.into(), message };
    let text = root.read(SETTINGS)?;
    let assignments = match isopod_systemd::parse(&text) {
        Ok(assignments) => assignments,
        Err(error) => return Ok((None, vec![finding(error.to_string())])),
    };

    let mut swap = Swap { size: DEFAULT_SIZE.into(), algorithm: None, priority: DEFAULT_PRIORITY };
    let mut is_wanted = text.lines().any(|line| line.trim() == format!("[{SECTION}]"));
    let mut findings = Vec::new();
    for isopod_systemd::Assignment { section, key, value } in assignments {
        match (key.as_str(), value.parse()) {
            _ if section != SECTION => findings.push(finding(format!("[{section}] is ignored"))),
            ("zram-size", _) if evaluate(&value, 1024.0).is_some() => swap.size = value,
            ("compression-algorithm", _) => swap.algorithm = Some(value),
            ("swap-priority", Ok(priority)) => swap.priority = priority,
            ("fs-type", _) if value == "swap" => {}
            ("fs-type" | "mount-point", _) => {
                is_wanted = false;
                findings.push(finding("zram can only be swap, so there is none".into()));
            }
            _ => findings.push(finding(format!("{key}={value} is not supported and is ignored"))),
        }
    }
    Ok((is_wanted.then_some(swap), findings))
}

/// Turns the swap device on, if one is configured.
pub(crate) fn start(host: &Host) -> Result<()> {
    let (swap, findings) = read(&host.root)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    match swap {
        Some(swap) if host.is_running()? => swap.start().context("cannot set up swap on zram"),
        _ => Ok(()),
    }
}

impl Swap {
    fn start(&self) -> Result<()> {
        let memory = rustix::system::sysinfo();
        let ram_mib = memory.totalram as f64 * f64::from(memory.mem_unit) / f64::from(1 << 20);
        let size_mib = evaluate(&self.size, ram_mib).unwrap_or_default() as u64;
        if size_mib == 0 {
            return Ok(());
        }

        run(&["modprobe", "zram"])?;
        if let Some(algorithm) = &self.algorithm {
            fs::write("/sys/block/zram0/comp_algorithm", algorithm).context(algorithm.clone())?;
        }
        fs::write("/sys/block/zram0/disksize", format!("{size_mib}M"))?;
        run(&["mkswap", "/dev/zram0"])?;
        run(&["swapon", "-d", "-p", &self.priority.to_string(), "/dev/zram0"])
    }
}

fn run(words: &[&str]) -> Result<()> {
    let output = Command::new(words[0]).args(&words[1..]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Evaluates numbers, `ram`, the four operators, parentheses, `min` and `max`.
fn evaluate(expression: &str, ram_mib: f64) -> Option<f64> {
    // The parser recurses, so the length bounds its depth.
    const MAX_BYTES: usize = 200;

    let pad = |text: String, sign: char| text.replace(sign, &format!(" {sign} "));
    let spaced = "+-*/(),".chars().fold(expression.to_owned(), pad);
    let mut parser = Parser { tokens: spaced.split_whitespace().peekable(), ram_mib };
    let value = (expression.len() <= MAX_BYTES).then(|| parser.sum())??;
    (parser.tokens.next().is_none() && value.is_finite()).then_some(value)
}

struct Parser<'a> {
    tokens: Peekable<std::str::SplitWhitespace<'a>>,
    ram_mib: f64,
}

impl Parser<'_> {
    fn sum(&mut self) -> Option<f64> {
        let mut value = self.product()?;
        while let Some(sign) = self.tokens.next_if(|token| matches!(*token, "+" | "-")) {
            value += if sign == "+" { self.product()? } else { -self.product()? };
        }
        Some(value)
    }

    fn product(&mut self) -> Option<f64> {
        let mut value = self.operand()?;
        while let Some(sign) = self.tokens.next_if(|token| matches!(*token, "*" | "/")) {
            value = if sign == "*" { value * self.operand()? } else { value / self.operand()? };
        }
        Some(value)
    }

    fn operand(&mut self) -> Option<f64> {
        match self.tokens.next()? {
            "ram" => Some(self.ram_mib),
            "(" => self.sum_before(")"),
            function @ ("min" | "max") => {
                self.tokens.next_if_eq(&"(")?;
                let one = self.sum_before(",")?;
                let other = self.sum_before(")")?;
                Some(if function == "min" { one.min(other) } else { one.max(other) })
            }
            number => number.parse().ok(),
        }
    }

    fn sum_before(&mut self, end: &str) -> Option<f64> {
        let value = self.sum()?;
        self.tokens.next_if(|token| *token == end).map(|_| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_expressions() {
        for (expression, expected) in [
            (DEFAULT_SIZE, Some(4096.0)),
            ("ram*0.5 - 2*(1+3)", Some(4992.0)),
            ("max(ram / 100, 512)", Some(512.0)),
            ("ram / 0", None),
            ("4G", None),
            ("min(ram, 1", None),
            ("ram ram", None),
        ] {
            assert_eq!(evaluate(expression, 10_000.0), expected, "{expression}");
        }
    }
}
