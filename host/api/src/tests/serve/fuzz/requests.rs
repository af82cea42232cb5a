//! Requests for the operations of the OpenAPI document, each mutated in one part.

use std::{fmt, net::SocketAddr};

use rand::{RngExt, rngs::StdRng, seq::SliceRandom};
use serde_json::{Value as Json, json};

use super::{
    bodies::{self, FORBIDDEN, WORKFLOWS},
    host::FuzzedHost,
    mutate::{self, odd_number, odd_text, pick},
};

/// Headers that the host reads, with a value that each could have.
const HEADERS: [(&str, &str); 14] = [
    ("Authorization", "Bearer key"),
    ("X-API-Key", "key"),
    ("Host", "[::1]:99999"),
    ("Origin", "null"),
    ("Accept", "text/event-stream"),
    ("Content-Type", "text/yaml; charset=utf-16"),
    ("Content-Length", "4294967296"),
    ("Transfer-Encoding", "gzip, chunked"),
    ("Expect", "100-continue"),
    ("Upgrade", "websocket"),
    ("Last-Event-ID", "18446744073709551615"),
    ("Idempotency-Key", "once"),
    ("If-None-Match", "*"),
    ("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"),
];

/// The part of a request that is mutated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MutatedPart {
    Nothing,
    Path,
    Query,
    Header,
    BodyValue,
    BodyText,
    Chunks,
    HeadBytes,
}

/// One method of one path.
pub(super) struct Operation<'a> {
    method: String,
    path: &'a str,
    description: &'a Json,
}

impl fmt::Display for Operation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

pub(super) struct Request {
    pub(super) bytes: Vec<u8>,
    /// Whether the framing is intact, so that the host does not wait for more.
    pub(super) is_complete: bool,
}

/// The API of one host, with the runs that exist there.
pub(super) struct ApiModel {
    openapi: Json,
    address: SocketAddr,
    runs: Vec<String>,
}

impl ApiModel {
    /// Creates workflows, runs, a flow and an entry on the host, and reads its OpenAPI document.
    pub(super) fn discover(host: &FuzzedHost) -> Self {
        let send = |request: &str, body: Json| {
            let (status, response) = host.send_valid(request, &body.to_string());
            assert!((200..300).contains(&status), "{request}: {status} {response}");
            serde_json::from_str::<Json>(&response).unwrap()
        };
        for name in WORKFLOWS {
            send("POST /workflows", bodies::document(name));
        }
        send("PUT /flows/tick", json!({}));
        send("PUT /cluster/map/go", json!({"value": 1}));
        let run =
            |name| send("POST /execute", json!({"workflow": name}))["run_id"].as_str().unwrap().to_owned();
        let runs = ["add", "add", "wait", "wait", "wait", "tick"].map(run).into();
        Self { openapi: send("GET /openapi.json", json!({})), address: host.address, runs }
    }

    /// Returns every operation, in random order. Those with a body occur three times, because they have the most to
    /// mutate.
    pub(super) fn operations(&self, rng: &mut StdRng) -> Vec<Operation<'_>> {
        let mut all = Vec::new();
        for (path, methods) in self.openapi["paths"].as_object().unwrap() {
            for (method, description) in methods.as_object().unwrap() {
                let times = if description["requestBody"].is_null() { 1 } else { 3 };
                all.extend((0..times).map(|_| Operation {
                    method: method.to_uppercase(),
                    path,
                    description,
                }));
            }
        }
        all.shuffle(rng);
        all
    }

    pub(super) fn request(&self, operation: &Operation<'_>, rng: &mut StdRng) -> Request {
        use MutatedPart::{BodyText, BodyValue, Chunks, HeadBytes, Header, Nothing, Path, Query};
        let part = if operation.description["requestBody"].is_null() {
            pick(rng, &[Nothing, Path, Query, Query, Header, HeadBytes])
        } else {
            pick(
                rng,
                &[
                    Nothing, Path, Header, HeadBytes, Chunks, BodyText, BodyText, BodyValue, BodyValue,
                    BodyValue,
                ],
            )
        };
        let workflow = pick(rng, &WORKFLOWS);
        let target = self.path(operation, workflow, part, rng) + &self.query(operation, workflow, part, rng);
        let (media, body) = self.body(operation, workflow, part, rng);
        for word in FORBIDDEN {
            assert!(!String::from_utf8_lossy(&body).contains(word), "a request must not name `{word}`");
        }
        let mut head = format!("{} {target} HTTP/1.1\r\n", operation.method);
        if part == Header {
            let (name, value) = pick(rng, &HEADERS);
            head += &format!("{name}: {}\r\n", if rng.random() { value.to_owned() } else { odd_text(rng) });
        }
        head += &format!("Host: {}\r\nContent-Type: {media}\r\n", self.address);
        head += if operation.path == "/ws" {
            "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
        } else {
            "Connection: close\r\n"
        };
        let (framing, body) = if part == Chunks || rng.random_ratio(1, 8) {
            ("Transfer-Encoding: chunked".to_owned(), chunked(&body, part, rng))
        } else {
            (format!("Content-Length: {}", body.len()), body)
        };
        let mut bytes = format!("{head}{framing}\r\n\r\n").into_bytes();
        if part == HeadBytes {
            mutate::bytes(rng, &mut bytes);
        }
        bytes.extend(body);
        Request { bytes, is_complete: ![Header, Chunks, HeadBytes].contains(&part) }
    }

    fn path(&self, operation: &Operation<'_>, workflow: &str, part: MutatedPart, rng: &mut StdRng) -> String {
        let segments = operation.path.split('/').map(|segment| match segment {
            _ if !segment.starts_with('{') => segment.to_owned(),
            _ if part == MutatedPart::Path => encode(&odd_text(rng)),
            "{name}" => workflow.to_owned(),
            "{run}" => pick(rng, &self.runs),
            "{type}" => "Expression".to_owned(),
            "{id}" | "{member}" => "1".to_owned(),
            _ => "go".to_owned(),
        });
        segments.collect::<Vec<_>>().join("/")
    }

    fn query(
        &self,
        operation: &Operation<'_>,
        workflow: &str,
        part: MutatedPart,
        rng: &mut StdRng,
    ) -> String {
        let mut pairs = Vec::new();
        let parameters = operation.description["parameters"].as_array().into_iter().flatten();
        for parameter in parameters.filter(|parameter| parameter["in"] == "query") {
            if parameter["required"] != true
                && !rng.random_ratio(if part == MutatedPart::Query { 2 } else { 1 }, 4)
            {
                continue;
            }
            let name = parameter["name"].as_str().unwrap();
            let value = match rng.random_range(0..3) {
                0 if part == MutatedPart::Query => odd_text(rng).into(),
                1 if part == MutatedPart::Query => odd_number(rng),
                _ => bodies::example(rng, &self.openapi, &parameter["schema"], name, workflow),
            };
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            pairs.push(format!("{name}={}", encode(&text)));
        }
        if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
    }

    /// The media type and the bytes of the body.
    fn body(
        &self,
        operation: &Operation<'_>,
        workflow: &str,
        part: MutatedPart,
        rng: &mut StdRng,
    ) -> (&'static str, Vec<u8>) {
        let content = &operation.description["requestBody"]["content"];
        if content.is_null() {
            return ("application/json", Vec::new());
        }
        let mut value =
            bodies::example(rng, &self.openapi, &content["application/json"]["schema"], "", workflow);
        if part == MutatedPart::BodyValue {
            mutate::value(rng, &mut value);
        }
        let is_yaml = !content["application/yaml"].is_null() && rng.random();
        let mut bytes = match rng.random_range(0..10) {
            0 if is_yaml => bodies::alias_bomb(),
            _ if is_yaml && part != MutatedPart::BodyValue => bodies::YAML.replace("add", workflow),
            _ => value.to_string(),
        }
        .into_bytes();
        if part == MutatedPart::BodyText {
            mutate::bytes(rng, &mut bytes);
        }
        (if is_yaml { "application/yaml" } else { "application/json" }, bytes)
    }
}

/// Percent-encodes all but `%`, so that broken escapes are preserved.
fn encode(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"%.-_".contains(&byte);
    text.bytes()
        .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// The body in chunks, with false sizes or broken framing if that is the mutated part.
fn chunked(body: &[u8], part: MutatedPart, rng: &mut StdRng) -> Vec<u8> {
    let mut bytes = Vec::new();
    for chunk in body.chunks(pick(rng, &[7, 64, 4096])) {
        let size = match rng.random_range(0..20) {
            0 if part == MutatedPart::Chunks => {
                pick(rng, &["ffffffff", "ffffffffffffffff", "-1", "0", ""]).to_owned()
            }
            1 => format!("{:x};name=value", chunk.len()),
            _ => format!("{:x}", chunk.len()),
        };
        bytes.extend([size.as_bytes(), b"\r\n", chunk, b"\r\n"].concat());
    }
    bytes.extend(pick(rng, &["0\r\n\r\n", "0\r\nTrailer: value\r\n\r\n"]).bytes());
    if part == MutatedPart::Chunks && rng.random() {
        mutate::bytes(rng, &mut bytes);
    }
    bytes
}
