//! Finds the storage that a URL names. Credentials, region and endpoint come from the environment, in
//! the variables of the storage's own tools.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use url::Url;

use crate::connector::Connector;

/// Checks a variable that becomes a part of each request's URL or headers. `object_store` panics at
/// one that cannot.
fn check_variable(scheme: &str, name: &str, value: &str) -> anyhow::Result<()> {
    match (scheme, name) {
        ("s3", "AWS_ENDPOINT" | "AWS_ENDPOINT_URL" | "AWS_ENDPOINT_URL_S3")
        | ("az", "AZURE_ENDPOINT" | "AZURE_STORAGE_ENDPOINT") => {
            let is_web = |url: Url| matches!(url.scheme(), "http" | "https");
            ensure!(
                Url::parse(value).is_ok_and(is_web) && value.parse::<http::Uri>().is_ok(),
                "{name} should be a URL such as https://storage.example:9000"
            );
        }
        ("s3", "AWS_REGION" | "AWS_DEFAULT_REGION") | ("az", "AZURE_STORAGE_ACCOUNT_NAME") => {
            ensure!(
                value
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)),
                "{name} should have only letters, digits, - and _"
            );
        }
        ("s3", "AWS_ACCESS_KEY_ID" | "AWS_SESSION_TOKEN") => ensure!(
            !value.chars().any(char::is_control),
            "{name} has a line end or another control character"
        ),
        _ => {}
    }
    Ok(())
}

/// Returns the storage, and the path in it before all objects. Sends no request.
pub fn find(url: &str) -> anyhow::Result<(Box<dyn ObjectStore>, Path)> {
    let parsed = Url::parse(url).context("it is not a URL")?;
    ensure!(
        parsed.query().is_none() && parsed.fragment().is_none(),
        "it has a part behind ? or #"
    );
    if parsed.scheme() == "file" {
        let directory = parsed.to_file_path().ok();
        let directory = directory.context("it should be file:///DIRECTORY, with the whole path")?;
        let store = LocalFileSystem::new_with_prefix(&directory)
            .ok()
            .with_context(|| format!("there is no directory {}", directory.display()))?
            .with_fsync(true)
            .with_automatic_cleanup(true);
        return Ok((Box::new(store), Path::default()));
    }
    let prefix = Path::from_url_path(parsed.path()).context("its path cannot be used")?;
    for (name, value) in std::env::vars_os() {
        check_variable(
            parsed.scheme(),
            &name.to_string_lossy(),
            &value.to_string_lossy(),
        )?;
    }
    let connector = Connector::new().context("set up TLS")?;
    // A client waits for the answer. The number of attempts is the limit, not their time: on a slow
    // link, the first one can take minutes.
    let retry = RetryConfig {
        backoff: BackoffConfig {
            max_backoff: Duration::from_secs(2),
            ..BackoffConfig::default()
        },
        max_retries: 5,
        retry_timeout: Duration::MAX,
    };
    let store: Box<dyn ObjectStore> = match parsed.scheme() {
        "s3" => Box::new(
            AmazonS3Builder::from_env()
                .with_url(url)
                // Not every server has bulk requests, and objects are removed singly anyway.
                .with_disable_bulk_delete(true)
                .with_retry(retry)
                .with_http_connector(connector)
                .build()?,
        ),
        "gs" => Box::new(
            GoogleCloudStorageBuilder::from_env()
                .with_url(url)
                .with_retry(retry)
                .with_http_connector(connector)
                .build()?,
        ),
        "az" => Box::new(
            MicrosoftAzureBuilder::from_env()
                .with_url(url)
                .with_retry(retry)
                .with_http_connector(connector)
                .build()?,
        ),
        _ => bail!("it should begin with s3://, gs://, az:// or file://"),
    };
    Ok((store, prefix))
}

/// Returns the most important variables of the environment for the storage that a URL names.
pub fn variables(url: &str) -> &'static str {
    match url.split(':').next() {
        Some("s3") => "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL",
        Some("gs") => "GOOGLE_APPLICATION_CREDENTIALS",
        Some("az") => "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
        _ => "the permissions of the directory",
    }
}

/// Returns whether a variable of the environment is one that other clients of this storage obey, but
/// this one does not.
pub fn is_ignored(url: &str, name: &str) -> bool {
    let prefix = match url.split(':').next() {
        Some("s3") => "AWS_",
        Some("gs") => "GOOGLE_",
        Some("az") => "AZURE_",
        _ => return false,
    };
    match name.strip_prefix(prefix) {
        Some(key) => key.starts_with("PROXY_") || key == "ALLOW_INVALID_CERTIFICATES",
        None => ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"].contains(&&*name.to_uppercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_would_break_requests_are_named() {
        for (name, value, is_valid) in [
            ("AWS_ENDPOINT_URL", "http://[::1]:9000/s3", true),
            ("AWS_ENDPOINT_URL", "http://:9100", false),
            ("AWS_ENDPOINT_URL", "minio:9000", false),
            ("AWS_ENDPOINT_URL", "http://minio:9000\r", false),
            ("AWS_REGION", "eu-west-1", true),
            ("AWS_REGION", "eu west", false),
            ("AWS_ACCESS_KEY_ID", "AKIA+1", true),
            ("AWS_ACCESS_KEY_ID", "AKIA\n", false),
        ] {
            let error = check_variable("s3", name, value).err();
            assert_eq!(error.is_none(), is_valid, "{name}={value:?}");
            assert!(error.is_none_or(|error| error.to_string().starts_with(name)));
            check_variable("gs", name, value).unwrap();
        }
    }
}
