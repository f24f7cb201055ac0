//! Every system call that rustix lacks, and every unsafe block of the workspace.

pub mod exit_info;
pub mod mapping;
pub mod mimalloc;
pub mod mount_attr;

pub mod bpf;

pub mod local_time;
pub mod session;

pub mod signals;

pub mod activation;
pub mod allocator;
pub mod caught;
pub mod clock_discipline;
pub mod clone;
pub mod descriptor;
pub mod execute;
pub mod interfaces;
pub mod keyring;
pub mod nss;
pub mod resources;
pub mod rooted;
pub mod scheduling;
pub mod sealed_exe;
pub mod sealed_image;
pub mod seccomp;
pub mod spawn;

pub mod clock_tuning;
pub mod device;
pub mod device_mapper;
pub mod file_mode;
pub mod fresh_signals;
pub mod ipc;
pub mod kernel_log;
pub mod physical_memory;
pub mod priorities;
pub mod requests;
pub mod shared_log;
pub mod swap;

pub mod loop_device;
pub mod loopback;
pub mod signal_fd;

pub mod socket_queue;
pub mod standard_streams;
pub mod write_back;
