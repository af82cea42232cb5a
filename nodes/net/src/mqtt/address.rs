//! Parses the address of an MQTT broker: `mqtt://host:port`, or `mqtts://` for TLS.

use std::fmt;

use kailash_core::{Error, Result};

/// The host and port of a broker, and whether it uses TLS.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct BrokerAddress {
    pub(super) tls: bool,
    pub(super) host: String,
    pub(super) port: u16,
}

impl BrokerAddress {
    /// Parses `text`. The default port is 1883, or 8883 with TLS.
    ///
    /// # Errors
    /// Kind `Invalid`, code `mqtt.broker`. The error omits `text`, which may contain a password.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let invalid = |message: &str| {
            Error::invalid("mqtt.broker", message)
                .with_hint("use mqtt://host:port, or mqtts://host:port for TLS")
        };
        let (tls, rest) = match text.trim().split_once("://") {
            Some(("mqtt" | "tcp", rest)) => (false, rest),
            Some(("mqtts" | "ssl" | "tls", rest)) => (true, rest),
            Some(_) => return Err(invalid("the scheme of the broker address must be mqtt:// or mqtts://")),
            None => return Err(invalid("the broker address must start with mqtt:// or mqtts://")),
        };
        if rest.contains('@') {
            return Err(invalid("the broker address contains a user name or password")
                .with_hint("use `username` and `password`"));
        }
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        // The port follows the last colon, unless that colon is inside the brackets of an IPv6 address.
        let (host, port) = match rest.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => {
                let port = port.parse::<u16>().ok().filter(|port| *port > 0);
                (host, port.ok_or_else(|| invalid("the broker port must be a number from 1 to 65535"))?)
            }
            _ => (rest, if tls { 8883 } else { 1883 }),
        };
        let is_v6 = host.starts_with('[') && host.ends_with(']');
        if host.is_empty() || host.contains(['/', '?', '#', ' ']) || (!is_v6 && host.contains(':')) {
            return Err(invalid("the broker address has no valid host"));
        }
        if is_v6 && tls {
            return Err(invalid("mqtts:// does not support IPv6 addresses; use a host name"));
        }
        Ok(Self { tls, host: host.to_owned(), port })
    }
}

impl fmt::Display for BrokerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "mqtts" } else { "mqtt" };
        write!(f, "{scheme}://{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_and_displayed() {
        for (text, printed) in [
            ("mqtt://broker.local", "mqtt://broker.local:1883"),
            ("mqtts://broker.local/", "mqtts://broker.local:8883"),
            ("mqtt://127.0.0.1:1884", "mqtt://127.0.0.1:1884"),
            ("mqtt://[::1]:1884", "mqtt://[::1]:1884"),
            ("tcp://b", "mqtt://b:1883"),
            ("ssl://b", "mqtts://b:8883"),
            ("mqtt://[::1]", "mqtt://[::1]:1883"),
        ] {
            assert_eq!(BrokerAddress::parse(text).unwrap().to_string(), printed);
        }
    }

    #[test]
    fn invalid_addresses_are_rejected_without_being_shown() {
        for text in [
            "",
            "broker:1883",
            "http://broker",
            "mqtt://",
            "mqtt://:1883",
            "mqtt://broker:0",
            "mqtt://broker:x",
            "mqtt://broker/path",
            "mqtt://me:hunter2@broker:1883",
            "mqtts://[::1]:8883",
        ] {
            let error = BrokerAddress::parse(text).unwrap_err();
            assert_eq!(error.code(), "mqtt.broker", "{text}");
            assert!(!format!("{error:?}").contains("hunter2"));
        }
    }
}
