//! Reads the options of a node from its file, its environment and its command line.
//!
//! `barnabas_config` declares and parses the options without any I/O. This crate collects their
//! values, and logs warnings about those that are probably mistaken. Every command that takes the
//! options of a node reads them here, so that it sees the same values as the node.
//!
//! - `loading`: collects the settings from their three sources, and parses them.
//! - `shortcuts`: the flags of `barnabas start` that stand for the most common options.

mod loading;
mod shortcuts;

pub use self::loading::{
    LoadedConfig, StartArgs, collect_settings, load_completed_config, load_config, load_file,
    parse_override, parse_settings, replace_placeholders, variables,
};
pub use self::shortcuts::Shortcuts;
