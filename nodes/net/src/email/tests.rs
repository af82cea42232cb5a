//! Tests `SendEmail` against aiosmtpd, whose parser reads what was sent.

use kailash_core::{Map, Result, Services, Value, testing::NodeTest, value};

use super::SendEmail;

async fn send(server: &str, more: Value) -> Result<Map> {
    let config = value!({"server": server, "from": "Presse 7 <p7@plant.example>", "to": "a@plant.example", "subject": "s", "text": "t"});
    let mut config = config.into_map().unwrap();
    config.extend(more.into_map().unwrap());
    NodeTest::new::<SendEmail>(config.into(), &Services::default())?.run(value!({})).await
}

#[tokio::test]
async fn address_with_a_header_and_password_without_tls_are_refused() {
    let closed = format!("smtp://{}", kailash_test_support::free_address());
    for to in [
        "a@plant.example\r\nBcc: b@plant.example",
        "\"x\nBcc: b@plant.example\" <a@plant.example>",
        "a@plant.example, b@plant.example",
    ] {
        assert_eq!(send(&closed, value!({"to": to})).await.unwrap_err().code(), "email.message", "{to}");
    }
    let plain = value!({"server": "smtp://mail.example", "tls": false, "username": "u", "password": "env:P", "from": "a@b.example"});
    let error = NodeTest::new::<SendEmail>(plain, &Services::default()).err().unwrap();
    assert!(error.message().contains("without TLS"), "{error}");
}

mod needs_aiosmtpd {
    use kailash_core::Retry;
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
            "to": ["Jürgen <a@plant.example>"], "cc": ["unknown@plant.example", "c@plant.example"], "subject": "Öl\r\nBcc: b@plant.example", "text": text,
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
            let refusal = send("mail.pem", "wrong").await.unwrap_err();
            assert!(refusal.code() == "email.refused" && !refusal.to_string().contains("guess"), "{refusal}");
            send("mail.pem", "right").await.unwrap();
            server.expect_line("mail ");
        }
    }
}
