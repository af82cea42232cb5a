//! The rules for machines on a network or a serial line. Reading one needs `hosts` or `devices`, and writing to it also
//! `machine_writes`.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result};

use super::{
    NodePolicy, denied,
    files::resolve,
    hosts::{self, HostPattern},
    invalid,
};

/// Where a machine is reached.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MachineAddress {
    /// The device file of a serial line.
    Device(PathBuf),
    /// A name or an IP address, and a port.
    Host(String, u16),
}

impl MachineAddress {
    /// Parses an absolute path, or `HOST:PORT` with an optional scheme and path. Without a `default_port`, the port is
    /// required.
    ///
    /// # Errors
    /// Code `machine.address`.
    pub fn parse(text: &str, default_port: Option<u16>) -> Result<Self> {
        let text = text.trim();
        if text.starts_with('/') {
            return Ok(Self::Device(text.into()));
        }
        let authority = match text.split_once("://") {
            Some((_, rest)) => rest.split('/').next().unwrap_or_default(),
            None => text,
        };
        let host = hosts::split_port(authority).and_then(|(host, port)| {
            hosts::normalize(host)?;
            Some(Self::Host(host.to_owned(), port.or(default_port)?))
        });
        host.ok_or_else(|| {
            // A user and a password may stand before the host.
            let shown = text.rsplit('@').next().unwrap_or_default();
            Error::invalid("machine.address", format!("`{shown}` is not the address of a machine"))
                .with_hint("write `HOST:PORT` without a user, or the absolute path of a device file such as `/dev/ttyUSB0`")
        })
    }
}

impl fmt::Display for MachineAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Device(path) => path.display().fmt(f),
            Self::Host(host, port) => write!(f, "{host}:{port}"),
        }
    }
}

/// Checks an entry of `nodes.machine_writes`.
pub(super) fn check_listed(entry: &str) -> Result<()> {
    if entry.starts_with('/') || HostPattern::try_parse(entry).is_some() {
        return Ok(());
    }
    Err(invalid("nodes.machine_writes", format!("`{entry}` is neither a host nor a device file"))
        .with_hint("write `HOST:PORT` without a scheme, or an absolute path"))
}

impl NodePolicy {
    /// Checks that a node may read the machine at `address`.
    ///
    /// # Errors
    /// Codes `policy.host`, `policy.address` and `policy.device`.
    #[doc(hidden)]
    pub fn check_machine(&self, address: &MachineAddress) -> Result<()> {
        match address {
            MachineAddress::Device(path) => self.check_device(path),
            MachineAddress::Host(host, port) => self.check_host(host, *port),
        }
    }

    /// Checks that a node may write to the machine at `address`.
    ///
    /// # Errors
    /// Code `policy.machine_write`, and those of [`NodePolicy::check_machine`].
    #[doc(hidden)]
    pub fn check_machine_write(&self, address: &MachineAddress) -> Result<()> {
        self.check_machine(address)?;
        let names_machine = |entry: &String| match address {
            MachineAddress::Device(path) => {
                entry.starts_with('/') && resolve(Path::new(entry)) == resolve(path)
            }
            MachineAddress::Host(host, port) => HostPattern::try_parse(entry)
                .zip(hosts::normalize(host))
                .is_some_and(|(pattern, host)| pattern.matches(&host, *port)),
        };
        if self.settings().is_none_or(|settings| settings.machine_writes.iter().any(names_machine)) {
            return Ok(());
        }
        Err(denied("policy.machine_write", format!("`{address}` is not listed in `nodes.machine_writes`")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::PolicySettings;

    #[test]
    fn writing_needs_the_machine_in_both_lists() {
        let settings = PolicySettings {
            hosts: vec!["*.plant.example".into()],
            devices: vec!["/dev/null".into(), "/dev/zero".into()],
            machine_writes: vec![
                "press.plant.example:502".into(),
                "other.example".into(),
                "/dev/null".into(),
            ],
            ..PolicySettings::default()
        };
        let policy = NodePolicy::new(&settings, None).unwrap();
        for (address, refusal) in [
            ("PRESS.plant.example", None),
            ("tcp://press.plant.example:502/path", None),
            ("/dev/../dev/null", None),
            ("press.plant.example:503", Some("policy.machine_write")),
            ("oven.plant.example", Some("policy.machine_write")),
            ("/dev/zero", Some("policy.machine_write")),
            ("other.example", Some("policy.host")),
            ("/dev/full", Some("policy.device")),
        ] {
            let checked = policy.check_machine_write(&MachineAddress::parse(address, Some(502)).unwrap());
            assert_eq!(checked.as_ref().err().map(Error::code), refusal, "{address}");
        }
    }

    #[test]
    fn invalid_address_is_refused_without_its_password() {
        for text in ["", "plc:port", "dev/ttyUSB0", "plc", "opc.tcp://user:s3cret@plc:4840"] {
            let error = MachineAddress::parse(text, None).unwrap_err();
            assert!(error.code() == "machine.address" && !error.message().contains("s3cret"), "{text}");
        }
    }
}
