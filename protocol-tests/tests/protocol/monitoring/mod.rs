//! The alert rules and the dashboard of `docker/`, in a real Prometheus.

mod clients;
mod dashboard;

pub(crate) mod second {
    mod alerts_fire_for_their_faults;
    mod batch_figures_agree;
    pub(crate) mod console_page;
    mod monitoring_files_agree;
    mod prometheus_shows_a_known_load;
    mod the_console_shows_lost_records;
    mod the_console_shows_the_mirror;
}
