//! The live view. Samples of the cluster are taken concurrently with the handling of keys and
//! signals, so a request that hangs delays neither.

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use crossterm::event::{self, Event};
use tokio::sync::mpsc;

use super::super::signals::stop_signal;
use super::controls::{Controls, Request, Scrolling};
use super::monitor::Monitor;
use super::screen;
use super::tables::Overview;
use super::terminal::Terminal;
use barnabas_admin::sampling::sample::Sample;
use barnabas_admin::sampling::sampler::Sampler;
use barnabas_os::{clock, tasks};

/// The longest delay before the second sample, which yields the first rates. It is also how often
/// the view checks whether a sample is late.
const SECOND: Duration = Duration::from_secs(1);

/// The number of keys that can wait to be handled.
const EVENTS_MAX: usize = 64;

/// Shows the cluster until a key or a signal ends the view. Fails if the first sample does, which
/// points to a wrong address or login.
pub(super) async fn run(
    sampler: Sampler,
    interval: Duration,
    monitor: Monitor,
    controls: Controls,
) -> Result<ExitCode, String> {
    let signalled = stop_signal()?;
    let mut terminal = Terminal::enter().map_err(terminal_failed)?;
    let events = read_events().map_err(terminal_failed)?;
    let (sender, samples) = mpsc::channel(1);
    let inputs = Inputs {
        events,
        samples,
        interval,
    };
    tokio::select! {
        biased;
        code = signalled => Ok(code),
        shown = show(&mut terminal, inputs, monitor, controls) => shown.map(|()| ExitCode::SUCCESS),
        () = Box::pin(take_samples(sampler, interval, sender)) => Ok(ExitCode::SUCCESS),
    }
}

struct Inputs {
    events: mpsc::Receiver<io::Result<Event>>,
    samples: mpsc::Receiver<Result<Sample, String>>,
    interval: Duration,
}

/// Redraws the screen after each terminal event and each sample, until a key quits.
async fn show(
    terminal: &mut Terminal,
    mut inputs: Inputs,
    mut monitor: Monitor,
    mut controls: Controls,
) -> Result<(), String> {
    let mut overview = Overview::new(&monitor, controls.selection);
    let mut sampled_at = clock::now();
    let mut scrolling = Scrolling::default();
    loop {
        // Keys that repeat faster than the screen is drawn must not pile up.
        if inputs.events.is_empty() {
            let age = clock::now().duration_since(sampled_at);
            let overdue = Some(age).filter(|age| *age > inputs.interval + SECOND);
            let frame = screen::render(&overview, controls, overdue, terminal.size());
            scrolling = frame.scrolling;
            terminal.draw(frame.lines).map_err(terminal_failed)?;
        }
        tokio::select! {
            biased;
            Some(event) = inputs.events.recv() => {
                let selection = controls.selection;
                let request = match event.map_err(terminal_failed)?.as_key_press_event() {
                    Some(key) => controls.press(key, scrolling),
                    None => Some(Request::Repaint),
                };
                match request {
                    Some(Request::Quit) => return Ok(()),
                    Some(Request::Repaint) => terminal.forget_screen(),
                    None if selection == controls.selection => {}
                    None => overview = Overview::new(&monitor, controls.selection),
                }
            }
            Some(sampled) = inputs.samples.recv() => {
                // A failure of the first sample ends the view. Later failures are shown on the
                // screen.
                monitor.update(if monitor.sample.is_none() { Ok(sampled?) } else { sampled });
                overview = Overview::new(&monitor, controls.selection);
                sampled_at = clock::now();
            }
            () = clock::sleep(SECOND) => {}
        }
    }
}

/// Sends a sample of the cluster every `interval`, until the receiver is dropped.
async fn take_samples(
    mut sampler: Sampler,
    interval: Duration,
    samples: mpsc::Sender<Result<Sample, String>>,
) {
    let mut period = interval.min(SECOND);
    loop {
        let started = clock::now();
        if samples.send(sampler.sample().await).await.is_err() {
            return;
        }
        // Pause for at least half a period, so that a slow cluster is not polled nonstop.
        clock::sleep_until((started + period).max(clock::now() + period / 2)).await;
        period = interval;
    }
}

/// Reads key presses and terminal resizes in a thread that lives until the process exits.
fn read_events() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, events) = mpsc::channel(EVENTS_MAX);
    tasks::spawn_thread(
        "keys",
        move || while sender.blocking_send(event::read()).is_ok() {},
    )?;
    Ok(events)
}

fn terminal_failed(why: io::Error) -> String {
    format!("the terminal cannot be used: {why}")
}
