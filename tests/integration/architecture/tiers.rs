//! Checks that a tier of tests says truly whether it has passed, also on a machine with unusual settings.

use std::{fs, os::unix::process::CommandExt, path::Path, process::Command};

use tempfile::TempDir;

use crate::repository;

/// A checkout with the shared scripts, and a tier whose steps build nothing.
struct Checkout(TempDir);

impl Checkout {
    /// The tier starts as `tests/soak` does, and continues with `body`.
    fn with_tier(body: &str) -> Self {
        let checkout = Self(tempfile::tempdir().expect("a folder"));
        for file in ["tests/tools/install.sh", "tests/tools/tier.sh"] {
            checkout.write(file, &repository::read(file));
        }

        let soak = repository::read("tests/soak");
        let (start, _) = soak.split_once("source tests/tools/tier.sh").expect("the tier sources tier.sh");
        checkout.write("tests/soak", &format!("{start}source tests/tools/tier.sh\n{body}\nsummarize\n"));
        checkout
    }

    fn root(&self) -> &Path {
        self.0.path()
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.root().join(file);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(path, text).expect("a file");
    }

    /// Runs the tier, and returns whether it has passed, and what it has printed.
    fn run(&self, variables: &[(&str, &Path)]) -> (bool, String) {
        let mut tier = Command::new("bash");
        tier.arg("tests/soak").current_dir(self.root()).process_group(0);
        tier.env_remove("CARGO_TARGET_DIR").env_remove("CARGO_BUILD_TARGET_DIR");
        tier.envs(variables.iter().copied());

        let output = tier.output().expect("the script runs");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

#[test]
fn tier_passes_if_all_steps_do() {
    let body =
        "step_one() { true; }; step_two() { true; }; in_background one; run_steps two; wait_for_background";

    let (has_passed, printed) = Checkout::with_tier(body).run(&[]);

    assert!(has_passed, "{printed}");
}

#[test]
fn second_run_does_not_erase_a_failure_of_the_first() {
    let body = "step_bad() { false; }; step_good() { true; }; step_again() { bash tests/soak good; }
                if [ $# = 0 ]; then run_steps bad again; else run_steps good; fi";

    let (has_passed, printed) = Checkout::with_tier(body).run(&[]);

    assert!(!has_passed, "{printed}");
    assert!(printed.contains("tests/soak FAILED"), "{printed}");
}

#[test]
fn step_that_is_killed_in_the_background_fails_the_tier() {
    let body = "step_killed() { kill -KILL 0; }; step_good() { true; }
                in_background killed; run_steps good; wait_for_background";

    let (has_passed, printed) = Checkout::with_tier(body).run(&[]);

    assert!(!has_passed, "{printed}");
    assert!(printed.contains("killed       was cut off"), "{printed}");
}

#[test]
fn step_is_not_charged_for_work_that_ends_beside_it() {
    let body = "python3 -c 'import time\nwhile time.process_time() < 1.1: pass' & worker=$!
                step_idle() { tail --pid $worker --sleep-interval 0.1 -f /dev/null; }; run_steps idle";

    let (_, printed) = Checkout::with_tier(body).run(&[]);

    assert!(printed.contains(" 0 s of CPU  idle"), "{printed}");
}

#[test]
fn cdpath_does_not_lead_to_another_checkout() {
    let checkout = Checkout::with_tier("step_here() { [ -e marker ]; }; run_steps here");
    checkout.write("marker", "");
    let other = Checkout::with_tier("");

    let (has_passed, printed) = checkout.run(&[("CDPATH", other.root())]);

    assert!(has_passed, "{printed}");
}

#[test]
fn program_is_taken_from_the_target_folder_of_the_config_of_cargo() {
    let checkout = Checkout::with_tier(r#"step_show() { echo "$program"; }; run_steps show"#);
    checkout.write("Cargo.toml", "[workspace]\n");
    checkout.write(".cargo/config.toml", "build.target-dir = 'elsewhere'\n");

    let (_, printed) = checkout.run(&[]);

    assert!(printed.contains("/elsewhere/debug/kailash"), "{printed}");
}
