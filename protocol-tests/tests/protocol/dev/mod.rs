//! `barnabas dev` and its control API.

mod clients_meet_injected_faults;
mod faults_hit_what_they_match;
mod nodes_stop_and_start;
