//! What a folder asks of its hosts, whatever runs them.

use std::{collections::BTreeSet, path::PathBuf};

use kailash_core::{Error, Result, workflow::PlaceRules};

use super::{
    PlaceArgs, TargetName,
    host_config::HostConfig,
    needs::Needs,
    ports::{self, PublishedPort},
    secrets::KEY,
};
use crate::{
    everyday::apply::{
        deploy_settings::DeploySettings,
        folder::{SetFolder, read_name},
    },
    terminal::refusal::Refusal,
};

/// Leaves room in a DNS label for the suffixes that Kubernetes adds.
const MAX_NAME_CHARS: usize = 40;
const MAX_REPLICAS: u16 = 9;

impl DeploySettings {
    fn check(&self, target: TargetName) -> Result<()> {
        let (key, rule) = match self {
            Self { replicas: 2.., .. } if target == TargetName::Systemd => {
                ("replicas", "must be 1 for systemd; a cluster needs `cluster.founders` on each machine")
            }
            Self { replicas, .. } if !matches!(*replicas, 1 | 3..=MAX_REPLICAS) => {
                ("replicas", "must be 1, or from 3 to 9: two hosts stop when either does")
            }
            Self { port, .. } if !(1..=u16::MAX - MAX_REPLICAS).contains(port) => {
                ("port", "must be from 1 to 65526")
            }
            Self { ports, .. } if ports.iter().any(|port| matches!(port, 0 | 8470 | 8471)) => {
                ("ports", "cannot have 0, or the host's own 8470 and 8471")
            }
            Self { cpu, .. } if !(0.001..=1024.0).contains(cpu) => ("cpu", "must be from 0.001 to 1024"),
            Self { memory_mb: ..64, .. } => ("memory_mb", "must be at least 64"),
            Self { storage_mb: 0, .. } => ("storage_mb", "must be at least 1"),
            _ => return Ok(()),
        };
        Err(Error::invalid("deploy.invalid", format!("`deploy.{key}` {rule}")).at("kailash.yaml"))
    }
}

/// The hosts of a folder.
#[derive(Default)]
pub(super) struct Plan {
    /// The name of the set, as a DNS label.
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) folder: PathBuf,
    /// The folder of the generated files.
    pub(super) out: PathBuf,
    pub(super) is_dry_run: bool,
    pub(super) settings: DeploySettings,
    pub(super) needs: Needs,
    pub(super) ports: BTreeSet<PublishedPort>,
    pub(super) has_place: bool,
    pub(super) rules: Vec<PlaceRules>,
    /// The file of the API key. Each target has its own, because one folder may be deployed to several.
    pub(super) key_file: PathBuf,
}

impl Plan {
    /// Returns a plan that only identifies the hosts, so that they can be stopped whatever their folder holds now.
    pub(super) fn of_name(args: &PlaceArgs) -> Result<Self, Refusal> {
        Ok(Self::named(args, &read_name(&args.folder)?)?)
    }

    fn named(args: &PlaceArgs, set: &str) -> Result<Self> {
        let name = dns_label(set).map_err(|error| error.with_hint("set `name` in `kailash.yaml`"))?;
        let out = args.out.clone().unwrap_or_else(|| args.folder.join("deploy"));
        let mut plan = Self {
            namespace: args.namespace.as_deref().map_or_else(|| Ok(name.clone()), dns_label)?,
            name,
            folder: args.folder.clone(),
            out: std::path::absolute(&out).map_err(|error| Error::io(&out, error))?,
            is_dry_run: args.dry_run,
            ..Self::default()
        };
        plan.key_file = plan.secret(&match args.to {
            TargetName::Compose => KEY.to_owned(),
            TargetName::Kubernetes => format!("{KEY}-kubernetes-{}", plan.namespace),
            TargetName::Systemd => format!("{KEY}-systemd"),
        });
        Ok(plan)
    }

    pub(super) fn new(args: &PlaceArgs, set: &SetFolder) -> Result<Self, Refusal> {
        set.deploy.check(args.to)?;
        let mut plan = Self { settings: set.deploy.clone(), ..Self::named(args, &set.name)? };
        for place in set.documents.iter().filter_map(|document| document.place.as_ref()) {
            plan.has_place = true;
            plan.rules.extend(place.values().cloned());
        }

        plan.needs = Needs::of(set, &plan.folder, HostConfig::of(&plan)?.vars())?;
        // A unit has the network of its machine.
        if args.to != TargetName::Systemd {
            plan.ports = ports::published(&plan)?;
            plan.needs.warnings.extend(ports::warnings(&plan));
        }
        Ok(plan)
    }

    /// Returns whether the image has Python and ffmpeg.
    pub(super) fn needs_python(&self) -> bool {
        self.settings.python.unwrap_or(self.needs.starts_programs) || !self.needs.requirements.is_empty()
    }

    /// Returns the id and the name of a host. Kubernetes gives its pods these names.
    pub(super) fn host(&self, ordinal: u16) -> String {
        format!("{}-{ordinal}", self.name)
    }

    /// The inverse of [`Plan::host`].
    pub(super) fn ordinal(&self, host: &str) -> Option<u16> {
        host.strip_prefix(&self.name)?.strip_prefix('-')?.parse().ok()
    }

    /// Returns the path of a file that git ignores, and other users cannot reach.
    pub(super) fn secret(&self, name: &str) -> PathBuf {
        self.out.join("secrets").join(name)
    }
}

fn dns_label(name: &str) -> Result<String> {
    let label = name.to_ascii_lowercase().replace(['_', '.'], "-");
    let is_valid = label.len() <= MAX_NAME_CHARS
        && label.starts_with(|first: char| first.is_ascii_alphabetic())
        && !label.ends_with('-')
        && label.chars().all(|character| character.is_ascii_alphanumeric() || character == '-');
    let message = || {
        format!(
            "`{name}` must start with a letter, and have at most {MAX_NAME_CHARS} letters, digits and `-`"
        )
    };
    is_valid.then_some(label).ok_or_else(|| Error::invalid("deploy.invalid", message()))
}
