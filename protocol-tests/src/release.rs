//! The releases of Apache Kafka whose brokers, tools and clients the tests run.

use std::cell::Cell;
use std::path::PathBuf;

use crate::installation::tools_dir;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaRelease {
    /// The baseline, which a test uses unless it selects another release.
    V4_1,
    /// The model for share groups.
    V4_4,
}

thread_local! {
    static SELECTED: Cell<KafkaRelease> = const { Cell::new(KafkaRelease::V4_1) };
}

impl KafkaRelease {
    /// Selects this release for the brokers, tools, Java programs and recordings that the thread of
    /// the test creates from now on. A [`Broker`](crate::Broker) keeps the release it was created with.
    pub fn select(self) {
        SELECTED.set(self);
    }

    pub fn selected() -> Self {
        SELECTED.get()
    }

    /// The version that `scripts/install-test-tools` installs.
    pub(crate) fn version(self) -> &'static str {
        let pom = match self {
            Self::V4_1 => include_str!("../../scripts/stock-tools/pom.xml"),
            Self::V4_4 => include_str!("../../scripts/stock-tools/pom-4.4.xml"),
        };
        let (_, rest) = pom
            .split_once("<kafka.version>")
            .expect("it has the property");
        rest.split_once('<').expect("the element ends").0
    }

    /// The directory with the jars of this release.
    /// `PROTOCOL_TESTS_KAFKA_JARS` puts another release in the place of the newest.
    pub fn jars(self) -> PathBuf {
        let given = std::env::var_os("PROTOCOL_TESTS_KAFKA_JARS");
        if let Some(jars) = given.filter(|_| self == Self::V4_4) {
            return jars.into();
        }
        let jars = tools_dir().join(match self {
            Self::V4_1 => "kafka",
            Self::V4_4 => "kafka-4.4",
        });
        assert!(
            jars.exists(),
            "{} does not exist: run scripts/install-test-tools",
            jars.display()
        );
        jars
    }

    /// Replaces the names of Java classes of the baseline by those that they have in this release.
    pub(crate) fn rename_classes(self, text: &str) -> String {
        let moved: &[(&str, &str)] = match self {
            Self::V4_1 => &[],
            Self::V4_4 => &[
                ("kafka.admin.Config", "org.apache.kafka.tools.Config"),
                ("kafka.tools.DumpLog", "org.apache.kafka.tools.DumpLog"),
                ("common.utils.Exit", "common.utils.internals.Exit"),
            ],
        };
        let rename = |text: String, (old, new): &(&str, &str)| text.replace(old, new);
        moved.iter().fold(text.to_owned(), rename)
    }
}
