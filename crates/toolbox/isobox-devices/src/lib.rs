//! The toolbox's applets about kernel modules, devices and clocks.

use isobox_applet::Applet;

pub mod fuzzing;

mod buses;
mod clocks;
mod depmod;
mod devmem;
mod dmesg;
mod loading;
mod lscpu;
mod makedevs;
mod mdev;
mod mdev_rules;
mod modinfo;
mod modprobe;
mod module_config;
mod module_tree;
mod uevents;
mod unpacked;

/// The applets of this group.
pub static APPLETS: &[Applet] = &[
    buses::LSPCI,
    buses::LSSCSI,
    buses::LSUSB,
    clocks::ADJTIMEX,
    clocks::HWCLOCK,
    clocks::RTCWAKE,
    depmod::DEPMOD,
    devmem::DEVMEM,
    dmesg::DMESG,
    loading::INSMOD,
    loading::RMMOD,
    lscpu::LSCPU,
    makedevs::MAKEDEVS,
    mdev::MDEV,
    modinfo::MODINFO,
    modprobe::MODPROBE,
    uevents::UEVENT,
];
