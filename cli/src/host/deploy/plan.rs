//! What a folder asks of its hosts, whatever runs them.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, Result,
    workflow::{Document, PlaceRules},
};

use super::{PlaceArgs, TargetName, target::KEY};
use crate::{
    everyday::apply::{
        deploy_settings::DeploySettings,
        folder::{SetFolder, read_name},
    },
    host::container::files::FILES,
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
    pub(super) needs_python: bool,
    /// The requirements of the folder and of its Python nodes.
    pub(super) requirements: BTreeSet<PathBuf>,
    /// The device files that nodes open.
    pub(super) devices: BTreeSet<String>,
    /// A warning for each file that a node reads, and that its host will lack.
    pub(super) missing_files: BTreeSet<String>,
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
        plan.add_requirements(Path::new(""));
        set.documents.iter().for_each(|document| plan.add_needs(document));
        plan.needs_python =
            plan.settings.python.unwrap_or(plan.needs_python) || !plan.requirements.is_empty();
        Ok(plan)
    }

    fn add_needs(&mut self, document: &Document) {
        self.has_place |= document.place.is_some();
        self.rules.extend(document.place.iter().flat_map(|place| place.values().cloned()));
        for node in &document.nodes {
            let text = |key: &str| node.config.get(key).and_then(|value| value.as_str());
            let kind = node.type_name.as_str();
            self.needs_python |=
                ["Python", "Program", "VideoReader"].iter().any(|name| kind.starts_with(name));
            self.devices.extend(text("device").filter(|path| path.starts_with("/dev/")).map(str::to_owned));
            for path in
                ["file_path", "model_path"].into_iter().filter_map(text).filter(|_| !kind.contains("Writer"))
            {
                self.check_shipped(path);
            }
            if let Some(path) = text("path").filter(|_| kind == "Python") {
                self.add_requirements(Path::new(path));
            }
        }
    }

    fn check_shipped(&mut self, path: &str) {
        let is_shipped = Path::new(path.trim_start_matches("./")).starts_with(FILES);
        let problem = match (is_shipped, self.folder.join(path).exists()) {
            (false, true) => format!("the hosts will not have `{path}`: move it into `{FILES}/`"),
            (true, false) if !path.contains(['{', '*', '?']) => format!("the folder has no `{path}`"),
            _ => return,
        };
        self.missing_files.insert(problem);
    }

    fn add_requirements(&mut self, subfolder: &Path) {
        let file = self.folder.join(subfolder).join("requirements.txt");
        self.requirements.extend(file.is_file().then_some(file));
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
