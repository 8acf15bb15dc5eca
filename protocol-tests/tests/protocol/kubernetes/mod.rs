//! The Helm chart and its page.

mod backlog;
mod installation;

mod second {
    mod the_api_server_accepts_the_chart;
    mod the_chart_renders;
}

mod release {
    mod pods_follow_the_page;
    mod the_mirror_runs_in_a_pod;
    mod the_shop_stays_open;
}
