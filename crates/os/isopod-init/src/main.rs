//! The init of assembled systems: mounts, modules, DHCP, units and shutdown.
//!
//! As process 1 it boots the machine. Otherwise it is a client of the control socket, or, in a
//! set-user-ID copy, `sudo`.

mod activation;
mod boot;
mod bundle;
mod classless_routes;
mod client;
mod conditions;
mod console;
mod dhcp;
mod dhcp6;
mod environment_file;
mod firewall;
mod health;
mod journal;
mod kernel_settings;
mod links;
mod modules;
mod mounts;
mod notify;
mod power_button;
mod predictable_names;
mod process;
mod resolver;
mod root;
mod runner;
mod sandbox;
mod scheduler;
mod static_network;
mod sudo;
mod supervisor;
mod unit_log;
mod units;
mod virtual_links;
mod watchdog;

use std::process::ExitCode;

use anyhow::Result;

fn main() -> ExitCode {
    // This comes first: everything below trusts its caller.
    if sudo::is_invoked() {
        return finish("sudo", sudo::run());
    }

    let arguments: Vec<String> =
        std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let outcome = match words.as_slice() {
        _ if std::process::id() == 1 => run_system(),
        // The kernel requests a module as `modprobe -q -- ALIAS`.
        [modules::HELPER, .., alias] => modules::Loader::new().load(alias).map(drop),
        [dhcp6::HELPER, _event] => dhcp6::handle_event(),
        [_, "configure"] => {
            kernel_settings::apply(&mut modules::Loader::new());
            Ok(())
        }
        [_, "dhcp"] => dhcp::run(),
        [_, "firewall"] => firewall::load(),
        [_, "journal"] => journal::run(),
        [_, "listen", unit] => activation::listen(unit),
        [_, "power-button"] => power_button::run(),
        _ => client::run(words.get(1..).unwrap_or_default()),
    };
    finish("isopod-init", outcome)
}

fn finish(program: &str, outcome: Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            console::write(format!("{program}: {error:#}\n").as_bytes());
            ExitCode::FAILURE
        }
    }
}

/// Boots, supervises and shuts down. An error ends process 1, and `panic=` decides what follows.
fn run_system() -> Result<()> {
    let loader = boot::prepare()?;
    let action = supervisor::run(loader)?;
    boot::finish(action)
}
