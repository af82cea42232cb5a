//! Reports the expiry of a host's certificates as a warning and as a metric.

use kailash_core::exec::Timestamp;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_cert::{Certificate, der::Decode, time::Time};

use super::Tls;
use crate::finding::Finding;

const WARNING_PERIOD_SECONDS: i64 = 30 * 24 * 60 * 60;

/// The validity of the certificate in a file that expires first.
#[derive(Clone, Copy, Debug)]
pub(super) struct CertificateExpiry {
    /// The setting that names the file.
    setting: &'static str,
    not_before: i64,
    not_after: i64,
}

impl CertificateExpiry {
    pub(super) fn earliest(setting: &'static str, certificates: &[CertificateDer<'_>]) -> Option<Self> {
        let seconds = |time: Time| i64::try_from(time.to_unix_duration().as_secs()).unwrap_or(i64::MAX);
        let validity = |der: &CertificateDer<'_>| {
            let validity = *Certificate::from_der(der).ok()?.tbs_certificate().validity();
            Some(Self {
                setting,
                not_before: seconds(validity.not_before),
                not_after: seconds(validity.not_after),
            })
        };
        certificates.iter().filter_map(validity).min_by_key(|expiry| expiry.not_after)
    }

    /// Returns a warning from 30 days before the expiry. A short-lived certificate gets one in the last quarter of its
    /// lifetime, when its automatic renewal is overdue.
    pub(super) fn warning(self, now: Timestamp) -> Option<Finding> {
        let remaining = self.not_after - now.unix_millis() / 1000;
        if remaining > WARNING_PERIOD_SECONDS.min((self.not_after - self.not_before) / 4).max(0) {
            return None;
        }
        let end = Timestamp::from_unix_millis(self.not_after.saturating_mul(1000));
        let (code, verb) =
            if remaining > 0 { ("tls.expiring", "expires") } else { ("tls.expired", "expired") };
        let message = format!("a certificate in `{}` {verb} at {end}", self.setting);
        Some(Finding::warning(code, message, "replace the file; the host reads it again within 30 s"))
    }
}

impl Collector for Tls {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let help = "Unix time at which the first certificate in the file of a setting expires";
        let mut family = encoder.encode_descriptor(
            "certificate_expiry_timestamp_seconds",
            help,
            None,
            MetricType::Gauge,
        )?;
        for expiry in self.expiries() {
            ConstGauge::new(expiry.not_after)
                .encode(family.encode_family(&[("setting", expiry.setting)])?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_starts_30_days_or_a_quarter_of_the_lifetime_before_the_expiry() {
        const DAY: i64 = 86_400;
        let code = |lifetime: i64, day: i64| {
            let expiry = CertificateExpiry { setting: "file", not_before: 0, not_after: lifetime * DAY };
            expiry.warning(Timestamp::from_unix_millis(day * DAY * 1000)).map(|finding| finding.code)
        };
        assert_eq!(
            [334, 335, 365].map(|day| code(365, day)),
            [None, Some("tls.expiring"), Some("tls.expired")]
        );
        assert_eq!([5, 6].map(|day| code(8, day)), [None, Some("tls.expiring")]);
    }
}
