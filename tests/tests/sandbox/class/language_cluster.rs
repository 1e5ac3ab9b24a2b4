//! A cluster that offers the language of a test framework.

use quorun_tests::{Client, Cluster, Executor, Plan, SharedCluster, eventually};

pub(super) enum LanguageCluster {
    Shared(Box<SharedCluster>),
    /// The shared cluster has its own file of languages, and so none of an extra image.
    Private(Box<Cluster>),
}

impl LanguageCluster {
    pub(super) async fn offering(language: &str) -> Self {
        let cluster = match language {
            "jest" => Self::Private(
                Cluster::start(Plan::new(Executor::Docker).nodes(1))
                    .await
                    .into(),
            ),
            _ => Self::Shared(SharedCluster::with_containers().await.into()),
        };
        let path = format!("/v1/languages/{language}");
        eventually("the language is offered", async || {
            let response = cluster.any().get(&path).await;
            (response.status == 200)
                .then_some(())
                .ok_or(response.text())
        })
        .await;
        cluster
    }

    pub(super) fn any(&self) -> &Client {
        match self {
            Self::Shared(cluster) => cluster.any(),
            Self::Private(cluster) => cluster.any(),
        }
    }
}
