//! Finds out whether a topic had a predecessor of the same name. Clients create a deleted topic again
//! at once, and the newest cut, or restore point, then has only that new one.

use super::source::Source;
use super::text::{print, time};
use barnabas_backup::catalog::CutName;
use barnabas_backup::restoring::Selection;
use barnabas_base::TopicId;
use barnabas_base::units::counted;

/// A topic as one cut has it.
#[derive(Clone, Copy)]
struct Sighting {
    cut: CutName,
    id: TopicId,
    partitions: usize,
    offsets: i64,
}

impl Sighting {
    fn of(selection: &Selection<'_>) -> Option<Self> {
        let logs = &selection.logs;
        Some(Self {
            cut: selection.cut.name(),
            id: logs.first()?.partition.id,
            partitions: logs.len(),
            offsets: logs.iter().map(|it| it.copy.end - it.log_start).sum(),
        })
    }
}

/// Names the predecessor of the selected topic. Fails if only that one has records.
pub(super) async fn check(source: &Source<'_>, selection: &Selection<'_>) -> Result<(), String> {
    let Some(chosen) = Sighting::of(selection) else {
        return Ok(());
    };
    let name = &selection.logs[0].partition.name;
    let search = Search {
        source,
        name,
        cuts: source.choices(),
    };
    let Some(earlier) = search.predecessor(chosen).await else {
        return Ok(());
    };
    let advice = format!(
        "an earlier topic {name}, with {} and {}, was deleted before this one was created. To restore that, add --at {}",
        counted(earlier.partitions, "partition"),
        counted(earlier.offsets.try_into().unwrap_or(0_usize), "offset"),
        time(earlier.cut.time_ms)
    );
    if chosen.offsets == 0 && earlier.offsets > 0 {
        return Err(format!(
            "this topic is empty, but {advice}. For the empty one, add --at {}",
            time(chosen.cut.time_ms)
        ));
    }
    print(&format!("Note that {advice}"));
    Ok(())
}

/// A backup has thousands of cuts, so this reads only a few dozen. It can miss a short-lived topic.
struct Search<'a> {
    source: &'a Source<'a>,
    name: &'a str,
    /// Newest first.
    cuts: Vec<CutName>,
}

impl Search<'_> {
    /// The last cut with an earlier topic of the same name.
    async fn predecessor(&self, chosen: Sighting) -> Option<Sighting> {
        let start = self.cuts.iter().position(|it| *it == chosen.cut)?;
        // The first cut, going back, that lacks the chosen topic.
        let mut range = start + 1..self.cuts.len();
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            match self.look(middle).await {
                Some(it) if it.id == chosen.id => range.start = middle + 1,
                Some(_) | None => range.end = middle,
            }
        }
        // Steps of growing size find any topic of that name, and bisection then its last cut.
        let last = self.cuts.len() - 1;
        let mut without = range.start;
        let mut with = without.min(last);
        let mut found = loop {
            match self.look(with).await.filter(|it| it.id != chosen.id) {
                Some(found) => break found,
                None if with == last => return None,
                None => without = with + 1,
            }
            with = last.min(2 * with - range.start + 1);
        };
        while without < with {
            let middle = without.midpoint(with);
            match self.look(middle).await.filter(|it| it.id != chosen.id) {
                Some(later) => (found, with) = (later, middle),
                None => without = middle + 1,
            }
        }
        Some(found)
    }

    /// A cut that cannot be read counts as lacking the topic, since this search only gives advice.
    async fn look(&self, index: usize) -> Option<Sighting> {
        let cut = self.source.archive.read_cut(self.cuts[index]).await.ok()?;
        Sighting::of(&Selection::new(&cut, Some(self.name)))
    }
}
