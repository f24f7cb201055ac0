//! The toolbox's applets about processes, users and the machine.

use isobox_applet::Applet;

mod console;
mod counters;
mod font;
mod getconf;
mod identity;
mod ipc;
mod kernel;
mod keyboard;
mod kill;
mod last;
mod libraries;
mod machine;
mod maps;
mod memory;
mod messages;
mod microcom;
mod namespaces;
mod open_files;
mod pgrep;
mod process;
mod ps;
mod pstree;
mod resize;
mod scheduling;
mod script;
mod sessions;
mod setpriv;
mod setterm;
mod signals;
mod starting;
mod statistics;
mod stty;
mod stty_modes;
mod surroundings;
mod terminal;
mod top;
mod uuidgen;

/// The applets of this group.
pub static APPLETS: &[Applet] = &[
    console::BEEP,
    console::CHVT,
    console::DEALLOCVT,
    console::FGCONSOLE,
    console::OPENVT,
    console::SETCONSOLE,
    console::SETLOGCONS,
    font::LOADFONT,
    font::SETFONT,
    getconf::GETCONF,
    identity::GROUPS,
    identity::ID,
    identity::LOGNAME,
    identity::WHOAMI,
    ipc::IPCRM,
    ipc::IPCS,
    kernel::LSMOD,
    kernel::MOUNTPOINT,
    kernel::SYSCTL,
    keyboard::DUMPKMAP,
    keyboard::KBD_MODE,
    keyboard::LOADKMAP,
    keyboard::SETKEYCODES,
    keyboard::SHOWKEY,
    kill::KILL,
    last::LAST,
    libraries::LDCONFIG,
    libraries::LDD,
    machine::ARCH,
    machine::UNAME,
    maps::PMAP,
    maps::PWDX,
    memory::FREE,
    memory::NPROC,
    memory::UPTIME,
    messages::MESG,
    messages::WALL,
    microcom::MICROCOM,
    namespaces::NSENTER,
    namespaces::UNSHARE,
    open_files::FUSER,
    open_files::LSOF,
    pgrep::KILLALL,
    pgrep::KILLALL5,
    pgrep::PGREP,
    pgrep::PIDOF,
    pgrep::PKILL,
    ps::PS,
    pstree::PSTREE,
    resize::RESIZE,
    scheduling::CHRT,
    scheduling::IONICE,
    script::SCRIPT,
    script::SCRIPTREPLAY,
    sessions::RUNLEVEL,
    sessions::USERS,
    sessions::W,
    sessions::WHO,
    setpriv::SETPRIV,
    setterm::SETTERM,
    starting::CHROOT,
    starting::SETSID,
    starting::TASKSET,
    statistics::IOSTAT,
    statistics::MPSTAT,
    statistics::VMSTAT,
    stty::STTY,
    surroundings::CTTYHACK,
    surroundings::LINUX32,
    surroundings::LINUX64,
    surroundings::READAHEAD,
    surroundings::SETARCH,
    surroundings::TTYSIZE,
    terminal::CLEAR,
    terminal::RESET,
    terminal::TTY,
    top::TOP,
    uuidgen::UUIDGEN,
];
