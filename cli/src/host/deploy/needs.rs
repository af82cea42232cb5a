//! What the nodes of a folder need from their hosts, by the [roles](Role) that their types declare.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::mpsc::{Sender, channel},
};

use kailash_core::{
    DeclaredValue, Map, NodeGuard, Result, Text, Value, WorkflowBuilder,
    node::{Role, Spec},
    validate::{Issue, Nesting},
    workflow::{Document, NodeDraft, PlaceRules},
};

use super::ports::{Listener, Protocol};
use crate::{everyday::apply::folder::SetFolder, host::container::files::FILES, local::load};

/// A group that may open a kind of device, with its number in Debian.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DeviceGroup {
    pub(super) name: &'static str,
    pub(super) id: u32,
}

const SERIAL_PORTS: DeviceGroup = DeviceGroup { name: "dialout", id: 20 };
const CAMERAS: DeviceGroup = DeviceGroup { name: "video", id: 44 };

/// The needs of all nodes together.
#[derive(Default)]
pub(super) struct Needs {
    /// Whether a node starts Python, ffmpeg or another program.
    pub(super) starts_programs: bool,
    /// The requirements of the folder and of its Python nodes.
    pub(super) requirements: BTreeSet<PathBuf>,
    /// The device files that nodes open.
    pub(super) devices: BTreeMap<String, DeviceGroup>,
    pub(super) listeners: Vec<Listener>,
    /// What the hosts will lack.
    pub(super) warnings: BTreeSet<String>,
}

/// A node of a document. It stands for the nodes that are nested in it, too.
struct Origin<'o> {
    set: &'o SetFolder,
    folder: &'o Path,
    document: &'o Document,
    node: &'o NodeDraft,
}

/// Reports the type and the config of each node that is built. So it sees nested nodes, and the values of vars.
struct ConfigReporter(Sender<(&'static str, Map)>);

impl NodeGuard for ConfigReporter {
    fn check(&self, spec: &Spec, config: &Map) -> Vec<Issue> {
        // The receiver outlives all builds.
        drop(self.0.send((spec.name, config.clone())));
        Vec::new()
    }

    fn check_file(&self, _: &Path) -> Result<()> {
        Ok(())
    }
}

impl Needs {
    /// Collects the needs of `set`, on hosts whose config has `vars`.
    pub(super) fn of(set: &SetFolder, folder: &Path, vars: Map) -> Result<Self> {
        let (reporter, reports) = channel();
        let mut registry = load::registry();
        registry.set_vars(vars);
        registry.guard(ConfigReporter(reporter));

        let mut needs = Self::default();
        needs.add_requirements(folder);
        for document in &set.documents {
            for node in &document.nodes {
                let origin = Origin { set, folder, document, node };
                // The folder has been validated, so only the reports of these builds matter.
                drop(WorkflowBuilder::from(origin.alone()).build(&registry));
                let mut configs = Vec::from_iter(reports.try_iter());

                // A node is not built if only its host knows one of its vars. Its other fields still count.
                if let ([], Ok(registered)) = (configs.as_slice(), registry.get(&node.type_name)) {
                    drop(registered.configure(&node.config, &registry, &Nesting::default()));
                    configs.extend(reports.try_iter());
                }

                for (type_name, config) in configs {
                    let Ok(registered) = registry.get(type_name) else { continue };
                    needs.starts_programs |= registered.roles().find(&implies_program).is_some();
                    needs.add_undeclared_device(&config);
                    registered.roles().visit(&config.into(), None, &mut |value| {
                        needs.add(&origin, value);
                        Ok(())
                    })?;
                }
            }
        }
        Ok(needs)
    }

    /// Returns the groups that usually own the devices.
    pub(super) fn groups(&self) -> BTreeSet<DeviceGroup> {
        self.devices.values().copied().collect()
    }

    /// Returns the other groups that own the devices on this machine, such as `plugdev`. No host gets that of root.
    pub(super) fn local_groups(&self) -> BTreeSet<u32> {
        let mut groups = BTreeSet::new();
        for (path, usual) in &self.devices {
            if let Ok(device) = fs::metadata(path)
                && ![0, usual.id].contains(&device.gid())
            {
                groups.insert(device.gid());
            }
        }
        groups
    }

    /// The type of a custom tool may declare no roles. A declared role replaces this entry.
    fn add_undeclared_device(&mut self, config: &Map) {
        if let Some(path) = config.get("device").and_then(Value::as_str)
            && path.starts_with("/dev/")
            && !path.contains("{{")
        {
            self.devices.insert(path.to_owned(), CAMERAS);
        }
    }

    fn add(&mut self, origin: &Origin<'_>, value: DeclaredValue<'_>) {
        let is_machine = matches!(value.role, Role::Machine { .. } | Role::ControlledMachine { .. });
        let is_device = is_machine || value.role == Role::Device;

        for text in value.texts().map(str::trim) {
            match value.role {
                role if (is_device || role == Role::Listen) && text.contains("{{") => {
                    self.warnings.insert(format!(
                        "`{}` gets no device or port for `{text}`; if it needs one, set its vars in `kailash.yaml`",
                        origin.name()
                    ));
                }
                _ if is_device && text.starts_with('/') => {
                    self.devices.insert(text.to_owned(), if is_machine { SERIAL_PORTS } else { CAMERAS });
                }
                Role::Listen => {
                    let Ok(address) = text.parse::<SocketAddr>() else { continue };
                    let protocol = match value.sibling("protocol").and_then(Value::as_str) {
                        Some("udp") => Protocol::Udp,
                        _ => Protocol::Tcp,
                    };
                    self.listeners.push(Listener {
                        node: origin.name(),
                        address,
                        protocol,
                        hosts: origin.hosts(),
                    });
                }
                Role::ReadFile | Role::TlsFile | Role::ProcessTlsFile => {
                    self.check_shipped(origin.folder, text);
                }
                Role::CodeFile => self.add_requirements(&origin.folder.join(text)),
                _ => {}
            }
        }
    }

    fn check_shipped(&mut self, folder: &Path, path: &str) {
        let is_shipped = Path::new(path.trim_start_matches("./")).starts_with(FILES);
        let problem = match (is_shipped, folder.join(path).exists()) {
            (false, true) => format!("the hosts will not have `{path}`: move it into `{FILES}/`"),
            (true, false) if !path.contains(['{', '*', '?']) => format!("the folder has no `{path}`"),
            _ => return,
        };
        self.warnings.insert(problem);
    }

    fn add_requirements(&mut self, folder: &Path) {
        let file = folder.join("requirements.txt");
        if file.is_file() {
            self.requirements.insert(file);
        }
    }
}

/// Returns whether a type with such a field starts a program. Cameras are read by ffmpeg.
fn implies_program(role: Role) -> bool {
    matches!(role, Role::Command | Role::Interpreter | Role::Sandbox | Role::Device)
}

impl Origin<'_> {
    fn name(&self) -> String {
        format!("{}/{}", self.document.name, self.node.id)
    }

    /// Returns the document with only this node, so that all that its build reports belongs to the node.
    fn alone(&self) -> Document {
        let mut document = self.document.clone();
        document.nodes = vec![self.node.clone()];
        document.connections.clear();
        document.default_vars_to(&self.set.request.vars);
        document
    }

    /// Returns [`Listener::hosts`].
    fn hosts(&self) -> Option<Vec<Text>> {
        if let Some(place) = &self.document.place {
            return Some(PlaceRules::of_node(place, &self.node.id).hosts);
        }

        let selector = &self.set.request.selector;
        let chosen = selector.replicas.unwrap_or(usize::MAX);
        match selector.hosts.first() {
            // The node runs on each of the named hosts, so any of them will do.
            Some(first) if chosen >= selector.hosts.len() => Some(vec![first.clone()]),
            None if chosen >= self.set.deploy.replicas.into() => None,
            _ => Some(selector.hosts.clone()),
        }
    }
}
