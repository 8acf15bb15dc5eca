//! Real threads run busy tasks, while the mode changes and threads are replaced at random moments.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use super::WorkerPool;
use crate::clock;
use crate::net::connected_sockets;
use crate::random::TestRng;
use crate::tasks::spawn_blocking;
use crate::testkit::stress_seeds;
use crate::wake_ups;

const PAIRS: usize = 12;
const STEPS: u64 = 150;

#[tokio::test]
async fn stress_loses_no_task_wake_up_timer_socket_event_or_job() {
    for seed in stress_seeds() {
        let pool = WorkerPool::start("stressed").unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let disturber = thread::spawn({
            let pool = pool.clone();
            let is_over = is_over.clone();
            move || disturb(&pool, &is_over, TestRng(seed))
        });
        let mut rng = TestRng(seed);
        let pairs = (0..PAIRS).map(|_| run_pair(&pool, TestRng(rng.next_u64())));
        let finished = clock::timeout(Duration::from_secs(120), join_all(pairs)).await;
        is_over.store(true, Ordering::Relaxed);
        disturber.join().unwrap();
        assert!(finished.is_ok(), "seed {seed}: a task is stuck");
    }
}

fn disturb(pool: &WorkerPool, is_over: &AtomicBool, mut rng: TestRng) {
    while !is_over.load(Ordering::Relaxed) {
        let worker = &pool.workers[rng.next_below(pool.count())];
        if rng.chance_one_in(3) {
            worker.replace_thread(worker.state.lock()).unwrap();
        } else {
            worker.thread().load.set_spread(rng.chance_one_in(2));
        }
        thread::park_timeout(Duration::from_micros(rng.next_below(3000) as u64));
    }
}

/// One task sends numbers through a socket, and another returns them through a channel.
async fn run_pair(pool: &WorkerPool, mut rng: TestRng) {
    let (mut near, mut far) = connected_sockets().await;
    let (echo, mut echoes) = mpsc::channel(1);
    let (end, has_ended) = oneshot::channel();
    let mut own_rng = TestRng(rng.next_u64());
    pool.next_worker().spawn(Box::pin(async move {
        while let Ok(number) = far.read_u64().await {
            wait_somehow(&mut own_rng).await;
            wake_ups::hold();
            echo.send(number).await.unwrap();
        }
    }));
    pool.next_worker().spawn(Box::pin(async move {
        for number in 0..STEPS {
            near.write_u64(number).await.unwrap();
            wait_somehow(&mut rng).await;
            assert_eq!(echoes.recv().await, Some(number));
        }
        end.send(()).unwrap();
    }));
    has_ended.await.expect("the task is not dropped");
}

async fn wait_somehow(rng: &mut TestRng) {
    let pause = Duration::from_micros(rng.next_below(300) as u64);
    match rng.next_below(5) {
        0 => clock::sleep(pause).await,
        1 => assert_eq!(spawn_blocking(|| 7).await.unwrap(), 7),
        2 => tokio::task::yield_now().await,
        // This blocks the thread within a poll.
        3 => thread::park_timeout(pause),
        _ => {}
    }
}
