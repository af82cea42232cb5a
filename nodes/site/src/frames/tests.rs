//! Tests the readers and writers over real sockets and pseudo-terminals.

use kailash_core::{Retry, Value, testing::NodeTest, value};
use kailash_nodes_kit::{
    policy::{MachineAddress, NodePolicy},
    testing::{FlowOutput, context, flow_context},
};
use kailash_test_support::{free_address, free_udp_address, wait::Wait};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpSocket, TcpStream},
};

use super::{
    connections::FrameConnections,
    frame_writer::{FrameWriter, WriterSettings},
    shared_connection::ConnectionState,
};
use crate::{
    connection::Peer,
    machine_write::{WritePolicy, default_max_age},
    serial_port::SerialSettings,
    testing::{OpenSource, node, node_with, select, services},
};

/// Returns a reader that has begun to listen.
async fn started(type_name: &str, config: Value) -> OpenSource {
    let mut source = OpenSource::new(&node(type_name, config));
    source.pull().await.unwrap();
    source
}

#[tokio::test]
async fn listener_keeps_its_connections_apart_and_takes_only_listed_senders() {
    let address = free_address();
    let mut source = started(
        "SocketReader",
        value!({"listen": (address.as_str()), "senders": ["127.0.0.1"], "format": "json"}),
    )
    .await;
    let stranger = TcpSocket::new_v4().unwrap();
    stranger.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut stranger = stranger.connect(address.parse().unwrap()).await.unwrap();
    drop(stranger.write_all(b"0\n").await);
    assert!(!matches!(stranger.read(&mut [0]).await, Ok(1)));
    let mut slow = TcpStream::connect(&address).await.unwrap();
    slow.write_all(b"[1,").await.unwrap();
    TcpStream::connect(&address).await.unwrap().write_all(b"{bad\n2\r\n").await.unwrap();
    assert_eq!(source.take(1, &["payload", "sender"]).await, value!([2, "127.0.0.1"]));
    slow.write_all(b"3]\n").await.unwrap();
    assert_eq!(source.take(1, &["payload"]).await, value!([[1, 3]]));
    assert_eq!(source.out.failed.iter().map(|(_, code)| code).collect::<Vec<_>>(), ["frame.format"]);
}

#[tokio::test]
async fn connection_that_begins_within_a_message_does_not_give_its_rest() {
    let address = free_address();
    let config = value!({"listen": (address.as_str()), "mid_stream": true});
    let mut source = started("SocketReader", config).await;

    // These calls block, so the bytes are waiting when the reader accepts the connection.
    let mut converter = std::net::TcpStream::connect(&address).unwrap();
    std::io::Write::write_all(&mut converter, b"2.5\n112.5\n").unwrap();

    assert_eq!(source.take(1, &["payload"]).await, value!(["112.5"]));
}

#[test]
fn listener_beyond_loopback_needs_senders() {
    let error = node_with(&services(), "SocketReader", value!({"listen": "0.0.0.0:514", "protocol": "udp"}))
        .err()
        .unwrap();
    assert!(error.message().contains("no senders are listed"), "{error}");
}

#[tokio::test]
async fn closed_connection_fails_the_reader_after_its_last_frame() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut source =
        started("SocketReader", value!({"connect": (machine.local_addr().unwrap().to_string())})).await;
    machine.accept().await.unwrap().0.write_all(b"12.5\n12.").await.unwrap();
    assert_eq!(source.take(1, &["payload"]).await, value!(["12.5"]));
    assert_eq!(source.failure().await, "machine.unreachable");
    assert_eq!((source.out.items.len(), source.out.failed[0].1.as_str()), (0, "frame.incomplete"));
}

#[tokio::test]
async fn writer_reaches_a_reader_over_tcp_and_udp_and_cannot_inject_a_second_message() {
    for (protocol, framing) in [("tcp", value!({"length_prefix": 2})), ("udp", Value::Null)] {
        let address = free_udp_address();
        let mut source = started(
            "SocketReader",
            value!({"listen": (address.as_str()), "protocol": protocol, "framing": (framing.clone())}),
        )
        .await;
        let writer =
            node("SocketWriter", value!({"address": address, "protocol": protocol, "framing": framing}));
        for (message, expected) in [(value!("a\nb"), "a\nb"), (value!({"n": 1}), "{\"n\":1}")] {
            writer.run(value!({"message": message})).await.unwrap();
            assert_eq!(source.take(1, &["payload"]).await, value!([expected]));
        }
    }
    let writer = node("SocketWriter", value!({"address": (free_address())}));
    assert_eq!(writer.run(value!({"message": "a\nstop"})).await.unwrap_err().code(), "frame.content");
    assert_ne!(writer.run(value!({"message": "a"})).await.unwrap_err().retry(), Retry::Never);
}

#[tokio::test]
async fn message_that_breaks_off_is_in_doubt() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let writer = node("SocketWriter", value!({"address": (machine.local_addr().unwrap().to_string())}));
    let break_off = async { machine.accept().await.unwrap().0.read_u8().await };
    let (written, _) = tokio::join!(writer.run(value!({"message": ("x".repeat(16 << 20))})), break_off);
    let error = written.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("write.in_doubt", Retry::Never));
}

/// Builds nodes that belong to one host.
fn neighbours<const N: usize>(nodes: [(&str, Value); N]) -> [NodeTest; N] {
    let services = services();
    nodes.map(|(type_name, config)| node_with(&services, type_name, config).unwrap())
}

async fn payloads(reader: &NodeTest) -> Value {
    select(reader.run(value!({})).await.unwrap().get("messages").unwrap(), &["payload"])
}

async fn ask(writer: &NodeTest, question: &str) {
    writer.run(value!({"message": question})).await.unwrap();
}

/// Answers each line at once, until the stream ends.
async fn answer_questions(stream: impl AsyncRead + AsyncWrite + Unpin) {
    let mut lines = BufReader::new(stream).lines();
    while let Ok(Some(question)) = lines.next_line().await {
        drop(lines.get_mut().write_all(format!("{question}!\r\n").as_bytes()).await);
    }
}

/// Starts a machine that serves one connection at a time, and returns its address.
async fn answering_machine() -> String {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = machine.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = machine.accept().await {
            answer_questions(stream).await;
        }
    });
    address
}

/// Checks that each reader gets its answer, whichever node starts first.
async fn assert_dialogue(writer: &NodeTest, first: &NodeTest, second: &NodeTest) {
    assert_eq!(tokio::join!(payloads(first), ask(writer, "a")).0, value!(["a!"]));
    assert_eq!(tokio::join!(ask(writer, "b"), payloads(first)).1, value!(["b!"]));

    ask(writer, "c").await;
    assert_eq!(payloads(first).await, value!(["c!"]));

    ask(writer, "d").await;
    assert_eq!(payloads(second).await, value!(["d!"]));

    let (first, second, ()) = tokio::join!(payloads(first), payloads(second), ask(writer, "e"));
    assert_eq!([first, second], [value!(["e!"]), value!(["e!"])]);
}

#[tokio::test]
async fn reader_gets_the_answers_to_a_writer_of_the_same_address() {
    let address = answering_machine().await;
    let reader = value!({"connect": (address.as_str()), "max_messages": 1, "duration": 20});
    let [writer, first, second] = neighbours([
        ("SocketWriter", value!({"address": address})),
        ("SocketReader", reader.clone()),
        ("SocketReader", reader),
    ]);
    assert_dialogue(&writer, &first, &second).await;
}

#[tokio::test]
async fn run_does_not_get_the_answer_to_an_earlier_run() {
    let address = answering_machine().await;
    let [writer, reader, witness] = neighbours([
        ("SocketWriter", value!({"address": (address.as_str())})),
        ("SocketReader", value!({"connect": (address.as_str()), "max_messages": 1})),
        ("SocketReader", value!({"connect": address})),
    ]);
    ask(&writer, "a").await;
    let mut witness = OpenSource::new(&witness);
    assert_eq!(witness.take(1, &["payload"]).await, value!(["a!"]));

    let later_run = context(4711);
    let mut source = reader.source(&later_run).unwrap();
    let (collected, ()) =
        tokio::join!(biased; FlowOutput::drain(&mut *source, &later_run), ask(&writer, "b"));

    assert_eq!(select(&collected.0.items.into(), &["payload"]), value!(["b!"]));
}

#[tokio::test]
async fn run_fails_at_a_message_that_it_would_otherwise_omit() {
    for (sent, code) in [("1\n{bad\n2\n", "frame.format"), ("1;2;3;", "frame.incomplete")] {
        let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = machine.local_addr().unwrap().to_string();
        let reader = node("SocketReader", value!({"connect": address, "format": "json", "duration": 1}));
        let send = async {
            let mut connection = machine.accept().await.unwrap().0;
            connection.write_all(sent.as_bytes()).await.unwrap();
            connection
        };

        let (result, _connection) = tokio::join!(reader.run(value!({})), send);

        assert_eq!(result.unwrap_err().code(), code);
    }
}

#[tokio::test]
async fn run_returns_the_messages_before_the_machine_has_closed_the_connection() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let reader = node(
        "SocketReader",
        value!({"connect": (machine.local_addr().unwrap().to_string()), "duration": 20}),
    );
    let report =
        async |text: &str| machine.accept().await.unwrap().0.write_all(text.as_bytes()).await.unwrap();

    assert_eq!(tokio::join!(payloads(&reader), report("12.5\r\n12.7\r\n")).0, value!(["12.5", "12.7"]));
    assert_eq!(reader.warnings()[0].1.code(), "frame.ended");

    let (without_messages, ()) = tokio::join!(reader.run(value!({})), report(""));
    assert_eq!(without_messages.unwrap_err().code(), "machine.unreachable");
}

#[tokio::test]
async fn writer_encodes_text_and_refuses_a_character_that_the_encoding_lacks() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = machine.local_addr().unwrap().to_string();
    let writer = node("SocketWriter", value!({"address": address, "encoding": "latin-1"}));
    let receive = async {
        let mut bytes = Vec::new();
        machine.accept().await.unwrap().0.read_to_end(&mut bytes).await.unwrap();
        bytes
    };

    assert_eq!(tokio::join!(receive, ask(&writer, "\u{aa}\u{80}\u{9f}°C")).0, b"\xaa\x80\x9f\xb0C\n");
    assert_eq!(writer.run(value!({"message": "5 Ω"})).await.unwrap_err().code(), "frame.content");
}

#[tokio::test]
async fn writer_of_a_flow_keeps_its_connection_and_replaces_a_closed_one() {
    let machine = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = MachineAddress::parse(&machine.local_addr().unwrap().to_string(), None).unwrap();
    let peer = Peer { address, serial: SerialSettings::default(), policy: NodePolicy::default() };
    let policy = WritePolicy { is_idempotent: false, max_age: default_max_age() };
    let settings = WriterSettings::new(peer.clone(), false, None, None, policy).unwrap();
    let connections = FrameConnections::default();
    let writer = FrameWriter::new(settings, connections.clone());
    let cx = flow_context();

    for _ in 0..2 {
        writer.check(&cx).await.unwrap();
        writer.write(&value!("a"), &cx).await.unwrap();
        writer.write(&value!("b"), &cx).await.unwrap();
        let connection = connections.socket(&peer, &cx).await.unwrap();

        let mut bytes = [0; 4];
        machine.accept().await.unwrap().0.read_exact(&mut bytes).await.unwrap();
        assert_eq!(&bytes, b"a\nb\n");

        let is_closed = async || (connection.state().await == ConnectionState::Closed).then_some(());
        Wait::new("the end of the connection").some(is_closed).await;
    }
}

mod needs_logger {
    use super::*;

    #[tokio::test]
    async fn syslog_arrives_in_each_of_its_forms() {
        for (protocol, options) in
            [("udp", "--rfc3164"), ("udp", "--rfc5424"), ("tcp", "--rfc3164"), ("tcp", "--octet-count")]
        {
            let address = free_udp_address();
            let mut source = started(
                "SocketReader",
                value!({"listen": (address.as_str()), "protocol": protocol, "format": "syslog"}),
            )
            .await;
            let (host, port) = address.split_once(':').unwrap();
            let mut logger = std::process::Command::new("logger");
            logger.args([
                &format!("--{protocol}"),
                options,
                "-n",
                host,
                "-P",
                port,
                "-t",
                "door",
                "-p",
                "local3.err",
                "--",
                "-18.5 °C",
            ]);
            assert!(logger.status().unwrap().success());
            let fields = ["payload.facility", "payload.severity", "payload.app", "payload.message"];
            assert_eq!(
                source.take(1, &fields).await,
                value!(["local3", "err", "door", "-18.5 °C"]),
                "{options}"
            );
        }
    }
}

mod needs_socat {
    use kailash_test_support::site::SerialCable;

    use super::*;
    use crate::serial_port::{PortUse, SerialPort};

    #[tokio::test]
    async fn reader_gets_an_answer_that_comes_as_soon_as_the_port_is_open() {
        let folder = tempfile::tempdir().unwrap();
        let cable = SerialCable::plug_in(folder.path());
        let scale =
            SerialPort::open(cable.far.as_ref(), SerialSettings::default(), PortUse::Exclusive).unwrap();
        tokio::spawn(answer_questions(scale));

        let reader = value!({"device": (cable.near.as_str()), "serial": "19200 8N1", "max_messages": 1, "duration": 20});
        let [writer, first, second] = neighbours([
            ("SerialWriter", value!({"device": (cable.near.as_str())})),
            ("SerialReader", reader.clone()),
            ("SerialReader", reader),
        ]);
        assert_dialogue(&writer, &first, &second).await;
    }

    #[tokio::test]
    async fn reader_gets_what_a_writer_sends_and_returns_with_its_device() {
        let folder = tempfile::tempdir().unwrap();
        for framing in
            [value!("lines"), value!({"delimiter": "\u{3}"}), value!({"length": 4}), value!({"pause": 0.05})]
        {
            let cable = SerialCable::plug_in(folder.path());
            let config = |device: &str| value!({"device": device, "serial": "115200 8N1", "framing": (framing.clone())});
            let reader = node("SerialReader", config(&cable.near));
            let mut source = OpenSource::new(&reader);
            source.pull().await.unwrap();
            let stranger = node("SerialReader", config(&cable.near));
            assert!(OpenSource::new(&stranger).pull().await.unwrap_err().message().contains("another node"));
            for message in ["12.5", "13.0"] {
                node("SerialWriter", config(&cable.far)).run(value!({"message": message})).await.unwrap();
                assert_eq!(source.take(1, &["payload"]).await, value!([message]), "{framing:?}");
            }
            drop(cable);
            assert_eq!(source.failure().await, "machine.unreachable");
            let missing = OpenSource::new(&reader).pull().await.unwrap_err();
            assert_ne!(missing.retry(), Retry::Never);
        }
    }
}
