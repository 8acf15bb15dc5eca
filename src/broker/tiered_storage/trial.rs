//! Tries each kind of request that brokers send to a store. The objects are in a new folder that
//! brokers ignore, so a cluster may be using the store meanwhile.

use futures_util::stream;

use crate::fault::Fault;
use crate::objects::{Objects, damaged, in_time};
use crate::store::StoreError;
use crate::upload::PART_BYTES;
use barnabas_os::random;

/// A step that has passed may name a drawback with which brokers still work.
pub type Outcome = Result<Option<&'static str>, Fault>;

const FIRST: &str = "first";
const SECOND: &str = "second";
const NO_CONDITIONS: &str =
    "the server lacks conditional writes, so stop the former owner before a take-over";

/// Reports the name and the outcome of each step when it ends.
pub async fn run(objects: &Objects, report: &mut dyn FnMut(&str, Outcome)) {
    let folder = format!("barnabas/check-{}", random::random_uuid());
    let [small, large] = ["small", "large"].map(|name| format!("{folder}/{name}"));
    if let Err(fault) = objects.put(&small, FIRST.into()).await {
        return report("write", Err(fault));
    }
    report("write", Ok(None));
    report("read", expect_content(objects, &small, FIRST).await);
    report("replace", replace(objects, &small).await);
    report("write in parts", write_in_parts(objects, &large).await);
    report("abort an upload", abort(objects, &large).await);
    report("list", list(objects, &folder, &small).await);
    report("delete", delete(objects, [small, large]).await);
}

fn ensure(holds: bool, key: &str, otherwise: &'static str) -> Outcome {
    holds.then_some(None).ok_or_else(|| damaged(key, otherwise))
}

/// Like a broker that reads a small object, this asks for a range beyond its end.
async fn expect_content(objects: &Objects, key: &str, content: &str) -> Outcome {
    let read = objects.get(key, 0..1024).await?;
    ensure(read == content, key, "it has other bytes than were written")
}

async fn replace(objects: &Objects, key: &str) -> Outcome {
    let created = objects.create(key, FIRST.into()).await;
    objects.replace(key, FIRST.into(), SECOND.into()).await?;
    expect_content(objects, key, SECOND).await?;
    let checks_tags = in_time(key, objects.0.has_conditional_replace(key, SECOND.into())).await?;
    match created {
        Err(Fault::Store {
            source: StoreError::Exists,
            ..
        }) if checks_tags => Ok(None),
        Ok(()) | Err(_) => Ok(Some(NO_CONDITIONS)),
    }
}

async fn write_in_parts(objects: &Objects, key: &str) -> Outcome {
    let parts = [vec![b'-'; PART_BYTES].into(), SECOND.into()];
    objects.put_parts(key, stream::iter(parts.map(Ok))).await?;
    let border = PART_BYTES as u64;
    let (size, _) = objects.head(key).await?;
    let read = objects.get(key, border - 2..border + 3).await?;
    let is_joined = read == "--sec" && size == border + SECOND.len() as u64;
    ensure(is_joined, key, "it has other bytes than its parts")
}

async fn abort(objects: &Objects, key: &str) -> Outcome {
    let aborted = async { objects.0.begin(key).await?.abort().await };
    in_time(key, Box::pin(aborted)).await.map(|()| None)
}

async fn list(objects: &Objects, folder: &str, key: &str) -> Outcome {
    let is_listed = objects.list(folder).await?.iter().any(|it| it.0 == key);
    ensure(is_listed, key, "the list of its folder lacks it")
}

/// Brokers must also be able to distinguish a missing object from a failure.
async fn delete(objects: &Objects, keys: [String; 2]) -> Outcome {
    objects.delete(keys.to_vec()).await?;
    match objects.get(&keys[0], 0..1).await {
        Ok(_) => Err(damaged(&keys[0], "it remains after its deletion")),
        Err(fault) if fault.is_loss() => Ok(None),
        Err(fault) => Err(fault),
    }
}
