//! An S3 server on loopback, behind a proxy that can make it fail. Each bucket is a directory, and each
//! object a file.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorun_tests::Plan;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const KEY: &str = "quorun";
const SECRET: &str = "a secret of the tests";

/// Behaviour of the proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Passes them on.
    None,
    /// Answers 503.
    Unavailable,
    /// Never answers.
    Silent,
    /// Ends the connection after this number of bytes of an answer.
    CutOff(usize),
    /// Answers 501 to conditional writes and to bulk removals.
    Basic,
}

type Answer = Response<UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>>;

/// A running server with one bucket. Dropping it removes the objects.
#[derive(Debug)]
pub struct S3 {
    directory: TempDir,
    pub port: u16,
    fault: watch::Sender<Fault>,
    server: JoinHandle<()>,
}

impl S3 {
    /// Starts the server, with the bucket `files`.
    pub async fn start() -> Self {
        let directory = tempfile::tempdir().expect("a directory for the buckets");
        std::fs::create_dir(directory.path().join("files")).expect("a bucket");
        let objects = s3s_fs::FileSystem::new(directory.path()).expect("the buckets");
        let mut service = S3ServiceBuilder::new(objects);
        service.set_auth(SimpleAuth::from_single(KEY, SECRET));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let listener = listener.await.expect("a port for S3");
        let port = listener.local_addr().expect("the address of S3").port();
        let fault = watch::Sender::new(Fault::None);
        let server = tokio::spawn(serve(listener, service.build(), fault.subscribe()));
        Self {
            directory,
            port,
            fault,
            server,
        }
    }

    /// Makes the server fail, or work again.
    pub fn fail(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }

    /// Returns the path of an object.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("files").join(name)
    }

    /// Returns the environment of a node that may use the server.
    pub fn variables(&self) -> [(&'static str, String); 6] {
        let url = format!("http://127.0.0.1:{}", self.port);
        [
            ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
            ("AWS_REGION", "us-east-1".to_owned()),
            // No node looks for credentials anywhere else.
            ("AWS_METADATA_ENDPOINT", url.clone()),
            ("AWS_ENDPOINT_URL", url),
            // The server is not optimized.
            ("AWS_TIMEOUT", "60s".to_owned()),
        ]
    }

    /// Makes the nodes of a plan use the server.
    pub fn used_by(&self, plan: Plan) -> Plan {
        let plan = plan
            .arg("--file-store=s3://files/of/quorun")
            .arg("--file-sweep-s=2");
        let variables = self.variables().into_iter();
        variables.fold(plan, |plan, (name, value)| plan.env(name, &value))
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(listener: TcpListener, service: S3Service, fault: watch::Receiver<Fault>) {
    loop {
        let Ok((connection, _)) = listener.accept().await else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            continue;
        };
        let (service, fault) = (service.clone(), fault.clone());
        tokio::spawn(async move {
            let answer = service_fn(|request| pass(&service, *fault.borrow(), request));
            let connection = TokioIo::new(connection);
            // A node may end before it has the answer.
            let _ = hyper::server::conn::http1::Builder::new()
                .serve_connection(connection, answer)
                .await;
        });
    }
}

fn error(status: StatusCode, code: &str) -> Answer {
    let body = Full::from(format!("<Error><Code>{code}</Code></Error>"));
    let mut answer = Response::new(body.map_err(|never| match never {}).boxed_unsync());
    *answer.status_mut() = status;
    answer
}

async fn pass(
    service: &S3Service,
    fault: Fault,
    request: Request<Incoming>,
) -> Result<Answer, s3s::HttpError> {
    match fault {
        Fault::Unavailable => {
            // A client that is still sending would see a broken connection instead of the answer.
            let _ = request.into_body().collect().await;
            return Ok(error(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable"));
        }
        Fault::Basic
            if request.headers().contains_key("if-none-match")
                || matches!(request.uri().query(), Some("delete" | "delete=")) =>
        {
            return Ok(error(StatusCode::NOT_IMPLEMENTED, "NotImplemented"));
        }
        Fault::Silent => std::future::pending().await,
        Fault::None | Fault::CutOff(_) | Fault::Basic => {}
    }
    let answer = service.call(request.map(s3s::Body::from)).await?;
    Ok(answer.map(|body| match fault {
        Fault::CutOff(length) => Limited::new(body, length).boxed_unsync(),
        _ => body.boxed_unsync(),
    }))
}
