//! The backtrace of a panic, in a form that can be read even if the binary is stripped.
//!
//! For a stripped binary, Rust prints `<unknown>` for each frame. Its long form adds the addresses
//! in memory, but these differ with each start, because the kernel loads the binary at a random
//! place. So the frames are printed with their addresses in the file, which `addr2line` resolves
//! with the file of symbols of the release.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::path::Path;
use std::sync::LazyLock;

use barnabas_os::disk::{Disk, OpenMode};

/// What Rust prints in place of the name of a function.
const UNKNOWN: &str = "<unknown>";

/// The key of the entry point in the auxiliary vector, see getauxval(3).
const AT_ENTRY: u64 = 9;

/// The position of the entry point in the header of a 64-bit ELF file, see elf(5).
const ENTRY_POSITION: u64 = 24;

static LOAD_OFFSET: LazyLock<Option<u64>> = LazyLock::new(load_offset);

/// Finds the load offset ahead of time, if backtraces are turned on. That opens files, which a
/// panic may be unable to do: its thread may not be allowed to block, or no descriptor may be left.
pub(crate) fn prepare() {
    if Backtrace::capture().status() == BacktraceStatus::Captured {
        LazyLock::force(&LOAD_OFFSET);
    }
}

/// Returns the lines of a backtrace: Rust's own if it has names, and otherwise one address a frame.
pub(crate) fn lines(backtrace: &Backtrace) -> Vec<String> {
    let text = backtrace.to_string();
    let is_stripped = text.lines().next().is_some_and(|it| it.ends_with(UNKNOWN));
    if is_stripped && let Some(load_offset) = *LOAD_OFFSET {
        with_file_addresses(&format!("{backtrace:#}"), load_offset)
    } else {
        text.lines().map(str::to_owned).collect()
    }
}

/// Rewrites each frame without a name in the long form of a backtrace.
fn with_file_addresses(long_form: &str, load_offset: u64) -> Vec<String> {
    let rewrite = |line| with_file_address(line, load_offset).unwrap_or_else(|| line.to_owned());
    long_form.lines().map(rewrite).collect()
}

/// Turns a line such as `3: 0x7f1200001a2c - <unknown>` into `3: barnabas+0x1a2b`.
fn with_file_address(line: &str, load_offset: u64) -> Option<String> {
    let frame = line.strip_suffix(UNKNOWN)?.strip_suffix(" - ")?;
    let (number, address) = frame.split_once(':')?;
    let address = u64::from_str_radix(address.trim().strip_prefix("0x")?, 16).ok()?;
    // A frame has the address to which its call returns. If the call never returns, as with a panic,
    // that can already be the first byte of the next function. The byte before it is in the call.
    let in_file = address.checked_sub(load_offset + 1)?;
    Some(format!("{number}: barnabas+{in_file:#x}"))
}

/// The difference between an address in memory and the same address in the file of the binary. It
/// is 0 for a binary that is not position-independent, and `None` on a system without `/proc`.
fn load_offset() -> Option<u64> {
    entry_point_in_memory()?.checked_sub(entry_point_in_file()?)
}

fn entry_point_in_memory() -> Option<u64> {
    let vector = Disk.read(Path::new("/proc/self/auxv")).ok()?;
    let (words, _) = vector.as_chunks();
    let (pairs, _) = words.as_chunks();
    pairs.iter().find_map(|&[key, value]| {
        (u64::from_ne_bytes(key) == AT_ENTRY).then_some(u64::from_ne_bytes(value))
    })
}

fn entry_point_in_file() -> Option<u64> {
    let file = Disk
        .open(Path::new("/proc/self/exe"), OpenMode::Read)
        .ok()?;
    let mut entry_point = [0; 8];
    file.read_exact_at(&mut entry_point, ENTRY_POSITION).ok()?;
    Some(u64::from_ne_bytes(entry_point))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_without_a_name_gets_the_address_of_its_call_in_the_file() {
        let long_form = [
            "   0:     0x7f1200001a2c - <unknown>",
            "   1:     0x7f3400000010 - __libc_start_main",
            "   2:                0x0 - <unknown>",
        ];
        assert_eq!(
            with_file_addresses(&long_form.join("\n"), 0x7f12_0000_0000),
            ["   0: barnabas+0x1a2b", long_form[1], long_form[2]]
        );
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_load_offset_leads_from_a_function_to_its_place_in_the_file() {
        let in_memory = load_offset as *const () as u64;
        let in_file = in_memory - load_offset().unwrap();
        let binary = std::env::current_exe().unwrap();
        assert!(in_file < Disk.file_len(&binary).unwrap().unwrap());
    }
}
