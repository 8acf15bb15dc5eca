//! Collects the warnings of a function in place of logging them.

use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, SubscriberExt};

use super::line::{Line, Value};

/// Runs a function, and returns its result with the warnings and errors that it has logged on this
/// thread. Their texts are not escaped.
pub fn collect_warnings<T>(function: impl FnOnce() -> T) -> (T, Vec<String>) {
    let collector = Collector::default();
    let subscriber = tracing_subscriber::registry()
        .with(LevelFilter::WARN)
        .with(collector.clone());
    let result = tracing::subscriber::with_default(subscriber, function);
    let warnings = std::mem::take(&mut *collector.0.lock());
    (result, warnings)
}

#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<String>>>);

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = Line::of_event(event);
        let mut text = line.message;
        for (name, value) in line.fields {
            let (Value::Literal(value) | Value::String(value) | Value::Formatted(value)) = value;
            text += &format!(" ({name}: {value})");
        }
        self.0.lock().push(text);
    }
}
