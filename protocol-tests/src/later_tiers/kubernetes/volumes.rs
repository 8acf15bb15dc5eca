//! The volumes of a pod. Files from the API change as under a kubelet: all at once, by the link `..data`.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::api::{self, items, text};

const REFRESH_INTERVAL: Duration = Duration::from_secs(3);

type Files = BTreeMap<String, String>;

pub(super) struct Volumes {
    pod: Value,
    directory: PathBuf,
    refreshed: Mutex<Instant>,
}

impl Volumes {
    pub(super) fn create(pod: &Value, directory: PathBuf) -> Self {
        let volumes = Self {
            pod: pod.clone(),
            directory,
            refreshed: Mutex::new(Instant::now()),
        };
        let group = pod["spec"]["securityContext"]["fsGroup"].as_u64();
        for volume in items(&pod["spec"]["volumes"]) {
            let mut path = volumes.path(volume);
            if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
                let claim = api::get(&format!("persistentvolumeclaims/{claim}"));
                path = volumes
                    .directory
                    .with_file_name(text(&claim["spec"]["volumeName"]));
                symlink(&path, volumes.path(volume)).unwrap();
                fs::create_dir_all(path.join("lost+found")).unwrap();
            }
            fs::create_dir_all(&path).unwrap();
            chown(&path, None, group.map(|it| it.try_into().unwrap())).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(0o2775)).unwrap();
            volumes.project(volume);
        }
        volumes
    }

    /// The directory of a volume or of its mount.
    pub(super) fn path(&self, volume: &Value) -> PathBuf {
        self.directory.join(text(&volume["name"]))
    }

    /// Follows the changes of Secrets and ConfigMaps.
    pub(super) fn refresh(&self) {
        let mut refreshed = self.refreshed.lock().unwrap();
        if refreshed.elapsed() > REFRESH_INTERVAL {
            *refreshed = Instant::now();
            let is_followed = |it: &&Value| it["secret"].is_object() || it["configMap"].is_object();
            let followed = items(&self.pod["spec"]["volumes"]).filter(is_followed);
            followed.for_each(|it| self.project(it));
        }
    }

    fn project(&self, volume: &Value) {
        let path = self.path(volume);
        let files = self.files(volume);
        if files
            .iter()
            .all(|(name, text)| fs::read_to_string(path.join(name)).is_ok_and(|it| it == *text))
        {
            return;
        }
        let version = format!("..{}", fs::read_dir(&path).unwrap().count());
        fs::create_dir(path.join(&version)).unwrap();
        for (name, text) in files {
            fs::write(path.join(&version).join(&name), text).unwrap();
            if !path.join(&name).is_symlink() {
                symlink(format!("..data/{name}"), path.join(name)).unwrap();
            }
        }
        symlink(version, path.join("..data_tmp")).unwrap();
        fs::rename(path.join("..data_tmp"), path.join("..data")).unwrap();
    }

    fn files(&self, source: &Value) -> Files {
        if let Some(source) = source.get("secret") {
            secret(&source["secretName"])
        } else if let Some(name) = source["configMap"]["name"].as_str() {
            data(&format!("configmaps/{name}"))
        } else if let Some(file) = source["serviceAccountToken"]["path"].as_str() {
            let account = text(&self.pod["spec"]["serviceAccountName"]);
            let issued = api::create(&format!("serviceaccounts/{account}/token"), &json!({}));
            [(file.into(), text(&issued["status"]["token"]).into())].into()
        } else if let Some(source) = source.get("downwardAPI") {
            items(&source["items"])
                .map(|it| (text(&it["path"]).into(), field(&self.pod, it)))
                .collect()
        } else {
            items(&source["projected"]["sources"])
                .flat_map(|it| self.files(it))
                .collect()
        }
    }
}

/// The value that a `fieldRef` selects.
pub(super) fn field(pod: &Value, source: &Value) -> String {
    let path = text(&source["fieldRef"]["fieldPath"]);
    let mut parts = path.trim_end_matches("']").split("['");
    let keys = parts.next().unwrap().split('.').chain(parts);
    text(keys.fold(pod, |value, key| &value[key])).to_owned()
}

pub(super) fn secret(name: &Value) -> Files {
    let files = data(&format!("secrets/{}", text(name))).into_iter();
    files
        .map(|(name, text)| (name, decode_base64(&text)))
        .collect()
}

/// A missing object has no files.
fn data(path: &str) -> Files {
    let object = api::call("GET", path, &Value::Null).ok();
    let files = object.map(|mut it| serde_json::from_value(it["data"].take()).unwrap());
    files.unwrap_or_default()
}

fn decode_base64(text: &str) -> String {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = Vec::from_iter(
        text.chars()
            .filter_map(|it| u8::try_from(DIGITS.find(it)?).ok()),
    );
    let bytes = digits.chunks(4).flat_map(|group| {
        (1..group.len()).map(move |at| (group[at - 1] << (2 * at)) | (group[at] >> (6 - 2 * at)))
    });
    String::from_utf8(bytes.collect()).unwrap()
}
