//! Tests of MySQL addresses, and of the node policy for them.

use kailash_core::{Error, Value, from_value, value};
use kailash_nodes_kit::policy::{NodePolicy, database::mysql};
use sqlx::mysql::MySqlSslMode;
use tokio::{io::AsyncWriteExt, net::TcpListener};

use super::assert_keeps_items;
use crate::{Address, PooledDatabase, tests::TestDatabase};

fn policy(settings: &Value) -> NodePolicy {
    NodePolicy::new(&from_value(settings).unwrap(), None).unwrap()
}

#[test]
fn tls_modes_are_understood_in_the_usual_spellings() {
    for (query, expected) in [
        ("", MySqlSslMode::Preferred),
        ("?sslMode=REQUIRED", MySqlSslMode::Required),
        ("?sslmode=verify-full", MySqlSslMode::VerifyIdentity),
        ("?ssl_ca=ca.pem", MySqlSslMode::VerifyCa),
        ("?ssl-mode=verify_identity&ssl-ca=ca.pem", MySqlSslMode::VerifyIdentity),
    ] {
        let options = mysql::options(&format!("mysql://app@db/shop{query}"), &NodePolicy::default()).unwrap();
        assert_eq!(format!("{:?}", options.driver.get_ssl_mode()), format!("{expected:?}"), "{query}");
    }
}

#[test]
fn unusable_address_is_rejected_without_its_password() {
    for text in [
        "mysql://app:hunter2@db/shop?useSSL=true",
        "mysql://app:hunter2@db/shop?charset=latin1",
        "mysql://app:hunter2@db/shop?collation=utf8mb4_bin,autocommit%3D0",
        "mysql://app:hunter2@db/shop?timezone=UTC',autocommit%3D'0",
        "mysql://app:12/hunter2@db/shop",
        "mysql://app:12?hunter2@db/shop",
        "mysql://app:12#hunter2@db/shop",
    ] {
        let error = mysql::options(text, &NodePolicy::default()).err().unwrap();
        assert_eq!(error.code(), "sql.address", "{text}");
        assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
    }
}

#[test]
fn edge_models_reject_mysql() {
    let error = PooledDatabase::validate(&Address::from("mysql://app@db/shop")).unwrap_err();
    assert_eq!(error.code(), "sql.address");
}

#[test]
fn policy_checks_the_host_the_socket_and_the_files_of_tls() {
    let folder = tempfile::tempdir().unwrap();
    let unlisted = folder.path().join("file").display().to_string();
    let policy = policy(&value!({"hosts": ["localhost:3306"]}));
    assert!(mysql::options("mysql://app@localhost/shop", &policy).is_ok());

    let error = mysql::options("mysql://app@localhost:3307/shop", &policy).err().unwrap();
    assert_eq!(error.code(), "policy.host");

    for option in ["socket", "unix_socket", "ssl-ca", "sslrootcert", "sslCert", "ssl_key"] {
        let error = mysql::options(&format!("mysql://app@localhost/shop?{option}={unlisted}"), &policy);
        assert_eq!(error.err().unwrap().code(), "policy.file", "{option}");
    }
}

#[tokio::test]
async fn policy_pins_a_name_to_its_allowed_addresses() {
    let pin = async |private: bool| {
        let policy = policy(&value!({"hosts": ["localhost"], "private_addresses": private}));
        let options = mysql::options("mysql://app@localhost/shop", &policy).unwrap();
        mysql::pin_addresses(&options.driver, &policy).await
    };
    assert_eq!(pin(false).await.unwrap_err().code(), "policy.address");
    assert!(pin(true).await.unwrap().iter().any(|options| options.get_host() == "127.0.0.1"));
}

/// Returns the error of a login to a server that sends `packets`.
async fn login_error(packets: &[&[u8]]) -> Error {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let db = TestDatabase::with_secret(&format!("mysql://app:pw@{}/shop", listener.local_addr().unwrap()));
    let serve = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        for packet in packets {
            socket.write_u32_le(packet.len().try_into().unwrap()).await.unwrap();
            socket.write_all(packet).await.unwrap();
        }
        socket
    };
    tokio::join!(db.sql("SELECT 1", Value::Null), serve).0.unwrap_err()
}

#[tokio::test]
async fn greeting_of_the_x_protocol_is_reported() {
    let error = login_error(&[&[11, 8, 5, 26, 0]]).await;
    assert_keeps_items(&error, "sql.connect");
    assert!(error.message().contains("not in the protocol"), "{error:?}");
}

#[tokio::test]
async fn full_login_of_mysql_8_asks_for_tls() {
    let version_and_id = b"\x0a8.0.36\0\x01\0\0\0";
    let capabilities_without_tls = b"\xff\xf7\x2d\x02\0\xff\x01\x15";
    let greeting: [&[u8]; 5] = [
        version_and_id,
        b"nonce-01\0",
        capabilities_without_tls,
        &[0; 10],
        b"nonce-second\0caching_sha2_password\0",
    ];
    let demand_for_the_password = [1, 4];

    let error = login_error(&[&greeting.concat(), &demand_for_the_password, b"\x01public key"]).await;
    assert_keeps_items(&error, "sql.tls");
    assert!(error.hint().unwrap().contains("caching_sha2_password"), "{error:?}");
}
