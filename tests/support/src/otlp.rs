//! A mock OTLP collector that receives HTTP requests and decodes them with an independent protobuf reader.
//!
//! The field numbers are those of `opentelemetry/proto/trace/v1/trace.proto` and `metrics/v1/metrics.proto`.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::mpsc::{Receiver, channel},
    thread,
};

/// One request: its path, its resource, and its spans or metrics.
pub struct ExportRequest {
    /// The path of the URL.
    pub path: String,
    /// The header `Content-Type`.
    pub content_type: String,
    /// The attributes of the resource.
    pub resource: BTreeMap<String, String>,
    /// The spans of all scopes.
    pub spans: Vec<ExportedSpan>,
    /// The raw metrics: name, description and unit in fields 1 to 3, a gauge in 5, a sum in 7, a histogram in 9.
    pub metrics: Vec<ProtoMessage>,
}

/// A received span.
#[derive(Debug)]
pub struct ExportedSpan {
    /// The trace id.
    pub trace: Vec<u8>,
    /// The span id.
    pub id: Vec<u8>,
    /// The id of the parent span; empty for a root.
    pub parent: Vec<u8>,
    /// The name of the operation.
    pub name: String,
    /// Nanoseconds since 1970.
    pub started: u64,
    /// Nanoseconds since 1970.
    pub ended: u64,
    /// 0 for unset, 1 for OK, 2 for an error.
    pub status: u64,
    /// The attributes, with their values as text.
    pub attributes: BTreeMap<String, String>,
}

/// Listens on a free port. Returns the base URL and the channel of received requests.
pub fn collector() -> (String, Receiver<ExportRequest>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, received) = channel();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            // Record the request before responding, so that the test finds it afterwards.
            if sender.send(receive(&stream)).is_err() {
                return;
            }
            stream.write_all(RESPONSE).unwrap();
        }
    });
    (url, received)
}

const RESPONSE: &[u8] =
    b"HTTP/1.1 200 OK\r\ncontent-type: application/x-protobuf\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

fn receive(stream: &TcpStream) -> ExportRequest {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    let mut headers = BTreeMap::new();
    reader.read_line(&mut line).unwrap();
    let path = line.split(' ').nth(1).unwrap().to_owned();
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).unwrap();
        let Some((name, value)) = header.trim().split_once(':') else { break };
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let mut body = vec![0; headers["content-length"].parse().unwrap()];
    reader.read_exact(&mut body).unwrap();
    let mut resource = BTreeMap::new();
    let mut spans = Vec::new();
    let mut metrics = Vec::new();
    for batch in ProtoMessage::read(&body).messages(1) {
        resource.extend(batch.messages(1).iter().flat_map(|resource| attributes(resource, 1)));
        for scope in batch.messages(2) {
            match path.ends_with("/metrics") {
                true => metrics.extend(scope.messages(2)),
                false => spans.extend(scope.messages(2).iter().map(span)),
            }
        }
    }
    ExportRequest { path, content_type: headers["content-type"].clone(), resource, spans, metrics }
}

fn span(message: &ProtoMessage) -> ExportedSpan {
    ExportedSpan {
        trace: message.bytes(1),
        id: message.bytes(2),
        parent: message.bytes(4),
        name: message.text(5),
        started: message.number(7),
        ended: message.number(8),
        attributes: attributes(message, 9),
        status: message.messages(15).first().map_or(0, |status| status.number(3)),
    }
}

/// Returns the key-value pairs in `field`, with strings, integers and floats as text.
pub fn attributes(message: &ProtoMessage, field: u64) -> BTreeMap<String, String> {
    let pairs = message.messages(field);
    let entries = pairs.iter().map(|pair| {
        let value = &pair.messages(2)[0];
        let text = match value.0.keys().next() {
            Some(3) => value.number(3).to_string(),
            Some(4) => f64::from_bits(value.number(4)).to_string(),
            _ => value.text(1),
        };
        (pair.text(1), text)
    });
    entries.collect()
}

/// A protobuf message: the values for each field number.
pub struct ProtoMessage(BTreeMap<u64, Vec<ProtoField>>);

enum ProtoField {
    Number(u64),
    Bytes(Vec<u8>),
}

impl ProtoMessage {
    fn read(mut bytes: &[u8]) -> Self {
        let mut fields: BTreeMap<u64, Vec<ProtoField>> = BTreeMap::new();
        while !bytes.is_empty() {
            let tag = varint(&mut bytes);
            let field = match tag & 7 {
                0 => ProtoField::Number(varint(&mut bytes)),
                1 => ProtoField::Number(u64::from_le_bytes(take(&mut bytes, 8).try_into().unwrap())),
                2 => {
                    let length = usize::try_from(varint(&mut bytes)).unwrap();
                    ProtoField::Bytes(take(&mut bytes, length).to_vec())
                }
                5 => ProtoField::Number(u32::from_le_bytes(take(&mut bytes, 4).try_into().unwrap()).into()),
                other => panic!("no wire type {other}"),
            };
            fields.entry(tag >> 3).or_default().push(field);
        }
        Self(fields)
    }

    fn all(&self, field: u64) -> &[ProtoField] {
        self.0.get(&field).map_or(&[], Vec::as_slice)
    }

    /// Returns the messages in a repeated field.
    pub fn messages(&self, field: u64) -> Vec<Self> {
        let bytes = self.all(field).iter().filter_map(|field| match field {
            ProtoField::Bytes(bytes) => Some(Self::read(bytes)),
            ProtoField::Number(_) => None,
        });
        bytes.collect()
    }

    /// Returns the bytes in `field`, which are empty if it is absent.
    pub fn bytes(&self, field: u64) -> Vec<u8> {
        match self.all(field).first() {
            Some(ProtoField::Bytes(bytes)) => bytes.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns the string in `field`, which is empty if it is absent.
    pub fn text(&self, field: u64) -> String {
        String::from_utf8(self.bytes(field)).unwrap()
    }

    /// Returns the integer or the bits of the float in `field`, or 0 if it is absent.
    pub fn number(&self, field: u64) -> u64 {
        match self.all(field).first() {
            Some(ProtoField::Number(number)) => *number,
            _ => 0,
        }
    }
}

fn take<'b>(bytes: &mut &'b [u8], count: usize) -> &'b [u8] {
    let (taken, rest) = bytes.split_at(count);
    *bytes = rest;
    taken
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    let mut shift = 0;
    loop {
        let byte = take(bytes, 1)[0];
        value |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if byte & 0x80 == 0 {
            return value;
        }
    }
}
