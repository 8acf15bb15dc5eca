//! The fuzz target for the objects of a backup, and for their names.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bytes::Bytes;

use crate::archive::Slice;
use crate::catalog::{self, Catalog};
use crate::cut::{self, Cut, CutId, LogCopy, OwnPack, Pack, SavedLog, SavedMetadata, Tail};
use crate::difference::Difference;
use crate::key::Key;
use crate::restoring::job::JobName;
use barnabas_base::{NodeId, TopicId, Uuid};
use barnabas_metadata::record::{PartitionRecord, Record, TopicRecord};
use barnabas_metadata::remote_segments::RemoteLogSegmentMetadataRecord;
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::fuzz_target;

const NOW_MS: i64 = 1_000_000;

static KEY: LazyLock<Key> = LazyLock::new(|| Key::derive(&[b'k'; 32], "key").unwrap());

fn first_cut() -> Cut {
    let id = CutId {
        generation: 0,
        epoch: 1,
        number: 2,
    };
    let pack = Pack {
        cut: id,
        id: Uuid::ONE,
        objects: 1,
        bytes: 100,
    };
    let own = OwnPack {
        pack,
        end: 20,
        ..OwnPack::default()
    };
    let tail = Tail {
        id: Uuid::ONE,
        ..Tail::default()
    };
    let remote = RemoteLogSegmentMetadataRecord {
        end_offset: 9,
        ..RemoteLogSegmentMetadataRecord::default()
    };
    let log = SavedLog {
        log_start: 10,
        remote: vec![remote],
        copy: LogCopy {
            end: 30,
            own: vec![own],
            tail,
            ..LogCopy::empty_at(10)
        },
        ..SavedLog::default()
    };
    let topic = Record::Topic(TopicRecord {
        name: "t".into(),
        topic_id: TopicId(Uuid::ONE),
    });
    let partition = Record::Partition(PartitionRecord {
        topic_id: TopicId(Uuid::ONE),
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        ..PartitionRecord::default()
    });
    let records = [topic, partition];
    Cut {
        id,
        time_ms: NOW_MS - 1,
        is_complete: true,
        metadata: Vec::from(records.map(|it| it.encode(MetadataVersion::NEWEST).into())),
        logs: vec![log],
        shared: vec![pack],
        ..Cut::default()
    }
}

#[test]
fn backup_objects() {
    let cut = first_cut();
    let mut later = cut.clone();
    later.logs.push(SavedLog::default());
    later.lost_objects.push(cut.shared[0].key(0));
    let mut pack = Vec::new();
    let slice = Slice {
        tail: Uuid::ONE,
        offsets: 20..30,
        batches: Bytes::from_static(b"batches"),
    };
    slice.append_to(&mut pack);
    let names = format!(
        "{}\n{}\nbackup/restores/0001-0000",
        cut.name(),
        cut.shared[0].key(0)
    );
    let seeds = [
        cut::encode(&cut),
        cut::encode(&Difference::between(&cut, &later)),
        pack,
        names.into_bytes(),
        KEY.seal("name", b"content".to_vec()),
    ];
    fuzz_target::run("backup_objects", &seeds, read_object);
}

/// Reads the input as an encrypted object, as the content of each kind of object, and as a listing.
fn read_object(input: &[u8]) -> bool {
    let opened = KEY.open("name", input.to_vec()).ok();
    assert!(opened.as_ref().is_none_or(|it| it == b"content"));
    let has_slice = Slice::take(&mut Bytes::copy_from_slice(input)).is_some();
    let whole = cut::decode::<Cut>(input).ok();
    let difference = cut::decode::<Difference>(input).ok();
    let completed = difference.and_then(|it| it.apply_to(&first_cut()));
    let has_cut = whole.is_some_and(use_cut) | completed.is_some_and(use_cut);
    opened.is_some() | has_slice | has_cut | read_listing(input)
}

fn use_cut(mut cut: Cut) -> bool {
    let base = first_cut();
    let stored = Difference::between(&base, &cut);
    assert_eq!(stored.apply_to(&base).as_ref(), Some(&cut));
    let catalog = Catalog::new(NOW_MS, [(base.shared[0].key(0), 100)]);
    let has_packs = cut.packs().all(|it| catalog.check(it).is_ok());
    let has_no_gap = cut.logs.iter().all(|it| it.check_remote_part().is_ok());
    continue_after(&mut cut) && has_packs && has_no_gap
}

/// Does what the next round of the backup does with the last cut.
fn continue_after(cut: &mut Cut) -> bool {
    let last = cut.clone();
    cut.forget(&last.packs_of_lost_objects());
    for log in &mut cut.logs {
        let has_prefix = |end, _epoch| end <= 20;
        log.copy = log.copy.clone().fit_to(log.log_start, &has_prefix);
    }
    cut.drop_unused_packs();
    let Ok(image) = cut.image() else {
        return false;
    };
    cut.set_metadata(&SavedMetadata::of(&image), 0);
    assert!(cut.image().is_ok());
    cut.has_state_of(&last);
    true
}

/// The input has one name on each line. Names are not authenticated, so everyone who can write to
/// the store can choose them.
fn read_listing(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let catalog = Catalog::new(NOW_MS, text.lines().map(|it| (it.to_owned(), 1)));
    JobName::all_in(&catalog);
    catalog.wait_for_next_cut_ms(1000);
    let horizon = catalog.horizon(NOW_MS, true);
    let sorted = catalog.split_at(horizon, NOW_MS);
    assert!(
        !sorted
            .expired
            .iter()
            .any(|it| Some(it) == catalog.cuts.last())
    );
    for key in catalog.garbage(horizon, &BTreeSet::new()) {
        assert!(catalog::round_of_pack(&key) <= horizon.map(|it| it.id));
    }
    !catalog.choices(None, true).is_empty()
}
