//! From a sample to a layout, and plans as text and as files.

use super::file::{self, PlanFile};
use super::read;
use super::text::{self, Pace};
use barnabas_admin::planner::checks::check_plan;
use barnabas_admin::planner::model::{Change, Goal};
use barnabas_admin::planner::plan;
use barnabas_admin::planner::testkit::{add_partition, drain, factor, layout};
use barnabas_admin::sampling::testkit::Story;
use barnabas_os::random::TestRng;

const PACE: Pace = Pace {
    throttle: 50e6,
    batch: 10,
};

#[test]
fn a_running_move_counts_with_its_target() {
    let mut story = Story::new();
    let partition = story.create("a", 1).create("b", 1).partition("b", 0);
    partition.adding = vec![2];
    partition.removing = vec![3];
    let layout = read::layout(&story.sample(), &["b".to_owned()]).unwrap();
    let [partition] = &layout.partitions[..] else {
        panic!("{layout:?}");
    };
    assert_eq!(partition.replicas, [1, 2]);
    assert_eq!(partition.holders().collect::<Vec<_>>(), [1, 3]);
}

#[test]
fn a_partial_view_gives_no_plan() {
    let refusal = |topics: &[String], damage: fn(&mut Story)| {
        let mut story = Story::new();
        damage(story.create("t", 3));
        read::layout(&story.sample(), topics).unwrap_err()
    };
    let cases = [
        (refusal(&["u\n".to_owned()], |_| {}), r#"no topic "u\n""#),
        (
            refusal(&[], |it| it.partition("t", 1).leader = None),
            "t-1 is offline",
        ),
        (
            refusal(&[], |it| it.cluster.lacks_reassignments = true),
            "reassignments are unknown",
        ),
        (
            refusal(&[], |it| _ = it.lose_broker(3)),
            "the size of t-2 on broker 3 is unknown: b:9092",
        ),
    ];
    for (refusal, reason) in cases {
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_plan_shows_brokers_partitions_bytes_and_time() {
    let cluster = layout(
        "aba",
        &[("t", 6_000_000_000, &[1, 2]), ("t", 1000, &[2, 3])],
    );
    let text = text::format(&cluster, &plan(&cluster, &drain(&[1])).unwrap(), PACE);
    let expected = "\
BROKER  RACK  REPLICAS  LEADERS         BYTES  SENDS  RECEIVES
1       a       1 -> 0   1 -> 0   6 GB -> 0 B   6 GB       0 B
2       b            2        1          6 GB    0 B       0 B
3       a       1 -> 2   0 -> 1  1 kB -> 6 GB    0 B      6 GB

PARTITION  REPLICAS    LEADER  COPIES
t-0        1,2 -> 3,2  1 -> 3    6 GB

The plan changes 1 partition: it copies 1 replica (6 GB), removes 1 and elects 1 leader.
Expected time: 2 min at 50 MB/s for each broker, and longer while producers write.
";
    assert_eq!(text, expected);
}

#[test]
fn a_long_plan_is_cut_short_and_warns_of_failing_writes() {
    let mut cluster = layout("..", &[]);
    (0..25).for_each(|_| add_partition(&mut cluster, "t", 0, vec![1]));
    cluster.topics[0].min_insync_replicas = 2;
    let text = text::format(&cluster, &plan(&cluster, &factor(2)).unwrap(), PACE);
    assert!(text.contains("\nand 5 more; --json"), "{text}");
    assert!(
        text.contains("warning: the topic t has fewer replicas"),
        "{text}"
    );
}

const FILE: &str = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3,2],"log_dirs":["any","any"]}]}"#;

fn checked(text: &[u8]) -> Result<Vec<Change>, String> {
    let mut cluster = layout("abab", &[("t", 0, &[1, 2]), ("t", 0, &[2, 3])]);
    cluster.brokers.get_mut(&4).unwrap().is_up = false;
    let changes = PlanFile::parse(text)?.changes(&cluster)?;
    check_plan(&cluster, &Goal::default(), &changes)?;
    text::format(&cluster, &changes, PACE);
    Ok(changes)
}

#[test]
fn a_plan_returns_from_its_file() {
    let cluster = layout("aba", &[("t", 0, &[1, 2]), ("t", 0, &[2, 3])]);
    let planned = plan(&cluster, &drain(&[1])).unwrap();
    assert_eq!(file::format(&cluster, &planned).trim_end(), FILE);
    assert_eq!(checked(FILE.as_bytes()), Ok(planned));
}

#[test]
fn a_harmful_file_is_refused_with_the_reason() {
    let cases = [
        (
            "[3,2]",
            "[3,4]",
            "the plan for t-0 names broker 4, which is down",
        ),
        (
            "[3,2]",
            "[3,9]",
            "names broker 9, which the cluster does not have",
        ),
        ("[3,2]", "[3,3]", "names broker 3 twice"),
        (r#"[3,2],"log_dirs":["any","any"]"#, "[]", "names no broker"),
        ("[3,2]", "[3,1]", "t-0 would be in 1 rack instead of 2"),
        (":0", ":7", "the cluster has no partition t-7"),
        (":1", ":2", "Not supported version field value 2"),
        ("\"any\"]", "\"/data\"]", "names a log directory"),
        (
            "}]",
            r#"},{"topic":"t","partition":0,"replicas":[1]}]"#,
            "t-0 is listed twice",
        ),
    ];
    for (old, new, reason) in cases {
        let refusal = checked(FILE.replace(old, new).as_bytes()).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
}

#[test]
fn a_damaged_file_gives_a_plan_or_a_printable_error() {
    const BYTES: &[u8] = b"0123-,[]{}\"\\\n\x1b\xff";
    let mut rng = TestRng(1);
    for _ in 0..3000 {
        let mut bytes = FILE.as_bytes().to_vec();
        for _ in 0..=rng.next_below(2) {
            bytes[rng.next_below(FILE.len())] = BYTES[rng.next_below(BYTES.len())];
        }
        if let Err(why) = checked(&bytes) {
            assert!(!why.contains(char::is_control), "{why:?}");
        }
    }
}
