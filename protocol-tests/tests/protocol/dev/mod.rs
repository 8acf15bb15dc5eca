//! `barnabas dev` and its control API.

mod nodes_stop_and_start;
