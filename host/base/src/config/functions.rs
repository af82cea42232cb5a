//! The `[functions]` config section.

use kailash_core::{Error, Result};
use serde::{Deserialize, Serialize};

/// The most that functions may use on this host. The host refuses a function whose own limits are higher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct FunctionsSection {
    /// Maximum number of functions on this host.
    pub max_functions: usize,
    /// Maximum number of WebAssembly instances at a time, of all functions and nodes together.
    pub max_instances: u32,
    /// Maximum `memory_mb` of a function, in MiB.
    pub max_memory_mb: u32,
    /// Maximum size of the code of a function, in MiB.
    pub max_module_mb: u32,
    /// Maximum `timeout_seconds` of a deployed function.
    pub max_timeout_s: u32,
    /// Maximum memory for the compilation of one WebAssembly module, in MiB.
    pub max_compile_mb: u32,
    /// Maximum CPU time for the compilation of one WebAssembly module, in seconds of all cores together.
    pub max_compile_s: u32,
    /// Command and arguments that compile a WebAssembly module: `kailash fn compile`, or a program that calls
    /// `compile_for_parent`. `kailash serve` defaults to its own executable; without this key, other hosts compile in
    /// their own process and without limits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compile_command: Vec<String>,
}

impl Default for FunctionsSection {
    fn default() -> Self {
        Self {
            max_functions: 1000,
            max_instances: 256,
            max_memory_mb: 1024,
            max_module_mb: 64,
            max_timeout_s: 900,
            max_compile_mb: 1024,
            max_compile_s: 300,
            compile_command: Vec::new(),
        }
    }
}

impl FunctionsSection {
    /// Returns the compiler of this section, for `ServiceOptions::compiler`.
    #[cfg(feature = "wasm")]
    #[must_use]
    pub fn compiler(&self) -> kailash_nodes_wasm::ModuleCompiler {
        let command =
            self.compile_command.iter().map(|word| kailash_core::path_text::decode(word).into_os_string());
        kailash_nodes_wasm::ModuleCompiler::new(command, self.max_compile_mb, self.max_compile_s)
    }

    /// Rejects limits of zero.
    pub(super) fn validate(&self) -> Result<()> {
        let zeros = [
            ("max_functions", self.max_functions == 0),
            ("max_instances", self.max_instances == 0),
            ("max_memory_mb", self.max_memory_mb == 0),
            ("max_module_mb", self.max_module_mb == 0),
            ("max_timeout_s", self.max_timeout_s == 0),
            ("max_compile_mb", self.max_compile_mb == 0),
            ("max_compile_s", self.max_compile_s == 0),
        ];
        let Some((key, _)) = zeros.iter().find(|(_, is_zero)| *is_zero) else { return Ok(()) };
        Err(Error::invalid("config.zero", "a limit of 0 would allow nothing").at(format!("functions.{key}")))
    }
}

#[cfg(feature = "wasm")]
impl super::Config {
    /// Returns the sandbox of the `[functions]` section, for `ServiceOptions::sandbox`. Its first module creates the
    /// cache of compiled code, `compiled/` in the data folder.
    #[must_use]
    pub fn sandbox(&self) -> kailash_functions::sandbox::Sandbox {
        use kailash_functions::sandbox::{Sandbox, SandboxSettings};

        Sandbox::new(SandboxSettings {
            cache_folder: Some(self.host.data.join("compiled")),
            max_instances: self.functions.max_instances,
            max_memory_mb: self.functions.max_memory_mb,
            max_module_mb: self.functions.max_module_mb,
        })
    }
}
