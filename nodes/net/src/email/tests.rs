//! Tests `SendEmail` against aiosmtpd, whose parser reads what was sent, and against the replies of other servers.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use kailash_core::{Map, Result, Retry, Services, Value, testing::NodeTest, value};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use super::{
    SendEmail,
    refusal::MAX_UNKNOWN_TIME,
    session::{REPLY_TIMEOUT, SmtpSession},
};

fn node(server: &str, more: Value) -> Result<NodeTest> {
    let config = value!({"server": server, "from": "Presse 7 <p7@plant.example>", "to": "a@plant.example", "subject": "s", "text": "t"});
    let mut config = config.into_map().unwrap();
    config.extend(more.into_map().unwrap());
    NodeTest::new::<SendEmail>(config.into(), &Services::default())
}

async fn send(server: &str, more: Value) -> Result<Map> {
    node(server, more)?.run(value!({})).await
}

#[tokio::test]
async fn address_with_a_header_and_password_without_tls_are_refused() {
    let closed = format!("smtp://{}", kailash_test_support::free_address());
    for to in [
        "a@plant.example\r\nBcc: b@plant.example",
        "\"x\nBcc: b@plant.example\" <a@plant.example>",
        "a@plant.example, b@plant.example",
        "a@plant.example, B <b@plant.example>",
        "A <a@plant.example>, B <b@plant.example>",
    ] {
        assert_eq!(send(&closed, value!({"to": to})).await.unwrap_err().code(), "email.message", "{to}");
    }
    let plain = value!({"server": "smtp://mail.example", "tls": false, "username": "u", "password": "env:P", "from": "a@b.example"});
    let error = NodeTest::new::<SendEmail>(plain, &Services::default()).err().unwrap();
    assert!(error.message().contains("without TLS"), "{error}");
}

/// Sends a message to a server that follows [`serve_script`]. Also returns what the server has received.
async fn send_to_script(replies: &[(&str, &[u8])], more: Value) -> (Result<Map>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    tokio::join!(send(&url, more), serve_script(&listener, replies))
}

/// Serves one client, and usually accepts everything. `replies` replace the answers to the lines that start with a text, or
/// the `greeting`. Returns what it has received.
async fn serve_script(listener: &TcpListener, replies: &[(&str, &[u8])]) -> String {
    const USUAL: [(&str, &[u8]); 5] = [
        ("greeting", b"220 ready"),
        ("EHLO", b"250-mail\r\n250 AUTH PLAIN"),
        ("AUTH", b"235 ok"),
        ("DATA", b"354 send it"),
        ("", b"250 ok"),
    ];
    let reply_to = |line: &str| {
        let (_, reply) = replies.iter().chain(&USUAL).find(|(start, _)| line.starts_with(start)).unwrap();
        [reply, &b"\r\n"[..]].concat()
    };

    let mut stream = BufReader::new(listener.accept().await.unwrap().0);
    stream.write_all(&reply_to("greeting")).await.unwrap();

    let mut received = String::new();
    let mut is_in_message = false;
    let mut line = String::new();
    while stream.read_line(&mut line).await.unwrap_or(0) > 0 {
        if !is_in_message || line == ".\r\n" {
            let reply = reply_to(&line);
            is_in_message = reply.starts_with(b"354");
            drop(stream.write_all(&reply).await);
        }
        received += &std::mem::take(&mut line);
    }
    received
}

/// Returns the settings of a login, with the file that they name. RFC 2195 has this user as its example.
fn login() -> (Value, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "tanstaaftanstaaf").unwrap();
    (value!({"username": "tim", "password": (format!("file:{}", file.path().display()))}), file)
}

#[tokio::test]
async fn only_a_refusal_of_the_message_or_its_recipients_is_final() {
    let (login, _file) = login();
    for (step, reply, is_final) in [
        ("greeting", "554 no service", false),
        ("greeting", "* OK IMAP is ready", false),
        ("EHLO", "250 without a login", false),
        ("EHLO", "250-mail\r\n250 AUTH GSSAPI", false),
        ("AUTH", "550 no such account", false),
        ("AUTH", "500 unknown: AUTH PLAIN AHRpbQB0YW5zdGFhZnRhbnN0YWFm", false),
        ("MAIL", "553 not your address", false),
        ("RCPT", "530 log in first", false),
        ("RCPT", "554 5.7.1 Client host rejected", false),
        ("RCPT", "554 5.7.1 <a@plant.example>: Relay access denied", false),
        ("RCPT", "554 5.7.1 Service unavailable; Client host [192.0.2.1] blocked", false),
        ("RCPT", "550 5.7.1 Unable to relay", false),
        ("RCPT", "550 Authentication Required", false),
        ("RCPT", "550 5.7.60 SMTP; not permitted", false),
        ("RCPT", "550 5.1.1 <5.7.60@plant.example> is unknown", true),
        ("RCPT", "550 no such user", true),
        ("DATA", "250 out of step", false),
        (".", "452 no room", false),
        (".", "552 too large", true),
    ] {
        let error = send_to_script(&[(step, reply.as_bytes())], login.clone()).await.0.unwrap_err();

        assert_eq!(error.retry() == Retry::Never, is_final, "{error}");
        assert!(!error.message().contains("AHRpbQ"), "{error}");
    }
}

#[tokio::test]
async fn recipient_that_is_not_relayed_fails_the_item_after_the_others_have_it() {
    let replies: [(&str, &[u8]); 1] = [("RCPT TO:<b@", b"554 5.7.1 Relay access denied")];

    let (outcome, received) = send_to_script(&replies, value!({"cc": ["b@other.example"]})).await;

    assert!(received.contains("Subject:"), "{received}");
    let error = outcome.unwrap_err();
    assert_eq!(error.retry(), Retry::Never);
    assert!(error.message().contains("b@other.example"), "{error}");
}

#[tokio::test]
async fn unknown_recipients_hold_up_a_message_for_a_limited_time() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    let node = node(&url, value!({"cc": ["typo@plnat.example", "typo@plant.example"]})).unwrap();
    let attempt = async |reply: &'static str| {
        let replies = [("RCPT TO:<typo", reply.as_bytes())];
        tokio::join!(node.run(value!({})), serve_script(&listener, &replies)).0
    };
    let unknown = "450 4.1.2 Domain not found";
    assert_ne!(attempt(unknown).await.unwrap_err().retry(), Retry::Never);

    tokio::time::pause();
    tokio::time::advance(MAX_UNKNOWN_TIME).await;
    tokio::time::resume();
    assert!(attempt(unknown).await.unwrap_err().message().contains("sent only to the other"));

    // Once they were found, the next outage gets the whole time again.
    attempt("250 ok").await.unwrap();
    assert_ne!(attempt(unknown).await.unwrap_err().retry(), Retry::Never);
}

#[tokio::test]
async fn missing_password_is_not_final() {
    let (login, file) = login();
    drop(file);

    let error = send_to_script(&[], login).await.0.unwrap_err();

    assert_ne!(error.retry(), Retry::Never, "{error}");
}

#[tokio::test]
async fn old_relay_gets_helo_and_only_ascii() {
    let replies: [(&str, &[u8]); 3] =
        [("greeting", b"220 Gr\xfc\xdfe"), ("EHLO", b"502 unknown"), ("MAIL", b"250")];
    let message = value!({"from": "Press 7 (Hall 2) <p7@plant.example>", "to": "Müller, J. <j@müller.example>", "text": "93 °C"});

    let (outcome, received) = send_to_script(&replies, message).await;

    outcome.unwrap();
    assert!(received.is_ascii(), "{received}");
    assert!(received.contains("HELO [127.0.0.1]\r\nMAIL FROM:<p7@plant.example>\r\n"), "{received}");
    assert!(received.contains("RCPT TO:<j@xn--mller-kva.example>\r\n"), "{received}");

    let name = BASE64_STANDARD.encode("Press 7 (Hall 2)");
    assert!(received.contains(&format!("From: =?utf-8?b?{name}?= <p7@plant.example>")), "{received}");
}

#[tokio::test]
async fn umlaut_before_the_at_sign_needs_smtputf8() {
    let message = value!({"to": "jürgen@plant.example"});

    let error = send_to_script(&[], message.clone()).await.0.unwrap_err();
    assert!(error.message().contains("SMTPUTF8"), "{error}");

    let (outcome, received) = send_to_script(&[("EHLO", b"250-mail\r\n250 SMTPUTF8")], message).await;
    outcome.unwrap();
    assert!(received.contains("> SMTPUTF8\r\n"), "{received}");
}

#[tokio::test]
async fn login_uses_the_mechanism_that_the_server_offers() {
    let (login, _file) = login();
    let cram_md5: [(&str, &[u8]); 2] = [
        ("EHLO", b"250-mail\r\n250 AUTH NTLM CRAM-MD5"),
        ("AUTH", b"334 PDE4OTYuNjk3MTcwOTUyQHBvc3RvZmZpY2UucmVzdG9uLm1jaS5uZXQ+"),
    ];
    let (outcome, received) = send_to_script(&cram_md5, login.clone()).await;
    outcome.unwrap();
    assert!(received.contains("\r\ndGltIGI5MTNhNjAyYzdlZGE3YTQ5NWI0ZTZlNzMzNGQzODkw\r\n"), "{received}");

    let in_two_steps: [(&str, &[u8]); 3] =
        [("EHLO", b"250-mail\r\n250 auth=login"), ("AUTH", b"334 VXNlcg=="), ("dGlt", b"334 UGFzcw==")];
    let (outcome, received) = send_to_script(&in_two_steps, login).await;
    outcome.unwrap();
    assert!(received.contains("AUTH LOGIN\r\ndGlt\r\ndGFuc3RhYWZ0YW5zdGFhZg==\r\n"), "{received}");
}

#[tokio::test(start_paused = true)]
async fn greeting_may_take_minutes() {
    let (mut client, mut server) = tokio::io::duplex(64);
    let mut session = SmtpSession::new(&mut client);
    let greet = async {
        tokio::time::sleep(Duration::from_secs(290)).await;
        server.write_all(b"220 ready\r\n").await.unwrap();
    };

    let (greeting, ()) = tokio::join!(session.reply_within(REPLY_TIMEOUT), greet);

    assert!(greeting.unwrap().is_success());
}

mod needs_aiosmtpd {
    use kailash_test_support::{certificates::certificate, free_address, site::python_server};

    use super::*;

    #[tokio::test]
    async fn message_arrives_as_written_and_its_text_adds_no_header() {
        let address = free_address();
        let mut server = python_server("smtp", &[&address]);
        let url = format!("smtp://{address}");
        for (to, code, can_retry) in
            [("unknown", "email.refused", false), ("later", "server.unreachable", true)]
        {
            let error = send(&url, value!({"to": (format!("{to}@plant.example"))})).await.unwrap_err();
            assert_eq!((error.code(), error.retry() != Retry::Never), (code, can_retry), "{error}");
        }
        assert!(send(&url, value!({"tls": true})).await.unwrap_err().message().contains("STARTTLS"));
        let file = tempfile::NamedTempFile::with_suffix(".png").unwrap();
        std::fs::write(&file, b"\x89\0\n").unwrap();
        let text = "93 °C\n.\nMAIL FROM:<x@plant.example>";
        let message = value!({
            "to": ["Jürgen <a@plant.example>"], "cc": ["c@plant.example"], "subject": "Öl\r\nBcc: b@plant.example", "text": text,
            "attachments": [(file.path().to_str()), {"name": "März\r\nX: 1.csv", "content": "a,b"}],
        });
        let outputs = send(&url, message).await.unwrap();
        let mail = Value::from_json(&server.expect_line("mail ")).unwrap();
        let header = |name| mail.get("headers").unwrap().get(name);
        assert_eq!(mail.get("recipients"), Some(&value!(["a@plant.example", "c@plant.example"])));
        assert_eq!([header("Subject"), header("Bcc")], [Some(&value!("Öl  Bcc: b@plant.example")), None]);
        assert_eq!(header("Message-ID"), outputs.get("message_id"));
        assert_eq!(mail.get("text"), Some(&value!(text)));
        let attached: Value =
            mail.get("attachments").and_then(Value::as_map).unwrap().values().cloned().collect();
        assert_eq!(attached, value!([["image/png", "89000a"], ["text/csv", "612c62"]]));
    }

    #[tokio::test]
    async fn password_is_sent_only_to_a_trusted_server() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).display().to_string();
        certificate(folder.path(), "mail");
        certificate(folder.path(), "other");
        std::fs::write(path("right"), "s3cret").unwrap();
        std::fs::write(path("wrong"), "guess").unwrap();
        for (scheme, mode) in [("smtp", "starttls"), ("smtps", "tls")] {
            let address = free_address();
            let mut server = python_server("smtp", &[&address, mode, &path("mail.pem"), &path("mail.key")]);
            let send = async |ca_file, password| {
                let login = value!({"tls": true, "username": "press", "password": (format!("file:{}", path(password))), "ca_file": (path(ca_file))});
                send(&format!("{scheme}://{address}"), login).await
            };
            assert!(send("other.pem", "right").await.unwrap_err().message().contains("TLS has failed"));
            let by_name = value!({"tls": true, "ca_file": (path("mail.pem"))});
            let url = format!("{scheme}://{}", address.replace("127.0.0.1", "localhost"));
            let mismatch = super::send(&url, by_name).await.unwrap_err();
            assert!(mismatch.hint().unwrap().contains("subjectAltName"), "{mismatch}");

            let refusal = send("mail.pem", "wrong").await.unwrap_err();
            assert!(refusal.code() == "email.refused" && !refusal.to_string().contains("guess"), "{refusal}");
            send("mail.pem", "right").await.unwrap();
            server.expect_line("mail ");
        }
    }
}
