//! The procedures of `docs/operate/procedures.md`, run from the text of that page.

mod clusters_change_under_load;
mod the_commands_of_the_page_work;
