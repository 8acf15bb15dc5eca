//! One cluster with every feature on; `protocol_tests::shop` describes it.

mod second {
    mod procedures_keep_the_shop_open;
    mod the_backup_outlasts_all_disks;
    mod the_console_works_behind_nginx;
}

mod release {
    mod nodes_do_not_grow_with_age;
    mod the_checker_finds_damage;
    mod the_mirror_moves_the_shop;
}

mod release_alone {
    mod power_cuts_take_at_most_tails;
}
