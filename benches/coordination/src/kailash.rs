//! Kailash host startup and an HTTP client for put, get and status.

use std::{path::Path, process::Command};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, StatusCode, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde_json::Value;

use crate::{BenchResult, cluster::MemberConfig, process::Process, wire};

/// Starts `program` as the host `config` of the cluster `all`. The other hosts join the first one.
pub(crate) fn start(program: &Path, config: &MemberConfig, all: &[MemberConfig], log: &Path) -> BenchResult<Process> {
    let mut command = Command::new(program);
    command.args(["serve", "--listen", &config.clients, "--data"]).arg(&config.data);
    command.args(["--set", &format!("identity.id={}", config.name)]);
    command.args(["--set", &format!("cluster.listen={}", config.peers)]);
    if let Some(first) = all.first().filter(|first| first.name != config.name) {
        command.args(["--set", &format!(r#"cluster.join=["{}"]"#, first.peers)]);
    }
    Process::start(&mut command, log)
}

/// A connection of one client to one host.
pub(crate) struct KailashClient {
    sender: http1::SendRequest<Full<Bytes>>,
    host: String,
}

impl KailashClient {
    pub(crate) async fn connect(host: &str) -> BenchResult<Self> {
        let wire = TokioIo::new(wire::connect(host).await?);
        let (sender, connection) = http1::handshake(wire).await?;
        // Requests report connection errors.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Self { sender, host: host.to_owned() })
    }

    async fn send(&mut self, method: Method, path: &str, content: String) -> BenchResult<(StatusCode, Bytes)> {
        let request = Request::builder().method(method).uri(path).header("host", &self.host);
        let request =
            request.header("content-type", "application/json").body(Full::new(Bytes::from(content)))?;
        self.sender.ready().await?;
        let response = self.sender.send_request(request).await?;
        Ok((response.status(), response.into_body().collect().await?.to_bytes()))
    }

    /// Writes `value`, which must contain only letters and digits.
    pub(crate) async fn put(&mut self, key: &str, value: &str) -> BenchResult {
        let content = format!(r#"{{"value":"{value}"}}"#);
        match self.send(Method::PUT, &format!("/cluster/map/{key}"), content).await? {
            (StatusCode::OK, _) => Ok(()),
            response => Err(format!("a put: {response:?}").into()),
        }
    }

    pub(crate) async fn get(&mut self, key: &str) -> BenchResult<Option<String>> {
        match self.send(Method::GET, &format!("/cluster/map/{key}"), String::new()).await? {
            (StatusCode::OK, body) => {
                let body: Value = serde_json::from_slice(&body)?;
                Ok(body["value"].as_str().map(str::to_owned))
            }
            (StatusCode::NOT_FOUND, _) => Ok(None),
            response => Err(format!("a get: {response:?}").into()),
        }
    }

    /// Returns the cluster status as this host sees it.
    async fn status(&mut self) -> BenchResult<Value> {
        match self.send(Method::GET, "/cluster", String::new()).await? {
            (StatusCode::OK, body) => Ok(serde_json::from_slice(&body)?),
            response => Err(format!("the status: {response:?}").into()),
        }
    }

    /// Returns whether the connected host is the leader.
    pub(crate) async fn is_leader(&mut self) -> BenchResult<bool> {
        let status = self.status().await?;
        Ok(status["leader"].is_string() && status["leader"] == status["member"])
    }

    /// Returns the number of voters.
    pub(crate) async fn voters(&mut self) -> BenchResult<usize> {
        let status = self.status().await?;
        let members = status["members"].as_array().ok_or("a status without members")?;
        Ok(members.iter().filter(|member| member["voter"] == true).count())
    }
}
