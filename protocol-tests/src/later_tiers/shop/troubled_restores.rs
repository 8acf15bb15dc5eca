//! What goes wrong while the shop is restored from its backup. Each trouble ends with a restore that
//! the manual's command can finish.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::Shop;
use crate::link::Link;
use crate::process::RunningProgram;
use crate::random::SeededRandom;
use crate::wait::{LIMIT, pause, wait_until};

const RESTORE: &str = "exec barnabas restore --config /etc/barnabas/server.properties --execute";
const BACKUP: &str = "shop/backup";
/// The delay of each request, which makes the download last long enough to be interrupted.
const DELAY: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub enum Trouble {
    None,
    /// The command is killed twice.
    Kills,
    StoreIsAway(Duration),
    /// The last object with records is gone, so the restore goes back to an earlier cut.
    RemovedObject,
}

impl Trouble {
    /// Restores the shop on the controller `id`, but starts no node. Returns the output of the last
    /// command.
    pub(super) fn restore(self, shop: &mut Shop, id: i32, random: &mut SeededRandom) -> String {
        shop.machines.list_voters();
        match self {
            Self::None => shop.machines.restore_first_controller(id),
            Self::Kills => {
                for _ in 0..2 {
                    let (command, _link) = start_loading(shop, id);
                    pause(Duration::from_millis(random.next_u64() % 100));
                    command.signal(Signal::SIGKILL);
                    if command.wait_for_exit(LIMIT).success() {
                        return command.output();
                    }
                }
                let output = shop.machines.restore_first_controller(id);
                assert!(output.contains("This continues the restore"), "{output}");
                output
            }
            Self::StoreIsAway(time) => {
                let (command, link) = start_loading(shop, id);
                link.cut();
                pause(time);
                link.set_delay(Duration::ZERO);
                link.restore();
                let status = command.wait_for_exit(LIMIT);
                assert!(status.success(), "{}", command.output());
                command.output()
            }
            Self::RemovedObject => {
                remove_last_pack(shop);
                let refusal = shop.machines.ask_on(id, &format!("! ({RESTORE})"));
                let (_, flag) = refusal.split_once("Choose it with ").expect(&refusal);
                shop.machines.ask_on(id, &format!("{RESTORE} {flag}"))
            }
        }
    }
}

/// Starts a restore that reaches the store through a slow link, and waits until it downloads.
fn start_loading(shop: &Shop, id: i32) -> (RunningProgram, Link) {
    let link = Link::to(&shop.store.address());
    link.set_delay(DELAY);
    let endpoint = format!("remote.log.storage.s3.endpoint=http://{}", link.address());
    let line = format!("{RESTORE} --override {endpoint}");
    let command = shop.machines.start(id, &line);
    wait_until("the restore downloads", || {
        let is_loading = command.output().contains("Loaded");
        assert!(
            is_loading || command.exit().is_none(),
            "{}",
            command.output()
        );
        is_loading
    });
    (command, link)
}

/// Removes an object of the last round that has written records and a complete cut.
fn remove_last_pack(shop: &Shop) {
    let packs = shop.store.names_in(&format!("{BACKUP}/packs"));
    let cuts = shop.store.names_in(&format!("{BACKUP}/cuts"));
    let mut complete = cuts.iter().rev().filter(|it| it.ends_with(".complete"));
    let pack = complete.find_map(|cut| {
        let (round, _) = cut.rsplit_once('-')?;
        packs.iter().find(|it| it.starts_with(round))
    });
    shop.store
        .delete(&format!("{BACKUP}/packs/{}", pack.unwrap()));
}
