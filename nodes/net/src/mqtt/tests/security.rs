//! Tests of MQTT authentication, authorization and TLS.

use std::path::Path;

use kailash_core::{ErrorKind, Retry};
use kailash_test_support::certificates::{certificate, openssl};

use super::{
    broker::password_settings,
    peer::{CONNACK, scripted_peer},
    *,
};

fn write_secret(broker: &TestBroker, text: &str) -> String {
    let file = broker.folder.path().join("secret");
    std::fs::write(&file, format!("{text}\n")).unwrap();
    format!("file:{}", file.display())
}

#[tokio::test]
async fn a_subscription_that_is_not_granted_is_denied() {
    // SUBACK: granted, not authorized (3.9.3).
    let broker = scripted_peer(vec![vec![CONNACK, &[0x90, 5, 0, 1, 0, 1, 0x87]]]).await;
    let node = NodeTest::new::<MqttSubscribe>(value!({"broker": broker}), &Services::default()).unwrap();
    let error = node.run(value!({"topics": ["a", "secret/#"]})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "mqtt.denied"), "{error}");
    assert!(error.message().contains("secret/#"));
}

#[tokio::test]
async fn session_takeover_is_reported_as_a_conflict() {
    // SUBACK, and then DISCONNECT: session taken over (3.14.2).
    let broker = scripted_peer(vec![vec![CONNACK, &[0x90, 4, 0, 1, 0, 1, 0xe0, 2, 0x8e, 0]]]).await;
    let node = NodeTest::new::<MqttSubscribe>(value!({"broker": broker}), &Services::default()).unwrap();
    let error = node.run(value!({"topics": "a"})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "mqtt.client_id"), "{error}");
}

#[tokio::test]
async fn non_mqtt_peer_causes_a_protocol_error() {
    let broker = scripted_peer(vec![vec![b"HTTP/1.1 400 Bad Request\r\n\r\n"]; 20]).await;
    let config = value!({"broker": broker, "timeout_s": 0.3});
    let node = NodeTest::new::<MqttSubscribe>(config, &Services::default()).unwrap();
    let error = node.run(value!({"topics": "a"})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Unavailable, "mqtt.protocol"), "{error}");
}

/// Creates a private CA and a certificate for `localhost` that it signs.
fn create_certificates(folder: &Path) {
    let openssl = |arguments: &str| openssl(folder, arguments);
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes";
    openssl(&format!("req -x509 {key} -keyout ca.key -out ca.pem -days 2 -subj /CN=ca"));
    openssl(&format!("req {key} -keyout server.key -out server.csr -subj /CN=localhost"));
    std::fs::write(folder.join("ext"), "subjectAltName=DNS:localhost\n").unwrap();
    openssl(
        "x509 -req -in server.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out server.pem -days 2 -extfile ext",
    );
}

fn with_tls(folder: &Path) -> String {
    create_certificates(folder);
    let dir = folder.display();
    format!("allow_anonymous true\ncertfile {dir}/server.pem\nkeyfile {dir}/server.key\n")
}

#[test]
fn debug_output_shows_the_secret_reference_only() {
    let config = value!({"broker": "mqtt://b", "password": "hunter2"});
    let error = NodeTest::new::<MqttPublish>(config, &Services::default()).err().unwrap();
    assert!(!format!("{error} {error:?}").contains("hunter2"), "{error:?}");
    let config = value!({"broker": "mqtt://b", "password": "env:P"});
    let node: MqttPublish = from_value(&config).unwrap();
    assert!(format!("{node:?}").contains("Env(\"P\")"));
}

mod needs_mosquitto {
    use super::*;

    #[tokio::test]
    async fn correct_password_is_accepted() {
        let broker = TestBroker::start_with(|folder| password_settings(folder, "me", "hunter2")).await;
        let config = value!({"username": "me", "password": (write_secret(&broker, "hunter2"))});
        publish(&broker, config.clone(), value!({"topic": "t", "payload": 1})).await.unwrap();
        let mut subscriber = config.into_map().unwrap();
        subscriber.insert("duration_s", 0.1);
        assert_eq!(collect(&broker, subscriber.into(), "t").await.unwrap().get("count"), Some(&value!(0)));
    }

    #[tokio::test]
    async fn wrong_password_is_denied_immediately_and_never_shown() {
        let broker = TestBroker::start_with(|folder| password_settings(folder, "me", "right")).await;
        let config =
            value!({"username": "me", "password": (write_secret(&broker, "hunter2")), "timeout_s": 60});
        let errors = [
            publish(&broker, config.clone(), value!({"topic": "t", "payload": 1})).await.unwrap_err(),
            collect(&broker, config, "t").await.unwrap_err(),
            publish(&broker, value!({}), value!({"topic": "t", "payload": 1})).await.unwrap_err(),
        ];
        for error in errors {
            assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "mqtt.denied"), "{error}");
            assert_eq!(error.retry(), Retry::Never);
            assert!(!format!("{error} {error:?}").contains("hunter2"));
        }
    }

    #[tokio::test]
    async fn corrected_password_is_used_by_the_next_run() {
        let broker = TestBroker::start_with(|folder| password_settings(folder, "me", "right")).await;
        let config = value!({"username": "me", "password": (write_secret(&broker, "wrong"))});
        let inputs = value!({"topic": "t", "payload": 1});
        assert_eq!(publish(&broker, config.clone(), inputs.clone()).await.unwrap_err().code(), "mqtt.denied");
        write_secret(&broker, "right");
        publish(&broker, config, inputs).await.unwrap();
    }

    #[tokio::test]
    async fn missing_secret_is_reported() {
        let broker = TestBroker::start().await;
        let config = value!({"username": "me", "password": "env:KAILASH_TEST_NO_SUCH_VARIABLE"});
        let error = publish(&broker, config, value!({"topic": "t", "payload": 1})).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Missing, "mqtt.secret"));
    }

    #[tokio::test]
    async fn tls_broker_is_trusted_only_if_its_ca_is() {
        let broker = TestBroker::start_with(with_tls).await;
        let url = format!("mqtts://localhost:{}", broker.port);
        let ca = broker.folder.path().join("ca.pem").display().to_string();
        let config = value!({"broker": (url.clone()), "ca_file": ca, "retain": true});
        publish(&broker, config, value!({"topic": "t", "payload": "safe"})).await.unwrap();
        let config = value!({"broker": url, "timeout_s": 20});
        let error = publish(&broker, config, value!({"topic": "t", "payload": 1})).await.unwrap_err();
        assert_eq!((error.code(), error.retry()), ("mqtt.tls", Retry::Never), "{error}");
    }

    #[tokio::test]
    async fn self_signed_certificate_is_trusted_as_ca_file() {
        let broker = TestBroker::start_with(|folder| {
            certificate(folder, "server");
            let dir = folder.display();
            format!("allow_anonymous true\ncertfile {dir}/server.pem\nkeyfile {dir}/server.key\n")
        });
        let broker = broker.await;
        let url = format!("mqtts://127.0.0.1:{}", broker.port);
        let ca = broker.folder.path().join("server.pem").display().to_string();
        let config = value!({"broker": url, "ca_file": ca, "retain": true});
        publish(&broker, config, value!({"topic": "t", "payload": "safe"})).await.unwrap();
    }

    #[tokio::test]
    async fn client_certificate_is_presented_in_both_versions() {
        let broker = TestBroker::start_with(|folder| {
            certificate(folder, "client");
            format!("{}require_certificate true\ncafile {}/client.pem\n", with_tls(folder), folder.display())
        });
        let broker = broker.await;
        let file = |name: &str| broker.folder.path().join(name).display().to_string();
        for (version, cert_file, key_file, code) in [
            ("5", Some("client.pem"), Some("client.key"), None),
            ("3.1.1", Some("client.pem"), Some("client.key"), None),
            ("auto", None, None, Some("mqtt.tls")),
            ("auto", Some("client.pem"), None, Some("tls.files")),
            ("auto", Some("client.pem"), Some("server.key"), Some("tls.files")),
        ] {
            let config = value!({
                "broker": (format!("mqtts://localhost:{}", broker.port)), "ca_file": (file("ca.pem")),
                "cert_file": (cert_file.map(file)), "key_file": (key_file.map(file)), "protocol_version": version,
            });
            let error = publish(&broker, config, value!({"topic": "t", "payload": 1})).await.err();
            assert_eq!(error.as_ref().map(|error| error.code()), code, "{error:?}");
        }
    }

    #[tokio::test]
    async fn ca_file_without_a_certificate_is_rejected() {
        let broker = TestBroker::start().await;
        let file = broker.folder.path().join("empty.pem");
        let config =
            |path: &Path| value!({"broker": "mqtts://localhost:1", "ca_file": (path.display().to_string())});
        let inputs = value!({"topic": "t", "payload": 1});
        let error = publish(&broker, config(&file), inputs.clone()).await.unwrap_err();
        assert_eq!(error.code(), "io.not_found");
        std::fs::write(&file, "nothing").unwrap();
        let error = publish(&broker, config(&file), inputs).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, "mqtt.tls"));
    }
}
