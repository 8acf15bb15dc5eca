//! Unmaps the code that the start has used.
//!
//! For each page of code that a process touches, the kernel maps 64 KiB or more around it. The start
//! runs a little of nearly every module, so most of the binary then counts as resident, although the
//! node never runs it again. Unmapping frees no memory by itself: the pages become ordinary page
//! cache, which the kernel may reuse first, and requests map the code that they need again.
#![expect(unsafe_code, reason = "no crate has a safe madvise(2)")]

use std::convert::Infallible;
use std::fs;
use std::ops::Range;
use std::time::Duration;

use super::clock;

/// The tasks of a start go on for a moment after it, and would map their code again. The first
/// requests would also be delayed by some milliseconds.
const DELAY: Duration = Duration::from_millis(50);

/// Unmaps the code once, shortly after a start. The future never completes.
pub(crate) async fn release_after_start() -> Infallible {
    clock::sleep(DELAY).await;
    release();
    std::future::pending().await
}

/// Unmaps the code and the constants of the binary and its libraries.
fn release() {
    let mappings = fs::read_to_string("/proc/self/smaps").unwrap_or_default();
    for range in unchanged_code(&mappings) {
        let start = std::ptr::without_provenance_mut(range.start);
        // SAFETY: the range is a read-only mapping of a file without pages of its own, so the next
        // access finds the same bytes. This process unloads no library. A failure changes nothing.
        unsafe { libc::madvise(start, range.len(), libc::MADV_DONTNEED) };
    }
}

/// The ranges in the text of `/proc/self/smaps` that have code or constants, and equal their file.
/// A relocation, the breakpoint of a debugger or an unpacker would make a page differ.
fn unchanged_code(smaps: &str) -> Vec<Range<usize>> {
    let (mut ranges, mut candidate) = (Vec::new(), None);
    for line in smaps.lines() {
        let (first, rest) = line.split_once(' ').unwrap_or_default();
        match first {
            "Anonymous:" | "Swap:" if rest.trim() != "0 kB" => candidate = None,
            // This line follows `Anonymous`.
            "Swap:" => ranges.extend(candidate.take()),
            _ if first.ends_with(':') => {}
            _ => candidate = code_range(first, rest),
        }
    }
    ranges
}

fn code_range(addresses: &str, rest: &str) -> Option<Range<usize>> {
    let mut fields = rest.split_whitespace();
    let (permissions, offset, path) = (fields.next()?, fields.next()?, fields.nth(2)?);
    let is_code = permissions == "r-xp" || (permissions == "r--p" && offset == "00000000");
    let (start, end) = addresses.split_once('-')?;
    let [start, end] = [start, end].map(|it| usize::from_str_radix(it, 16).ok());
    (is_code && path.starts_with('/')).then_some(start?..end?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_that_equals_its_file_is_unmapped() {
        let mappings = [
            ("10-20 r--p 00000000 fe:00 7 /bin/b", 0, 0),
            ("20-30 r-xp 00001000 fe:00 7 /bin/b", 0, 0),
            ("30-40 r--p 00002000 fe:00 7 /bin/b", 0, 0),
            ("40-50 rw-p 00000000 fe:00 7 /bin/b", 0, 0),
            ("50-60 r-xp 00001000 fe:00 8 /lib/debugged", 4, 0),
            ("60-70 r-xp 00001000 fe:00 9 /lib/swapped", 0, 4),
            ("70-80 r-xp 00000000 00:00 0", 0, 0),
            ("80-90 r-xp 00000000 00:00 0 [vdso]", 0, 0),
        ];
        let text = |(head, own, swapped)| {
            format!(
                "{head}\nRss:   64 kB\nAnonymous:   {own} kB\nSwap:   {swapped} kB\nVmFlags: rd\n"
            )
        };
        let smaps = mappings.map(text).concat();
        assert_eq!(unchanged_code(&smaps), [0x10..0x20, 0x20..0x30]);
        let own = unchanged_code(&fs::read_to_string("/proc/self/smaps").unwrap());
        let function = (release as fn()) as usize;
        assert!(own.iter().any(|range| range.contains(&function)));
    }
}
