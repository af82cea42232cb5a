//! Parses health check targets from the input `targets`.

use std::{path::PathBuf, time::Duration};

use kailash_core::{Error, Result, Value, from_value};
use kailash_nodes_kit::{policy::FileAccess, seconds::seconds};
use serde::Deserialize;

/// A validated health check target.
#[derive(Clone, Debug)]
pub(super) struct HealthTarget {
    pub(super) name: String,
    pub(super) kind: &'static str,
    pub(super) check: HealthProbe,
    pub(super) timeout: Duration,
    pub(super) critical: bool,
}

/// The probe for a target.
#[derive(Clone, Debug)]
pub(super) enum HealthProbe {
    /// A GET request returns one of these statuses, or 2xx if the list is empty.
    Http { url: String, expected: Vec<u16> },
    /// A TCP connection is accepted.
    Tcp { address: String },
    /// A file system has enough free space.
    Disk { path: PathBuf, min_free_bytes: u64, min_free_percent: f64 },
    /// A process is running.
    Process(PidSource),
}

/// The source of a process id.
#[derive(Clone, Debug)]
pub(super) enum PidSource {
    Number(i32),
    File(PathBuf),
}

/// A target as written in the input.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TargetConfig {
    #[serde(default)]
    name: Option<String>,
    #[serde(rename = "type", default)]
    kind: Option<String>,
    #[serde(default)]
    url: Option<String>,
    #[serde(default)]
    address: Option<String>,
    #[serde(default)]
    path: Option<String>,
    #[serde(default)]
    pid: Option<i32>,
    #[serde(default)]
    pid_file: Option<String>,
    #[serde(default)]
    expected_status: Option<Value>,
    #[serde(default)]
    min_free_bytes: Option<u64>,
    #[serde(default)]
    min_free_percent: Option<f64>,
    #[serde(default)]
    timeout_s: Option<f64>,
    #[serde(default)]
    critical: bool,
}

impl HealthTarget {
    /// Parses a target. The type is optional if another field implies it.
    ///
    /// # Errors
    /// Kind `Invalid`, code `health.target`.
    pub(super) fn parse(item: &Value, timeout: Duration, files: &FileAccess) -> Result<Self> {
        let item: TargetConfig = from_value(item).map_err(|error| invalid_target(error.message()))?;
        let kind = match item.kind.as_deref() {
            Some("http" | "https") => "http",
            Some("tcp") => "tcp",
            Some("disk") => "disk",
            Some("process") => "process",
            Some(other) => {
                return Err(invalid_target(format!("unknown target type `{other}`"))
                    .with_hint("http, tcp, disk or process"));
            }
            None if item.url.is_some() => "http",
            None if item.address.is_some() => "tcp",
            None if item.path.is_some() => "disk",
            None => "process",
        };
        item.reject_unrelated_fields(kind)?;
        let check = match kind {
            "http" => HealthProbe::Http {
                url: item.url.clone().ok_or_else(|| invalid_target("a target of type http needs `url`"))?,
                expected: item.expected()?,
            },
            "tcp" => HealthProbe::Tcp { address: item.address()? },
            "disk" => {
                let percent = item.min_free_percent.unwrap_or(5.0);
                if !(0.0..=100.0).contains(&percent) {
                    return Err(invalid_target("`min_free_percent` must be a number from 0 to 100"));
                }
                let path = item
                    .path
                    .as_deref()
                    .ok_or_else(|| invalid_target("a target of type disk needs `path`"))?;
                let min_free_bytes = item.min_free_bytes.unwrap_or(0);
                HealthProbe::Disk { path: files.readable(path)?, min_free_bytes, min_free_percent: percent }
            }
            _ => HealthProbe::Process(match (item.pid, &item.pid_file) {
                (Some(pid), None) if pid > 0 => PidSource::Number(pid),
                (None, Some(file)) => PidSource::File(files.readable(file)?),
                _ => {
                    return Err(invalid_target(
                        "a target of type process needs either `pid` above 0 or `pid_file`",
                    ));
                }
            }),
        };
        let timeout = match item.timeout_s {
            Some(number) => seconds(number)
                .map_err(|_| invalid_target("`timeout_s` must be a positive number of seconds"))?,
            None => timeout,
        };
        let name = item.name.or(item.address).or(item.path).unwrap_or_else(|| kind.to_owned());
        Ok(Self { name, kind, check, timeout, critical: item.critical })
    }
}

impl TargetConfig {
    /// Rejects fields that do not apply to `kind`.
    fn reject_unrelated_fields(&self, kind: &str) -> Result<()> {
        let fields = [
            ("url", self.url.is_some(), "http"),
            ("expected_status", self.expected_status.is_some(), "http"),
            ("address", self.address.is_some(), "tcp"),
            ("path", self.path.is_some(), "disk"),
            ("min_free_bytes", self.min_free_bytes.is_some(), "disk"),
            ("min_free_percent", self.min_free_percent.is_some(), "disk"),
            ("pid", self.pid.is_some(), "process"),
            ("pid_file", self.pid_file.is_some(), "process"),
        ];
        match fields.iter().find(|(_, is_set, field_kind)| *is_set && *field_kind != kind) {
            Some((name, ..)) => {
                Err(invalid_target(format!("`{name}` does not apply to a target of type {kind}")))
            }
            None => Ok(()),
        }
    }

    fn expected(&self) -> Result<Vec<u16>> {
        let Some(value) = self.expected_status.as_ref().filter(|value| !value.is_null()) else {
            return Ok(Vec::new());
        };
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        let statuses = values.iter().map(|status| {
            let status = status.as_u64().and_then(|status| u16::try_from(status).ok());
            status.filter(|status| (100..600).contains(status))
        });
        let statuses: Option<Vec<u16>> = statuses.collect();
        statuses.ok_or_else(|| invalid_target("`expected_status` must be an HTTP status or a list of them"))
    }

    fn address(&self) -> Result<String> {
        let address =
            self.address.clone().ok_or_else(|| invalid_target("a target of type tcp needs `address`"))?;
        match address.rsplit_once(':') {
            Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) => {
                Ok(address)
            }
            _ => Err(invalid_target("`address` must be HOST:PORT")),
        }
    }
}

fn invalid_target(message: impl Into<String>) -> Error {
    Error::invalid("health.target", message)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    fn parse(item: &Value) -> Result<HealthTarget> {
        HealthTarget::parse(
            item,
            Duration::from_secs(5),
            &FileAccess { dir: WorkDir("/srv".into()), ..FileAccess::default() },
        )
    }

    #[test]
    fn type_is_inferred_from_other_fields() {
        for (item, kind, name) in [
            (value!({"url": "http://a"}), "http", "http"),
            (value!({"address": "db:5432"}), "tcp", "db:5432"),
            (value!({"path": "data", "name": "store"}), "disk", "store"),
            (value!({"pid": 1}), "process", "process"),
        ] {
            let target = parse(&item).unwrap();
            assert_eq!((target.kind, target.name.as_str()), (kind, name));
        }
        let disk = parse(&value!({"path": "data"})).unwrap();
        assert!(matches!(disk.check, HealthProbe::Disk { path, .. } if path.as_os_str() == "/srv/data"));
    }

    #[test]
    fn huge_timeout_is_clamped() {
        let target = parse(&value!({"url": "http://a", "timeout_s": 1e19})).unwrap();
        assert_eq!(target.timeout, Duration::from_secs(365 * 86_400));
    }

    #[test]
    fn invalid_targets_are_rejected() {
        for item in [
            value!(1),
            value!({}),
            value!({"type": "ftp"}),
            value!({"type": "http"}),
            value!({"type": "tcp", "url": "http://a"}),
            value!({"address": "db"}),
            value!({"address": ":1"}),
            value!({"url": "http://a", "expected_status": "ok"}),
            value!({"url": "http://a", "expected_status": [200, 99]}),
            value!({"url": "http://a", "timeout_s": 0}),
            value!({"url": "http://a", "colour": 1}),
            value!({"path": "/", "min_free_percent": 101}),
            value!({"pid": 0}),
            value!({"pid": 1, "pid_file": "x"}),
        ] {
            assert_eq!(parse(&item).unwrap_err().code(), "health.target", "{item:?}");
        }
    }
}
