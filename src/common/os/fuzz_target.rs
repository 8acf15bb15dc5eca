//! Runs the fuzz targets, which are unit tests in the modules `fuzz_targets_test` of the crates.
//!
//! As an ordinary test, a target gets its seeds and the inputs with which it has once failed. Under
//! `scripts/fuzz-targets`, its program is linked with libFuzzer, which then makes up the inputs.
#![expect(unsafe_code, reason = "libFuzzer has a C interface")]
#![expect(clippy::unwrap_used, reason = "only tests run this code")]

use std::cell::Cell;
use std::ffi::{CString, c_char, c_int, c_void};
use std::path::{Path, PathBuf};
use std::sync::{Once, OnceLock};
use std::{env, fs, panic, slice};

use nix::sys::signal::{SigSet, Signal};

/// Passes an input to a parser, and returns whether that has accepted it. It panics for a fault.
pub type Target = fn(&[u8]) -> bool;

type Callback = extern "C" fn(*const u8, usize) -> c_int;
type Driver = unsafe extern "C" fn(*mut c_int, *mut *mut *mut c_char, Callback) -> c_int;

/// It has a directory for each target that has found a fault.
const FINDINGS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../protocol-tests/fixtures/fuzz"
);
const SEPARATOR: &[u8] = b"\n--8<--\n";

static RUNNING_TARGET: OnceLock<Target> = OnceLock::new();

thread_local! {
    static HAS_PANICKED: Cell<bool> = const { Cell::new(false) };
}

/// `name` is that of the test. The target must accept each seed, so that no seed goes stale.
pub fn run(name: &str, seeds: &[Vec<u8>], target: Target) {
    assert!(!seeds.is_empty());
    for (nth, seed) in seeds.iter().enumerate() {
        let text = String::from_utf8_lossy(seed);
        assert!(call(target, seed), "seed {nth} is refused: {text:.300}");
    }
    let findings = Path::new(FINDINGS).join(name);
    if findings.exists() {
        replay(&findings, target);
    }
    let Some(corpus) = env::var_os("BARNABAS_FUZZ_CORPUS").map(PathBuf::from) else {
        return;
    };
    for (nth, seed) in seeds.iter().enumerate() {
        fs::write(corpus.join(format!("seed-{nth}")), seed).unwrap();
    }
    match env::var("BARNABAS_FUZZ_ARGUMENTS") {
        Ok(arguments) => run_libfuzzer(&arguments, target),
        // This is how the coverage of a corpus is measured.
        Err(_) => replay(&corpus, target),
    }
}

fn replay(directory: &Path, target: Target) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        println!("{}", path.display());
        call(target, &fs::read(path).unwrap());
    }
}

/// Fails for a panic of our code even if that was caught. The parser of Protobuf catches the panics
/// of its library, and would otherwise hide its own faults from the fuzzer.
fn call(target: Target, input: &[u8]) -> bool {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let file = info.location().map_or("", |it| it.file());
            // Our own sources have relative paths. The standard library panics for its caller.
            let is_in_library = Path::new(file).is_absolute() && !file.contains("/library/");
            HAS_PANICKED.set(HAS_PANICKED.get() || !is_in_library);
            print(info);
        }));
    });
    let is_accepted = target(input);
    assert!(!HAS_PANICKED.get(), "the target has caught a panic");
    is_accepted
}

/// Makes one input of several parts.
pub fn join(parts: &[&[u8]]) -> Vec<u8> {
    parts.join(SEPARATOR)
}

/// The first parts of an input. Missing ones are empty.
pub fn split<const N: usize>(mut input: &[u8]) -> [&[u8]; N] {
    std::array::from_fn(|_| {
        let mut windows = input.windows(SEPARATOR.len());
        let end = windows.position(|it| it == SEPARATOR);
        let (part, rest) = input.split_at(end.unwrap_or(input.len()));
        input = rest.get(SEPARATOR.len()..).unwrap_or_default();
        part
    })
}

/// Ends the process. `arguments` has one argument of libFuzzer on each line.
fn run_libfuzzer(arguments: &str, target: Target) {
    RUNNING_TARGET.set(target).unwrap();
    let arguments = ["fuzz-target"].into_iter().chain(arguments.lines());
    let mut arguments = Vec::from_iter(arguments.map(|it| CString::new(it).unwrap().into_raw()));
    let mut count = c_int::try_from(arguments.len()).unwrap();
    let mut list = arguments.as_mut_ptr();

    // SAFETY: the name is a C string. The lookup at run time spares other builds the library.
    let symbol = unsafe { libc::dlsym(libc::RTLD_DEFAULT, c"LLVMFuzzerRunDriver".as_ptr()) };
    assert!(
        !symbol.is_null(),
        "the program is not linked with libFuzzer"
    );
    // SAFETY: libFuzzer declares the function with this signature.
    let driver = unsafe { std::mem::transmute::<*mut c_void, Driver>(symbol) };
    // SAFETY: `list` has `count` C strings, which outlive the call.
    unsafe { driver(&raw mut count, &raw mut list, run_one_input) };
}

/// A panic cannot leave this function, so it aborts the process, and libFuzzer saves the input.
extern "C" fn run_one_input(data: *const u8, size: usize) -> c_int {
    // libFuzzer finds hangs with this signal, and ignores it on other threads. So the script blocks
    // it for the whole process, and it is unblocked only now that those threads have started.
    static UNBLOCKED: Once = Once::new();
    UNBLOCKED.call_once(|| SigSet::from(Signal::SIGALRM).thread_unblock().unwrap());
    // SAFETY: libFuzzer passes a buffer of this size, which it has allocated even if that is 0.
    let input = unsafe { slice::from_raw_parts(data, size) };
    call(*RUNNING_TARGET.get().unwrap(), input);
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "the target has caught a panic")]
    fn a_panic_that_the_parser_catches_is_a_fault() {
        call(|input| panic::catch_unwind(|| input[1]).is_ok(), b"a");
    }

    #[test]
    fn an_input_is_split_into_the_parts_of_which_it_was_made() {
        let input = join(&[b"a", b"", b"c\n"]);
        assert_eq!(split(&input), [&b"a"[..], b"", b"c\n", b""]);
    }
}
