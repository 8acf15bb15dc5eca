//! The procedures of `docs/operate/procedures.md`, run from the text of that page.

mod second {
    mod the_commands_of_the_page_work;
}

mod release {
    mod clusters_change_under_load;
}
