//! etcd member startup and a gRPC client for put, get and status (a subset of `etcdserverpb`).

use std::{path::Path, process::Command};

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;

use crate::{BenchResult, cluster::MemberConfig, grpc, process::Process, wire};

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

/// The shortest election timeout that etcd accepts with a 100 ms heartbeat. etcd waits one to two times this long.
const ELECTION_MS: &str = "500";

/// Starts the member `config` of the cluster `all`.
pub(crate) fn start(config: &MemberConfig, all: &[MemberConfig], log: &Path) -> BenchResult<Process> {
    let peers: Vec<_> = all.iter().map(|config| format!("{}=http://{}", config.name, config.peers)).collect();
    let clients = format!("http://{}", config.clients);
    let peer = format!("http://{}", config.peers);
    let mut command = Command::new("etcd");
    command
        .args(["--name", &config.name, "--heartbeat-interval", "100", "--election-timeout", ELECTION_MS])
        .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &peers.join(","), "--logger", "zap", "--log-level", "error"])
        .arg("--data-dir")
        .arg(&config.data);
    Process::start(&mut command, log)
}

/// A connection of one client to one member.
pub(crate) struct EtcdClient {
    sender: http2::SendRequest<Full<Bytes>>,
    host: String,
}

impl EtcdClient {
    pub(crate) async fn connect(host: &str) -> BenchResult<Self> {
        let wire = TokioIo::new(wire::connect(host).await?);
        let (sender, connection) = http2::Builder::new(TokioExecutor::new()).handshake(wire).await?;
        // Requests report connection errors.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Self { sender, host: host.to_owned() })
    }

    pub(crate) async fn put(&mut self, key: &str, value: &str) -> BenchResult {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let value = Bytes::copy_from_slice(value.as_bytes());
        let request = PutRequest { key, value };
        let _: PutResponse =
            grpc::call(&mut self.sender, &self.host, "/etcdserverpb.KV/Put", &request).await?;
        Ok(())
    }

    pub(crate) async fn get(&mut self, key: &str) -> BenchResult<Option<String>> {
        let request = RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()) };
        let path = "/etcdserverpb.KV/Range";
        let response: RangeResponse = grpc::call(&mut self.sender, &self.host, path, &request).await?;
        let value = response.kvs.first().map(|entry| String::from_utf8(entry.value.to_vec()));
        Ok(value.transpose()?)
    }

    /// Returns whether the connected member is the leader.
    pub(crate) async fn is_leader(&mut self) -> BenchResult<bool> {
        let path = "/etcdserverpb.Maintenance/Status";
        let status: StatusResponse =
            grpc::call(&mut self.sender, &self.host, path, &StatusRequest {}).await?;
        Ok(status.leader != 0 && status.header.is_some_and(|header| header.member_id == status.leader))
    }
}
