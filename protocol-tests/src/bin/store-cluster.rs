//! Stores a cluster of the binary in `BARNABAS_BIN`, for `scripts/release-folder`.

use std::process::ExitCode;

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [directory] if !directory.starts_with('-') => {
            let directory = std::path::absolute(directory).expect("the path is not empty");
            protocol_tests::stored_cluster::store(&directory);
            ExitCode::SUCCESS
        }
        _ => {
            eprintln!("usage: BARNABAS_BIN=BINARY store-cluster DIRECTORY");
            ExitCode::from(2)
        }
    }
}
