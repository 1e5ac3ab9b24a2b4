//! The clusters of a federation, and requests to them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use quorun_client::{Answer, Client, Credentials, IDEMPOTENCY_KEY};
use tokio::time::{sleep, timeout};

use crate::error::{ApiError, ErrorType};

/// Header with the name of the cluster that a request was passed on to. It goes no further.
pub const PASSED_TO: &str = "quorun-cluster";
/// Interval at which a node is checked while its answer is awaited, and the time limit of a check.
const CHECK: Duration = Duration::from_secs(3);

/// Clusters behind one address.
#[derive(Debug)]
pub struct Federation {
    pub(crate) own: Cluster,
    pub(crate) others: Vec<Cluster>,
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) name: String,
    urls: Vec<String>,
    /// Index of the node that has answered last.
    current: AtomicUsize,
    /// It has no token: a request keeps that of its client.
    client: Client,
}

impl Federation {
    /// Parses the value of `--federation` for a node of the cluster `own`.
    ///
    /// # Errors
    /// Returns an error if the list is malformed, or lacks this cluster.
    pub fn parse(list: &str, own: &str) -> anyhow::Result<Self> {
        let mut named: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for word in list
            .split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty())
        {
            let parts = word
                .split_once('=')
                .filter(|(_, url)| url.starts_with("http://") || url.starts_with("https://"));
            let (name, url) =
                parts.with_context(|| format!("\"{word}\" should be NAME=http://HOST:PORT"))?;
            ensure!(
                !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic()),
                "the name \"{name}\" should be ASCII without blanks"
            );
            named
                .entry(name)
                .or_default()
                .push(url.trim_end_matches('/').to_owned());
        }
        let own = named
            .remove_entry(own)
            .with_context(|| format!("it lacks this cluster, \"{own}\" (--cluster)"))?;
        let cluster = |(name, urls): (&str, Vec<String>)| {
            let client = Client::of(&urls, &Credentials::default())?;
            // Nodes begin at different places, so that they share the load.
            let current = AtomicUsize::new(getrandom::u32().unwrap_or(0) as usize);
            anyhow::Ok(Cluster {
                name: name.to_owned(),
                urls,
                current,
                client,
            })
        };
        Ok(Self {
            own: cluster(own)?,
            others: named.into_iter().map(cluster).collect::<Result<_, _>>()?,
        })
    }

    /// Returns the home of an idempotency key, unless it is this cluster. With rendezvous hashing, a new
    /// cluster moves no key between the others. All versions must compute the same.
    pub(crate) fn home(&self, key: &[u8]) -> Option<&Cluster> {
        let rank = |cluster: &&Cluster| {
            *blake3::hash(&[cluster.name.as_bytes(), &[0], key].concat()).as_bytes()
        };
        self.others
            .iter()
            .max_by_key(rank)
            .filter(|best| rank(best) > rank(&&self.own))
    }
}

impl Cluster {
    /// Sends a request to the first node that takes it. It is repeated only if that is safe.
    pub(crate) async fn send(
        &self,
        method: &Method,
        path: &str,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Answer, ApiError> {
        let is_repeatable = method.is_safe()
            || headers.contains_key(IDEMPOTENCY_KEY)
            || path.starts_with("/v1/jobs/wait");
        let first = self.current.load(Ordering::Relaxed);
        let mut unavailable = None;
        for index in first..first + self.urls.len() {
            let url = &self.urls[index % self.urls.len()];
            let request = Request::builder()
                .method(method)
                .uri(format!("{url}{path}"))
                .body(body.clone());
            let (Ok(mut request), Ok(name)) = (request, HeaderValue::from_str(&self.name)) else {
                break;
            };
            request.headers_mut().clone_from(headers);
            request.headers_mut().insert(PASSED_TO, name);
            let may_have_arrived = tokio::select! {
                answer = self.client.pass_on(request) => match answer {
                    Ok(answer) if answer.status() != StatusCode::SERVICE_UNAVAILABLE => return Ok(answer),
                    Ok(answer) => {
                        unavailable = Some(answer);
                        true
                    }
                    Err(error) => !error.is_connect(),
                },
                () = self.falls_silent(url) => true,
            };
            self.current.store(index + 1, Ordering::Relaxed);
            if may_have_arrived && !is_repeatable {
                break;
            }
        }
        unavailable.ok_or_else(|| self.unreachable())
    }

    /// Returns when a node no longer answers. A request itself may wait for its job for minutes.
    async fn falls_silent(&self, url: &str) {
        while let Ok(check) = Request::get(format!("{url}/healthz")).body(Bytes::new()) {
            sleep(CHECK).await;
            // A node that refuses connections may still be finishing its last answers.
            if timeout(CHECK, self.client.pass_on(check)).await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn unreachable(&self) -> ApiError {
        let text = format!(
            "the cluster {} does not answer, and this request needs it",
            self.name
        );
        ApiError::new(ErrorType::ClusterUnreachable, text)
            .with("cluster", self.name.as_str())
            .retry_after(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn homes(list: &str, own: &str) -> Vec<String> {
        let federation = Federation::parse(list, own).unwrap();
        let home = |key: u8| {
            federation
                .home(&[key])
                .unwrap_or(&federation.own)
                .name
                .clone()
        };
        (0..200).map(home).collect()
    }

    #[test]
    fn clusters_agree_on_homes() {
        let two = homes("a=http://a,b=http://b", "a");
        assert_eq!(two, homes("b=http://b1, a=http://x, b=http://b2", "b"));
        assert!((70..130).contains(&two.iter().filter(|home| *home == "a").count()));
        let three = homes("a=http://a,b=http://b,c=http://c", "c");
        assert!(
            three
                .iter()
                .zip(&two)
                .all(|(new, old)| new == old || new == "c")
        );
    }

    #[test]
    fn wrong_lists_are_explained() {
        for (list, expected) in [
            ("a=host:1", "NAME=http://"),
            ("b=http://b", "lacks this cluster"),
        ] {
            assert!(
                Federation::parse(list, "a")
                    .unwrap_err()
                    .to_string()
                    .contains(expected)
            );
        }
    }
}
