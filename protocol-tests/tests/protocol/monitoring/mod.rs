//! The alert rules and the dashboard of `docker/`, in a real Prometheus.

mod alerts_fire_for_their_faults;
mod clients;
pub(crate) mod console_page;
mod dashboard;
mod monitoring_files_agree;
mod prometheus_shows_a_known_load;
