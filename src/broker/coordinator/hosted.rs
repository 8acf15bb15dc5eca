//! What a state machine must provide to run in the runtime of coordinators.

use super::entry::{JournalEntry, StoredRecord};
use barnabas_base::logging::error;
use barnabas_state_machine::handle::WeakHandle;
use barnabas_state_machine::{Machine, Now};

const LOGGER: &str = "barnabas::coordinator::hosted";

/// A state machine that keeps its records in the partitions of an internal topic.
pub trait Hosted:
    Machine<
        Record = JournalEntry<Self::Stored>,
        Event: Clone + Send + 'static,
        Response: Send,
        Effect: Send,
    > + Send
{
    /// The type of the records in the internal topic.
    type Stored: StoredRecord + Send + Sync + 'static;

    /// What effects need in order to run.
    type EffectContext: Clone + Send + Sync + 'static;

    /// The internal topic.
    const TOPIC: &'static str;

    /// What the state machines contain, for log messages.
    const CONTENT: &'static str;

    /// Announces the offset of the first record that is replayed next, while the log is loaded.
    fn begin_loading_batch(&mut self, _offset: i64) {}

    /// Starts all timers after the log was replayed. This writes no records.
    fn finish_loading(&mut self, now: Now);

    /// Runs an effect without blocking. Its results are sent to `machine`.
    fn perform(effect: Self::Effect, machine: &WeakHandle<Self>, context: &Self::EffectContext);

    /// Logs that a change is late, although the requests after it assume that it was applied.
    fn log_late_change(_change: &Self::Event) {
        error!("a change of all {} is not applied yet", Self::CONTENT);
    }
}
