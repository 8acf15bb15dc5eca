use std::pin::pin;

use futures_util::FutureExt;

use super::*;
use barnabas_security::session::ListenerKind;

/// The memory of the test process is far below a quarter of the node, so the capacity is 16 parts.
const PART: usize = 1 << 32;
const ANN: Holder = Holder(1);
const BOB: Holder = Holder(2);

fn account() -> (Arc<MemoryAccount>, Session) {
    let session = Session::without_connection("L", ListenerKind::Broker, Principal::ANONYMOUS);
    (MemoryAccount::new(32 * PART), session)
}

fn try_reserve(
    account: &Arc<MemoryAccount>,
    holder: Holder,
    bytes: usize,
    purpose: Purpose,
) -> Option<Reservation> {
    let mut reservation = account.reservation(holder);
    reservation.try_grow(bytes, purpose).then_some(reservation)
}

/// Reserves one part after the other.
fn fill(account: &Arc<MemoryAccount>, purpose: Purpose) -> Vec<Reservation> {
    Vec::from_iter(std::iter::from_fn(|| {
        try_reserve(account, ANN, PART, purpose)
    }))
}

#[tokio::test]
async fn each_purpose_fills_its_level_and_one_more() {
    for (purpose, parts) in [
        (Purpose::WriteToSlowDisk, 12),
        (Purpose::Frame, 13),
        (Purpose::Execution, 15),
        (Purpose::FrameBesideSlowDisk, 16),
    ] {
        let (account, _) = account();
        assert_eq!(fill(&account, purpose).len(), parts, "{purpose:?}");
        assert_eq!(account.stats().used, 0);
    }
}

#[tokio::test]
async fn small_requests_wait_only_for_responses() {
    let (account, _) = account();
    let _all = [
        Purpose::Frame,
        Purpose::Execution,
        Purpose::FrameBesideSlowDisk,
    ]
    .map(|it| fill(&account, it));
    let is_admitted = || try_reserve(&account, ANN, PART, Purpose::SmallRequest).is_some();
    let mut kept = KeptMemory::new(account.clone(), ANN);
    for (parts, expected) in [(4, true), (5, false), (0, true)] {
        kept.set(9 * PART, parts * PART);
        assert_eq!(is_admitted(), expected, "{parts}");
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_are_served_in_their_order_with_nodes_first() {
    let (account, session) = account();
    let _of_nodes = try_reserve(&account, Holder::NODES, 8 * PART, Purpose::Frame).unwrap();
    let mut held = fill(&account, Purpose::Frame);
    let order = Mutex::new(Vec::new());
    let served = Mutex::new(Vec::new());
    let wait = async |name, holder, bytes| {
        let mut reservation = account.reservation(holder);
        reservation.grow(bytes, &session, || Purpose::Frame).await;
        order.lock().push(name);
        served.lock().push(reservation);
    };
    let release = async {
        clock::sleep(10 * CHECK_INTERVAL).await;
        assert_eq!((account.stats().waiters, order.lock().len()), (3, 0));
        while held.pop().is_some() {
            clock::sleep(CHECK_INTERVAL / 10).await;
        }
    };
    tokio::join!(biased; wait("large", ANN, 2 * PART), wait("small", ANN, PART / 4 * 3), wait("node", Holder::NODES, PART), release);
    assert_eq!(*order.lock(), ["node", "large", "small"]);
    assert_eq!((account.stats().waiters, account.stats().waits), (0, 3));
}

#[tokio::test]
async fn a_cancelled_wait_keeps_its_place() {
    let (account, session) = account();
    let mut held = fill(&account, Purpose::WriteToSlowDisk);
    let purpose = || Purpose::WriteToSlowDisk;
    let [mut first, mut second] = [(); 2].map(|()| account.reservation(ANN));
    assert!(first.grow(PART, &session, purpose).now_or_never().is_none());
    let mut second = pin!(second.grow(PART, &session, purpose));
    assert!((&mut second).now_or_never().is_none());
    held.pop();
    assert!(first.grow(PART, &session, purpose).now_or_never().is_some());
    assert!(second.now_or_never().is_none());
}

#[tokio::test(start_paused = true)]
async fn unfinished_frames_that_fill_the_account_end_one_by_one() {
    let (account, session) = account();
    let finish = async |mut frame: Reservation| {
        for total in [4 * PART, 20 * PART] {
            frame.grow(total, &session, || Purpose::Frame).await;
        }
        assert!(account.stats().used <= 32 * PART);
        let mut execution = account.reservation(ANN);
        execution
            .grow(20 * PART, &session, || Purpose::Execution)
            .await;
    };
    let all =
        futures_util::future::join_all(fill(&account, Purpose::Frame).into_iter().map(finish));
    clock::timeout(60 * CHECK_INTERVAL, all).await.unwrap();
    assert_eq!(account.stats().used, 0);
}

#[tokio::test]
async fn a_user_who_fills_the_account_delays_neither_a_light_user_nor_the_nodes() {
    let (account, _) = account();
    let _held = fill(&account, Purpose::Frame);
    let admits = |holder, bytes| try_reserve(&account, holder, bytes, Purpose::Frame).is_some();
    assert!(!admits(ANN, 1) && admits(BOB, PART / 2) && !admits(BOB, PART));
    assert!(admits(Holder::NODES, 8 * PART) && !admits(Holder::NODES, 9 * PART));
}

#[tokio::test(start_paused = true)]
async fn a_waiter_changes_its_queue_when_a_disk_becomes_slow() {
    let (account, session) = account();
    let _held = fill(&account, Purpose::Frame);
    let slow_from = clock::now() + 3 * CHECK_INTERVAL;
    let purpose = || {
        if clock::now() < slow_from {
            Purpose::Frame
        } else {
            Purpose::FrameBesideSlowDisk
        }
    };
    let mut reservation = account.reservation(ANN);
    let grown = reservation.grow(PART, &session, purpose);
    // Each release wakes the first waiter.
    let other_requests = async {
        for _ in 0..50 {
            clock::sleep(CHECK_INTERVAL / 10).await;
            try_reserve(&account, BOB, 1, Purpose::SmallRequest);
        }
    };
    tokio::select! {
        () = grown => {}
        () = other_requests => panic!("it still waits"),
    }
    assert!(clock::now() >= slow_from);
}

#[tokio::test]
async fn unread_responses_stop_their_user_and_not_the_small_requests_of_others() {
    let (account, _) = account();
    let mut kept = KeptMemory::new(account.clone(), ANN);
    let admits = |holder| try_reserve(&account, holder, 100, Purpose::SmallRequest).is_some();
    for (parts, expected) in [
        (8, [true, true, false]),
        (9, [false, true, false]),
        (21, [false, true, true]),
    ] {
        kept.set(0, parts * PART);
        assert_eq!(
            [admits(ANN), admits(BOB), account.is_overrun(8 * PART)],
            expected,
            "{parts}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_frames_of_waiting_requests_do_not_keep_the_first_from_exceeding_its_level() {
    let (account, session) = account();
    let mut frames = KeptMemory::new(account.clone(), ANN);
    frames.set(10 * PART, 0);
    let mut first = account.reservation(ANN);
    let grown = first.grow(10 * PART, &session, || Purpose::Execution);
    clock::timeout(3 * CHECK_INTERVAL, grown).await.unwrap();
}

#[test]
fn stored_state_leaves_less_for_requests() {
    let capacity = |other| capacity_beside(other, 240);
    assert_eq!([0, 60, 100, 240].map(capacity), [120, 120, 80, 40]);
}
