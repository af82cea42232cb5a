//! The `Python` node: a function, a generator or a class from a file, in a process of its own.
//!
//! The process is a worker as `PythonCode` has them, with the same sandbox and framing. It runs the modules in
//! `harness/`, which load the user's code and call it.

mod code;
mod launcher;
mod process;
mod shared_memory;
mod tags;

use std::sync::Arc;

use kailash_core::{
    Map, Result,
    artifact::ArtifactHash,
    node::{Body, BuildContext, NodeType, Role, Setup, Spec, TextSyntax},
};
use kailash_nodes_kit::policy::NodePolicy;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::code::is_code_file;
use self::launcher::PythonLauncher;
use crate::{SandboxMode, process::process_config};

process_config! {
    /// Runs a function, a generator or a class from a Python file.
    pub struct Python {
        /// The Python file, or a folder with `__init__.py`, `main.py` or one other Python file. All keys of the config
        /// that are not listed here are arguments of the function or of the constructor.
        #[schemars(transform = Role::CodeFile)]
        path: String,
        /// The function or class, if there are several: `NAME`, or `MODULE.NAME` in a folder. `CLASS.METHOD` calls
        /// that method in place of `loop()`.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        entry: Option<String>,
        /// A function or class that makes the state from the arguments. `entry` then gets the state before the item.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        init_fn: Option<String>,
        /// Whether a returned list means several items, and an empty one none. A source is then passed the number of
        /// items that it may return.
        #[serde(default)]
        split_lists: bool,
        /// Whether the code is a sink that takes a list of items, although its first parameter is not called `batch`.
        #[serde(default)]
        takes_batch: bool,
        /// The artifact that a host reads in place of `path`. The commands that deploy a document upload it, and set this.
        #[serde(default)]
        #[schemars(with = "Option<String>")]
        #[schemars(transform = Role::Data)]
        artifact: Option<ArtifactHash>,
        /// A virtual environment, which must exist on the host. Defaults to `.venv` in the folder `path`, if there is one.
        #[serde(default)]
        #[schemars(transform = Role::Interpreter)]
        venv: Option<String>,
        /// Files and folders that restricted code may read besides its own, such as models.
        #[serde(default)]
        #[schemars(transform = Role::ReadFile)]
        models: Vec<String>,
        /// The address space of each replica, in MiB. Defaults to `nodes.python.memory_mb` of a host, which also caps
        /// it, or to 512. A GPU needs 0, for no limit.
        #[serde(default)]
        #[schemars(transform = Role::PythonMemory)]
        memory_mb: Option<u32>,
        /// The form in which the code gets JPEG and PNG files.
        #[serde(default)]
        images: ImageForm,
        /// The trust level of the code. Devices, sockets, other files and a GPU need `trusted`.
        #[serde(default)]
        sandbox_mode: SandboxMode,
        #[serde(flatten)]
        #[schemars(skip)]
        arguments: Map,
    }
}

/// The form in which Python code gets images.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ImageForm {
    /// A numpy array of height, width and RGB.
    #[default]
    Array,
    /// The same in BGR order, as OpenCV has it. Pictures that the code returns are taken as BGR, too.
    Bgr,
    /// The bytes of the file.
    Bytes,
}

impl NodeType for Python {
    fn spec() -> Spec {
        let summary = "Runs a function, a generator or a class from a Python file on items.";
        crate::process::spec("Python", summary).config_ports()
    }

    /// The arguments of the code are plain data, whatever their names.
    fn syntax(_: &str) -> TextSyntax {
        TextSyntax::Plain
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.effect = self.sandbox_mode.effect();
        self.answer_field = setup.answer_field().cloned();
        crate::script::check_policy_timeout(self.timeout, setup);
        self.process_config().configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let max_timeout = NodePolicy::of(cx.services).settings().map(|settings| settings.python.timeout());
        self.process_config().body(Arc::new(PythonLauncher::new(self, cx)?), max_timeout, cx)
    }
}
