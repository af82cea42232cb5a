//! `kailash fn new`, `kailash fn build` and `kailash run`, with the toolchains that `tests/tools/wasm` installs.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::wasm::{
    output_of,
    support::{CommandOutput, Folder},
};

/// A project that `kailash fn new` has created.
struct FunctionProject(Folder);

impl FunctionProject {
    fn new(language: &str) -> Self {
        let project = Self(Folder::new());
        project.succeed(&["fn", "new", "convert", "--language", language]);
        project
    }

    /// Runs the program that the variable `KAILASH` names, or else the one of this build.
    fn kailash(&self, arguments: &[&str]) -> CommandOutput {
        let tools = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("wasm-tools/bin");
        let path = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths([tools].into_iter().chain(env::split_paths(&path))).unwrap();
        let program = env::var_os("KAILASH").map_or(env!("CARGO_BIN_EXE_kailash").into(), PathBuf::from);
        let mut command = Command::new(std::path::absolute(program).unwrap());
        // The settings of the cargo that runs this test are not meant for the project's toolchain.
        let is_inherited = |name: &String| name.starts_with("CARGO") || name.starts_with("RUST");
        for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(is_inherited) {
            command.env_remove(name);
        }
        command.env_remove("LD_LIBRARY_PATH").env("PATH", path);
        command.env("CARGO_HOME", self.0.path("cargo")).env("CARGO_NET_OFFLINE", "true");
        output_of(
            command.env("XDG_CACHE_HOME", self.0.path("cache")).current_dir(self.0.path("")).args(arguments),
        )
    }

    fn succeed(&self, arguments: &[&str]) -> CommandOutput {
        let output = self.kailash(arguments);
        assert_eq!(output.code, 0, "{arguments:?} (did `tests/tools/wasm` run?): {output:?}");
        output
    }

    fn assert_builds_and_converts(&self) {
        let built = self.succeed(&["fn", "build", "convert"]);
        assert!(built.out.starts_with("built convert/function.w"), "{built:?}");
        let run = ["run", "convert/workflow.yaml", "--dir", "convert", "--json"];
        assert_eq!(self.succeed(&run).json()["results"]["convert"]["result"], 77);
        let output = self.kailash(&[&run[..], &["--param", "convert.data=warm"]].concat());
        assert_eq!(output.codes(), ["function.failed"]);
        assert!(output.out.contains("such as 25"), "{output:?}");
    }
}

#[test]
fn rust_template_converts_and_a_failed_build_keeps_the_module() {
    let project = FunctionProject::new("rust");
    project.assert_builds_and_converts();

    let module = || fs::read(project.0.path("convert/function.wasm")).unwrap();
    let before = module();
    project.0.write("convert/src/lib.rs", "fn handle() { undefined_name }");
    let output = project.kailash(&["fn", "build", "convert"]);
    assert!(output.code == 1 && output.err.contains("undefined_name"), "{output:?}");
    assert!(module() == before);
}

#[test]
fn wat_template_converts_and_the_build_checks_the_interface() {
    let project = FunctionProject::new("wat");
    project.assert_builds_and_converts();

    project.0.write("convert/function.wat", "(module)");
    let output = project.kailash(&["fn", "build", "convert"]);
    assert!(output.code == 1 && output.err.contains("is not valid"), "{output:?}");
    let output = project.kailash(&["fn", "new", "convert"]);
    assert!(output.code == 2 && output.err.contains("already exists"), "{output:?}");
    assert_eq!(project.0.read("convert/function.wat"), "(module)");
    let output = project.kailash(&["fn", "build"]);
    assert!(output.code == 2 && output.err.contains("function.toml"), "{output:?}");
}

mod soak {
    use super::*;

    #[test]
    #[ignore = "an unoptimised build compiles CPython for minutes; tests/soak sets KAILASH to a release build"]
    fn python_template_converts() {
        FunctionProject::new("python").assert_builds_and_converts();
    }
}
