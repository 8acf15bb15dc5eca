//! The client of a bucket, from the options of the node and the usual variables.

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};

use super::http::{Connections, RETRIES};
use super::{Variables, credentials};
use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::check_endpoint;

const LOGGER: &str = "barnabas::tiered::store::s3";

const ENCRYPTIONS: [&str; 3] = ["AES256", "aws:kms", "aws:kms:dsse"];

/// Returns the client, and a second one that deletes each object with a request of its own.
pub(super) fn open(
    bucket: &str,
    config: &BrokerConfig,
    variable: Variables<'_>,
) -> Result<[AmazonS3; 2], String> {
    let first_of = |option: &String, names: [&str; 2]| {
        let option = Some(option.clone()).filter(|it| !it.is_empty());
        option.or_else(|| names.into_iter().find_map(variable))
    };
    let endpoint = first_of(
        &config.remote_log_storage_s3_endpoint,
        ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"],
    );
    let is_plain = endpoint
        .as_ref()
        .is_some_and(|it| it.starts_with("http://"));
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_retry(RETRIES)
        .with_allow_http(is_plain)
        .with_virtual_hosted_style_request(config.remote_log_storage_s3_virtual_hosted_enable)
        .with_http_connector(connections(!is_plain, config, variable)?);
    if config.remote_log_storage_s3_checksum_enable {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if !config.remote_log_storage_s3_kms_key_id.is_empty() {
        builder = builder.with_sse_kms_encryption(&config.remote_log_storage_s3_kms_key_id);
    }
    if !config.remote_log_storage_s3_encryption.is_empty() {
        let key = "server_side_encryption"
            .parse()
            .expect("the crate has this key");
        builder = builder.with_config(key, &config.remote_log_storage_s3_encryption);
    }
    if let Some(endpoint) = endpoint {
        check_endpoint(&endpoint).map_err(|why| format!("AWS_ENDPOINT_URL is invalid: {why}"))?;
        if reqwest::Url::parse(&endpoint).is_err() || endpoint.parse::<hyper::Uri>().is_err() {
            return Err("the endpoint has an invalid host or port".to_owned());
        }
        // In a virtual-hosted address, the crate would make a last slash part of each key.
        builder = builder.with_endpoint(endpoint.trim_end_matches('/'));
    }
    if let Some(region) = first_of(
        &config.remote_log_storage_s3_region,
        ["AWS_REGION", "AWS_DEFAULT_REGION"],
    ) {
        if !region
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        {
            return Err("the region must be a name such as eu-west-1".to_owned());
        }
        builder = builder.with_region(region);
    }
    let builder = credentials::add(builder, config, variable)?;
    let build = |it: AmazonS3Builder| it.build().map_err(|why| why.to_string());
    let single_deletes = builder.clone().with_disable_bulk_delete(true);
    Ok([build(builder)?, build(single_deletes)?])
}

/// Clears the options for a private authority and for encryption if no client can be built with
/// them. Returns a message for each. Blocks on disk I/O.
pub fn reset_unusable_options(config: &mut BrokerConfig) -> Vec<String> {
    let mut mistakes = Vec::new();
    let ca_file = &mut config.remote_log_storage_s3_ca_file;
    if !ca_file.is_empty()
        && let Err(why) = Connections::trusting(ca_file)
    {
        mistakes.push(format!("remote.log.storage.s3.ca.file is ignored: {why}"));
        ca_file.clear();
    }
    let encryption = &mut config.remote_log_storage_s3_encryption;
    if !encryption.is_empty() && !ENCRYPTIONS.contains(&encryption.as_str()) {
        mistakes.push(format!(
            "remote.log.storage.s3.encryption is ignored: it must be one of {}",
            ENCRYPTIONS.join(", ")
        ));
        encryption.clear();
    }
    let key_id = &mut config.remote_log_storage_s3_kms_key_id;
    if hyper::header::HeaderValue::from_str(key_id).is_err() {
        let mistake = "remote.log.storage.s3.kms.key.id is ignored: it has a control character";
        mistakes.push(mistake.to_owned());
        key_id.clear();
    }
    mistakes
}

fn connections(
    needs_tls: bool,
    config: &BrokerConfig,
    variable: Variables<'_>,
) -> Result<Connections, String> {
    if !config.remote_log_storage_s3_ca_file.is_empty() {
        return Connections::trusting(&config.remote_log_storage_s3_ca_file)
            .map_err(|why| format!("remote.log.storage.s3.ca.file is invalid: {why}"));
    }
    match variable("AWS_CA_BUNDLE").map(|it| Connections::trusting(&it)) {
        Some(Ok(connections)) => return Ok(connections),
        // The variable may be meant for another program.
        Some(Err(why)) => warn!("AWS_CA_BUNDLE is ignored: {why}"),
        None => {}
    }
    Connections::new(needs_tls)
}
