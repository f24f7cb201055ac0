//! `lscpu`: the machine's processors.

use std::collections::BTreeSet;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

/// The `lscpu` applet, which describes the processors.
pub(crate) const LSCPU: Applet = Applet::new(
    "lscpu",
    lscpu,
    "[-pJ]\n\n\
     Show CPU information\n\n\
     \t-p\tParsable output, one line per CPU\n\
     \t-J\tJSON output",
);

const SPEC: Spec = Spec::new("pJ", "parse:p json:J");
const ROOT: &str = "/sys/devices/system/cpu";

fn text(file: &str) -> Option<String> {
    let text = std::fs::read_to_string(format!("{ROOT}/{file}")).ok()?;
    Some(text.trim().to_owned())
}

/// Numbers of a list such as `0-3,8`.
fn numbers(list: &str) -> Vec<usize> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<usize>().ok()?..=last.parse::<usize>().ok()?)
    };
    list.split(',').filter_map(range).flatten().collect()
}

fn lscpu(cx: &mut Context<'_>) -> Result<Status> {
    let mut parse = false;
    let mut json = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'p' => parse = true,
            'J' => json = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    let online = text("online").unwrap_or_else(|| "0".to_owned());
    let processors = numbers(&online);
    let topology = |processor: usize, file: &str| {
        text(&format!("cpu{processor}/topology/{file}"))
            .and_then(|text| text.parse::<i64>().ok())
            .unwrap_or(0)
    };
    let cores: BTreeSet<(i64, i64)> = processors
        .iter()
        .map(|&cpu| (topology(cpu, "physical_package_id"), topology(cpu, "core_id")))
        .collect();
    if parse {
        writeln!(cx.stdout, "# CPU,Core,Socket,Node")?;
        for &cpu in &processors {
            let core = topology(cpu, "core_id");
            let socket = topology(cpu, "physical_package_id");
            writeln!(cx.stdout, "{cpu},{core},{socket},0")?;
        }
        return Ok(Status::SUCCESS);
    }
    let path = "/proc/cpuinfo";
    let info = std::fs::read_to_string(path).map_err(|error| Error::path(path, error))?;
    let fact = |name: &str| {
        let find = |line: &str| {
            let (key, value) = line.split_once(':')?;
            (key.trim() == name).then(|| value.trim().to_owned())
        };
        info.lines().find_map(find)
    };
    let sockets = cores.iter().map(|(socket, _)| socket).collect::<BTreeSet<_>>().len().max(1);
    let machine = rustix::system::uname().machine().to_string_lossy().into_owned();
    let little = cfg!(target_endian = "little");
    let flags = fact("flags").unwrap_or_default();
    let has = |flag: &str| flags.split(' ').any(|other| other == flag);
    let modes = has("lm").then(|| "32-bit, 64-bit".to_owned());
    let hypervisor = has("hypervisor").then(|| "full".to_owned());
    let virtualization = if has("vmx") { Some("VT-x") } else { has("svm").then_some("AMD-V") };
    let cache = |index: usize| text(&format!("cpu0/cache/index{index}/size"));
    if json {
        cx.stdout.put(b"{\n   \"lscpu\": [\n      ")?;
    }
    let mut separator = "";
    for (name, value) in [
        ("Architecture", Some(machine)),
        ("CPU op-mode(s)", modes),
        ("Byte Order", Some(if little { "Little Endian" } else { "Big Endian" }.to_owned())),
        (
            "CPU(s)",
            Some(numbers(&text("present").unwrap_or_else(|| online.clone())).len().to_string()),
        ),
        ("On-line CPU(s) list", Some(online.clone())),
        ("Vendor ID", fact("vendor_id").or_else(|| fact("CPU implementer"))),
        ("Model name", fact("model name")),
        ("CPU family", fact("cpu family")),
        ("Model", fact("model")),
        ("Thread(s) per core", Some((processors.len() / cores.len().max(1)).to_string())),
        ("Core(s) per socket", Some((cores.len() / sockets).to_string())),
        ("Socket(s)", Some(sockets.to_string())),
        ("Stepping", fact("stepping")),
        ("CPU MHz", fact("cpu MHz")),
        ("BogoMIPS", fact("bogomips").or_else(|| fact("BogoMIPS"))),
        ("Virtualization", virtualization.map(str::to_owned)),
        ("Virtualization type", hypervisor),
        ("L1d cache", cache(0)),
        ("L1i cache", cache(1)),
        ("L2 cache", cache(2)),
        ("L3 cache", cache(3)),
        ("Flags", fact("flags").or_else(|| fact("Features"))),
    ] {
        let Some(value) = value else { continue };
        if json {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"");
            write!(
                cx.stdout,
                "{separator}{{\n         \"field\": \"{name}:\",\n         \"data\": \"{value}\"\n      }}"
            )?;
            separator = ",";
        } else {
            writeln!(cx.stdout, "{:<24} {value}", format!("{name}:"))?;
        }
    }
    if json {
        cx.stdout.put(b"\n   ]\n}\n")?;
    }
    Ok(Status::SUCCESS)
}
