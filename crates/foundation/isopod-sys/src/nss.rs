//! The C library's name service switch.

/// Limits the C library to its built-in sources of names: files, and DNS for hosts.
///
/// For any other source in nsswitch.conf(5), a static glibc loads the host's module. That module
/// belongs to another glibc, and crashes the program. Call this before any thread starts.
pub fn use_built_in_services() {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    {
        use libc::{c_char, c_int};

        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }

        let databases = [
            (c"hosts", c"files dns"),
            (c"passwd", c"files"),
            (c"group", c"files"),
            (c"initgroups", c"files"),
            (c"services", c"files"),
        ];
        for (database, services) in databases {
            // SAFETY: both strings are terminated and static. The call fails only for an unknown
            // database or without memory.
            unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        }
    }
}
