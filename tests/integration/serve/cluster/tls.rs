//! `kailash serve --check` with the certificates of a member.

mod needs_openssl {
    use std::process::Command;

    use kailash_test_support::certificates::{authority, signed_certificate, tls_settings};

    /// The subject alternative name of hosts on loopback.
    const LOOPBACK_SAN: &str = "IP:127.0.0.1";

    #[test]
    fn certificate_that_peers_would_reject_is_rejected_before_startup() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        authority(path, "authority");
        authority(path, "other");
        signed_certificate(path, "authority", "good", LOOPBACK_SAN, 2);
        signed_certificate(path, "authority", "expired", LOOPBACK_SAN, -1);
        signed_certificate(path, "authority", "elsewhere", "DNS:edge-2,IP:10.0.0.2", 2);
        let check = |cert_name: &str, authority: &str| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
            command.args(["serve", "--check", "--set", "cluster.listen=127.0.0.1:8471"]);
            command
                .args(tls_settings(path, cert_name, authority).iter().flat_map(|setting| ["--set", setting]));
            let output = command.output().unwrap();
            (output.status.code(), String::from_utf8(output.stderr).unwrap())
        };
        let (status, findings) = check("good", "authority");
        assert!(status == Some(0) && !findings.contains("warning"), "{findings}");
        for (cert_name, authority, code, location, hint) in [
            ("expired", "authority", "tls.certificate", "identity.tls.certificates", "renew it"),
            (
                "elsewhere",
                "authority",
                "tls.certificate",
                "identity.tls.certificates",
                "it must name the host",
            ),
            ("good", "other", "tls.certificate", "identity.tls.certificates", "must have signed it"),
            ("good", "missing", "io.not_found", "cluster.tls.authority", "a relative path starts"),
            ("missing", "authority", "io.not_found", "identity.tls.certificates", "a relative path starts"),
        ] {
            let (status, stderr) = check(cert_name, authority);
            assert_eq!(status, Some(2), "{stderr}");
            for part in [code, location, hint] {
                assert!(stderr.contains(part), "{part} is missing in\n{stderr}");
            }
        }
    }
}
