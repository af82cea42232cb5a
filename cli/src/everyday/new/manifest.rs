//! The `Cargo.toml` of a new project: its package name, and where it gets Kailash from.

use std::{fs, path::Path};

use kailash_core::validate::Issue;

/// The folder of a crate by which Kailash's sources are recognised.
const CORE_FOLDER: &str = "kailash-core";

/// Names that Cargo refuses for a program, or that already mean something in Rust code.
const RESERVED_NAMES: [&str; 12] = [
    "alloc",
    "build",
    "core",
    "crate",
    "deps",
    "examples",
    "incremental",
    "kailash",
    "self",
    "std",
    "super",
    "test",
];

const SOURCE_HINT: &str =
    "pass `--kailash` a checkout, an unpacked source package, or a git URL such as ssh://git@HOST/PATH";

/// Where a project gets Kailash from.
#[derive(Debug)]
pub(super) enum KailashSource {
    /// The absolute path of a checkout or an unpacked source package.
    Folder(String),
    /// A git repository, at its default branch unless there is a revision.
    Git { url: String, rev: Option<String> },
}

impl KailashSource {
    /// Interprets `--kailash` and `--rev`. The default is the folder `built_from`. A URL is not contacted.
    pub(super) fn resolve(
        location: Option<&str>,
        rev: Option<&str>,
        built_from: &Path,
    ) -> Result<Self, Issue> {
        match (location, rev) {
            (Some(url), _) if is_url(url) => {
                Ok(Self::Git { url: url.to_owned(), rev: rev.map(str::to_owned) })
            }
            (_, Some(_)) => Err(Issue::error("cli.usage", "`--rev` needs a git URL in `--kailash`")
                .hint("write a local repository as file:///PATH")),
            (Some(folder), None) => Self::folder(Path::new(folder)).map_err(|reason| {
                source_issue(format!("cannot use `{folder}` as Kailash's sources: {reason}"))
            }),
            // `cargo install --git` builds in a cache, which a project must not depend on.
            (None, None) if built_from.ancestors().any(|folder| folder.ends_with("git/checkouts")) => {
                Err(source_issue("this program was built from a git URL, which it does not know".to_owned()))
            }
            (None, None) => Self::folder(built_from).map_err(|reason| {
                source_issue(format!("cannot use the folder that this program was built from: {reason}"))
            }),
        }
    }

    fn folder(path: &Path) -> Result<Self, String> {
        let path = fs::canonicalize(path).map_err(|error| error.to_string())?;
        if !path.is_dir() {
            return Err("it is not a folder".to_owned());
        }
        if !path.join(CORE_FOLDER).join("Cargo.toml").is_file() {
            return Err(format!("it has no crate in `{CORE_FOLDER}`"));
        }
        let path = path.into_os_string().into_string();
        path.map(Self::Folder).map_err(|_| "Cargo needs a path that is valid UTF-8".to_owned())
    }

    /// Returns the manifest of a program that lives in a folder called `folder_name`.
    pub(super) fn manifest(&self, folder_name: &str) -> String {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let kailash = match self {
            Self::Folder(path) => format!("{{ path = {} }}", quoted(path)),
            Self::Git { url, rev } => {
                let rev = rev.as_deref().map(|rev| format!(", rev = {}", quoted(rev))).unwrap_or_default();
                format!("{{ git = {}{rev} }}", quoted(url))
            }
        };
        format!(
            include_str!("node/Cargo.toml.in"),
            package = package_name(folder_name),
            rust_version = env!("CARGO_PKG_RUST_VERSION"),
            kailash = kailash,
        )
    }
}

fn source_issue(message: String) -> Issue {
    Issue::error("new.source", message).hint(SOURCE_HINT)
}

fn is_url(location: &str) -> bool {
    location.split_once("://").is_some_and(|(scheme, rest)| {
        let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        is_scheme && !rest.is_empty()
    })
}

/// Derives a name that Cargo accepts for a package and its program.
fn package_name(folder_name: &str) -> String {
    let words = folder_name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_ascii_lowercase();
    if name.is_empty() {
        "tool".to_owned()
    } else if !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
        format!("tool-{name}")
    } else if RESERVED_NAMES.contains(&name.as_str()) {
        format!("{name}-tool")
    } else {
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_folder_name_yields_a_package_name() {
        for (folder, package) in [
            ("my_tool", "my_tool"),
            ("It's: {odd}", "it-s-odd"),
            ("2026", "tool-2026"),
            ("данные", "tool"),
            ("build", "build-tool"),
            ("Kailash", "kailash-tool"),
        ] {
            assert_eq!(package_name(folder), package);
        }
    }

    #[test]
    fn paths_survive_in_the_manifest() {
        let path = "/a \"b\"/it's\\{c}\n";
        let manifest: toml::Table = KailashSource::Folder(path.to_owned()).manifest("demo").parse().unwrap();
        assert_eq!(manifest["dependencies"]["kailash"]["path"].as_str(), Some(path));
    }

    #[test]
    fn deleted_build_folder_is_refused_with_the_option_to_use() {
        let folder = tempfile::tempdir().unwrap();
        let issue = KailashSource::resolve(None, None, &folder.path().join("deleted")).unwrap_err();
        assert_eq!(issue.code, "new.source");
        assert!(issue.message.contains("built from") && issue.hint.unwrap().contains("--kailash"));
        let cached = KailashSource::resolve(
            None,
            None,
            Path::new("/home/ada/.cargo/git/checkouts/kailash-1f/3fa5e69"),
        );
        assert!(cached.unwrap_err().message.contains("git URL"));
    }
}
