//! The sources in which the C library looks up host names.

/// Restricts a static binary to `/etc/hosts` and DNS, which glibc has built in. For other sources
/// in `/etc/nsswitch.conf` it would load modules of the machine, and those of another glibc can
/// crash it.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no safe function configures the resolver")]
pub fn avoid_shared_libraries() {
    use std::ffi::{c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    if cfg!(target_feature = "crt-static") {
        // SAFETY: the declaration is that of nss.h, and both strings are static and end with a
        // zero.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}

/// Other C libraries load no modules.
#[cfg(not(target_env = "gnu"))]
pub fn avoid_shared_libraries() {}
