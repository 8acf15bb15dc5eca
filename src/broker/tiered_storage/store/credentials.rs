//! The keys for a bucket. The first of these sources applies: the options, the file of an option,
//! the variables, the file of a variable, a web identity, and the metadata service if an option
//! allows it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential};
use object_store::{CredentialProvider, StaticCredentialProvider};
use parking_lot::Mutex;

use super::Variables;
use barnabas_base::logging::warn;
use barnabas_config::{BrokerConfig, encoding};
use barnabas_os::disk::Disk;
use barnabas_os::{clock, tasks};

const LOGGER: &str = "barnabas::tiered::store::credentials";

const FILE_BYTES_MAX: u64 = 1 << 20;
const FILE_AGE_MAX: Duration = Duration::from_secs(60);

const WEB_IDENTITY: [(&str, AmazonS3ConfigKey); 4] = [
    (
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        AmazonS3ConfigKey::WebIdentityTokenFile,
    ),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
];
const METADATA_SERVICES: [(&str, AmazonS3ConfigKey); 4] = [
    (
        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
        AmazonS3ConfigKey::ContainerCredentialsRelativeUri,
    ),
    (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        AmazonS3ConfigKey::ContainerCredentialsFullUri,
    ),
    (
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
    ),
    (
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        AmazonS3ConfigKey::MetadataEndpoint,
    ),
];

const NO_KEYS: &str = "there are no keys for the bucket; set remote.log.storage.s3.access.key.id and \
    remote.log.storage.s3.secret.access.key, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
    remote.log.storage.s3.credentials.file; on EC2, ECS and EKS, \
    remote.log.storage.s3.metadata.service.enable=true asks the metadata service";

/// Without any keys, the client would call the metadata service by itself. So that is an error.
pub(super) fn add(
    builder: AmazonS3Builder,
    config: &BrokerConfig,
    variable: Variables<'_>,
) -> Result<AmazonS3Builder, String> {
    let options = [
        &config.remote_log_storage_s3_access_key_id,
        &config.remote_log_storage_s3_secret_access_key,
    ];
    let options = options.map(|it| it.as_ref().map(|it| it.reveal().to_owned()));
    let variables = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(variable);
    let fixed = |keys| Arc::new(StaticCredentialProvider::new(keys));
    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    let with_variables = |builder, keys: &[(&str, AmazonS3ConfigKey)]| {
        let set = keys
            .iter()
            .filter_map(|(name, key)| Some((*key, variable(name)?)));
        set.fold(builder, |it: AmazonS3Builder, (key, value)| {
            it.with_config(key, value)
        })
    };
    if let Some(keys) = key_pair(options, None)? {
        Ok(builder.with_credentials(fixed(keys)))
    } else if !config.remote_log_storage_s3_credentials_file.is_empty() {
        Ok(builder.with_credentials(KeyFile::open(
            config.remote_log_storage_s3_credentials_file.clone(),
            profile,
        )?))
    } else if let Some(keys) = key_pair(variables, variable("AWS_SESSION_TOKEN"))? {
        Ok(builder.with_credentials(fixed(keys)))
    } else if let Some(path) = variable("AWS_SHARED_CREDENTIALS_FILE") {
        Ok(builder.with_credentials(KeyFile::open(path, profile)?))
    // Only the first two variables, the token file and the role, are required.
    } else if WEB_IDENTITY[..2].iter().all(|it| variable(it.0).is_some()) {
        Ok(with_variables(builder, &WEB_IDENTITY))
    } else if config.remote_log_storage_s3_metadata_service_enable {
        let [relative_uri, full_uri, token_file, _] = METADATA_SERVICES.map(|it| it.0);
        if variable(full_uri).is_some() && [relative_uri, token_file].map(variable) == [None, None]
        {
            warn!("{full_uri} is ignored without {token_file}, so EC2 is asked for the keys");
        }
        Ok(with_variables(builder, &METADATA_SERVICES))
    } else {
        Err(NO_KEYS.to_owned())
    }
}

fn key_pair(
    pair: [Option<String>; 2],
    token: Option<String>,
) -> Result<Option<AwsCredential>, String> {
    let trim = |text: Option<String>| {
        text.map(|it| it.trim().to_owned())
            .filter(|it| !it.is_empty())
    };
    let [key_id, secret_key] = pair.map(trim);
    let token = trim(token);
    // These two are sent in headers.
    let mut sent = key_id.iter().chain(&token).flat_map(|it| it.chars());
    if !sent.all(|c| c.is_ascii_graphic()) {
        return Err("the id of the access key or its token has an invalid character".to_owned());
    }
    match (key_id, secret_key) {
        (Some(key_id), Some(secret_key)) => Ok(Some(AwsCredential {
            key_id,
            secret_key,
            token,
        })),
        (Some(_), None) => Err("the access key has an id, but no secret".to_owned()),
        (None, Some(_)) => Err("the access key has a secret, but no id".to_owned()),
        (None, None) => Ok(None),
    }
}

/// A file like `~/.aws/credentials`, in which another program may replace the keys.
#[derive(Debug)]
struct KeyFile {
    path: String,
    profile: String,
    last_read: Mutex<LastRead>,
}

#[derive(Debug)]
struct LastRead {
    /// When the last attempt began, whether it succeeded or not.
    begun: Instant,
    keys: Arc<AwsCredential>,
}

impl KeyFile {
    fn open(path: String, profile: String) -> Result<Arc<Self>, String> {
        let keys = read_keys(&path, &profile)?;
        Ok(Arc::new(Self {
            path,
            profile,
            last_read: Mutex::new(LastRead {
                begun: clock::now(),
                keys: Arc::new(keys),
            }),
        }))
    }
}

#[async_trait]
impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let now = clock::now();
        let is_old = {
            let mut last_read = self.last_read.lock();
            let is_old = now >= last_read.begun + FILE_AGE_MAX;
            // Other requests use the former keys meanwhile, instead of each reading the file.
            if is_old {
                last_read.begun = now;
            }
            is_old
        };
        if is_old {
            let path = self.path.clone();
            let profile = self.profile.clone();
            match tasks::spawn_blocking(move || read_keys(&path, &profile)).await {
                Ok(Ok(keys)) => self.last_read.lock().keys = Arc::new(keys),
                Ok(Err(why)) => warn!("the former keys of the bucket stay in use: {why}"),
                Err(_) => {}
            }
        }
        Ok(self.last_read.lock().keys.clone())
    }
}

fn read_keys(path: &str, profile: &str) -> Result<AwsCredential, String> {
    let bytes = Disk.read_small(path.as_ref(), FILE_BYTES_MAX);
    let bytes = bytes.map_err(|why| format!("{path} cannot be read: {why}"))?;
    let keys = parse_keys(&bytes, profile).map_err(|why| format!("in {path}, {why}"))?;
    keys.ok_or_else(|| {
        format!(
            "{path} has no aws_access_key_id and aws_secret_access_key for the profile {profile}"
        )
    })
}

/// Lines before the first heading belong to the profile `default`.
fn parse_keys(bytes: &[u8], profile: &str) -> Result<Option<AwsCredential>, String> {
    let text = encoding::decode(bytes).text;
    let mut section = "default";
    let mut values = Vec::new();
    for line in text.split(['\n', '\r']).map(str::trim) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            section = name.trim().trim_start_matches("profile ").trim();
        } else if section == profile {
            values.extend(line.split_once('='));
        }
    }
    let value = |name| last_value(&values, name);
    let pair = ["aws_access_key_id", "aws_secret_access_key"].map(value);
    key_pair(pair, value("aws_session_token"))
}

/// The value of the last of these settings that has the name.
fn last_value(settings: &[(&str, &str)], name: &str) -> Option<String> {
    let mut settings = settings.iter();
    let (_, value) = settings.rfind(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    // No key contains a space or a quote, so these belong to a comment or to the editor.
    let first_word = value.split_whitespace().next()?;
    Some(first_word.trim_matches(['"', '\'']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_people_save_it() {
        let text = "\u{feff}# keys\r\n[other]\r\naws_access_key_id=no\r\n\r\n[ default ] ; main\r\n\
            AWS_ACCESS_KEY_ID = id # new\r\n#aws_session_token=old\r\n aws_secret_access_key = \"a/b+c=\"";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &wide] {
            let keys = parse_keys(bytes, "default").unwrap().unwrap();
            assert_eq!((&*keys.key_id, &*keys.secret_key), ("id", "a/b+c="));
            assert_eq!(keys.token, None);
            assert!(
                parse_keys(bytes, "other")
                    .unwrap_err()
                    .ends_with("no secret")
            );
            assert!(parse_keys(bytes, "third").unwrap().is_none());
        }
    }

    #[test]
    fn only_an_option_leads_to_a_metadata_service() {
        let result = |options: &[(String, String)]| {
            let (config, _) = BrokerConfig::from_properties(options).unwrap();
            let variable = |name: &str| {
                (name.starts_with("AWS_CONTAINER") || name == "AWS_ROLE_ARN").then(|| "/x".into())
            };
            add(AmazonS3Builder::new(), &config, &variable).map(drop)
        };
        assert_eq!(result(&[]), Err(NO_KEYS.to_owned()));
        let option = "remote.log.storage.s3.metadata.service.enable";
        assert_eq!(result(&[(option.into(), "true".into())]), Ok(()));
    }
}
