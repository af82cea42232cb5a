//! The secrets of the hosts, and the steps in which a cluster replaces its token.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use kailash_host_base::{cluster_token::MIN_LENGTH, files::private_folder, keys::Keys};
use kailash_nodes::SecretRef;
use serde::{Deserialize, Serialize};

use super::plan::Plan;
use crate::{
    host::keys::generate_secret,
    terminal::{refusal::Refusal, warning::warn},
};

/// The names of the secrets. Their files are in [`Plan::secret`].
pub(super) const KEY: &str = "key";
pub(super) const CLUSTER_TOKEN: &str = "cluster-token";
const SECOND_TOKEN: &str = "second-cluster-token";
/// The user's own variables, as lines `NAME=VALUE`.
pub(super) const VARIABLES: &str = "env";

/// What the hosts get at their start, besides their files.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Secrets {
    pub(super) key: String,
    pub(super) tokens: ClusterTokens,
    pub(super) variables: BTreeMap<String, String>,
}

/// The token with which hosts authenticate, and another that they accept. Under systemd, the folder's config has both.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterTokens {
    own: String,
    second: Option<String>,
}

impl ClusterTokens {
    pub(super) fn new(own: String) -> Result<Self> {
        ensure!(
            own.trim().chars().count() >= MIN_LENGTH,
            "the secret `{CLUSTER_TOKEN}` has fewer than {MIN_LENGTH} characters\n  hint: delete it, and `up` generates one"
        );
        Ok(Self { own, second: None })
    }

    /// Returns the next step towards `wanted`. Hosts before and after one step accept each other.
    pub(super) fn towards(&self, wanted: &Self) -> Self {
        if self.own == wanted.own {
            wanted.clone()
        } else if self.second.as_ref() == Some(&wanted.own) {
            Self { own: wanted.own.clone(), second: Some(self.own.clone()) }
        } else {
            Self { own: self.own.clone(), second: Some(wanted.own.clone()) }
        }
    }
}

impl Secrets {
    /// Reads the key and the variables from the folder of the secrets. Generates a key that is missing.
    pub(super) fn of_folder(plan: &Plan) -> Result<Self> {
        create_folder(plan)?;
        let mut secrets =
            Self::with_key(&read_or_generate(&plan.key_file)?, &plan.key_file.to_string_lossy())?;

        let file = plan.secret(VARIABLES);
        if file.exists() {
            let read = || parse_variables(&fs::read_to_string(&file)?);
            secrets.variables = read().with_context(|| format!("cannot read `{}`", file.display()))?;
        }
        for (name, value) in &secrets.variables {
            if ['"', '\''].into_iter().any(|quote| value.starts_with(quote) && value.ends_with(quote)) {
                warn(&format!("the quotes of `{name}` in `{}` are part of its value", file.display()))?;
            }
        }
        Ok(secrets)
    }

    /// Refuses a key with which no host would start. `place` says where it is stored.
    pub(super) fn with_key(key: &str, place: &str) -> Result<Self> {
        Keys::check_first(key.trim()).map_err(|error| Refusal::from(error.at(place.to_owned())))?;
        Ok(Self { key: key.trim().to_owned(), ..Self::default() })
    }

    /// Returns the files that a container has in `/run/secrets`.
    pub(super) fn files(&self) -> BTreeMap<&'static str, &str> {
        let mut files = BTreeMap::from([(KEY, self.key.as_str()), (CLUSTER_TOKEN, &self.tokens.own)]);
        if let Some(second) = &self.tokens.second {
            files.insert(SECOND_TOKEN, second);
        }
        files
    }

    /// Returns the variable that makes a container accept the second token, if there is one.
    pub(super) fn second_token_variable(&self) -> Option<(&'static str, String)> {
        self.tokens.second.as_ref()?;
        Some(("KAILASH_IDENTITY__SECOND_CLUSTER_TOKEN", format!("file:/run/secrets/{SECOND_TOKEN}")))
    }
}

/// Creates the folder of the secrets, which git ignores.
pub(super) fn create_folder(plan: &Plan) -> Result<()> {
    private_folder(&plan.secret(""))?;

    let file = plan.secret(".gitignore");
    if !file.exists() {
        fs::write(&file, "*\n").with_context(|| format!("cannot write `{}`", file.display()))?;
    }
    Ok(())
}

pub(super) fn read_or_generate(file: &Path) -> Result<String> {
    generate_secret(file)?;
    Ok(SecretRef::File(file.to_owned()).read_blocking("config.secret")?)
}

/// A value is all that follows the first `=` of its line. Errors do not quote a line, because it may be a secret.
fn parse_variables(text: &str) -> Result<BTreeMap<String, String>> {
    let is_name = |name: &str| {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_')
    };

    let mut variables = BTreeMap::new();
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim_start)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match line.trim_start_matches("export ").split_once('=') {
            Some((name, value)) if is_name(name) => variables.insert(name.to_owned(), value.to_owned()),
            _ => bail!(
                "line {number} is not `NAME=VALUE`\n  hint: a name has letters, digits and `_`, and a value has one line"
            ),
        };
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(own: &str, second: Option<&str>) -> ClusterTokens {
        ClusterTokens { own: own.to_owned(), second: second.map(str::to_owned) }
    }

    #[test]
    fn rotation_from_any_step_never_splits_the_cluster() {
        let accepts = |host: &ClusterTokens, peer: &ClusterTokens| {
            host.own == peer.own || host.second.as_ref() == Some(&peer.own)
        };

        for start in [tokens("a", None), tokens("a", Some("b")), tokens("b", Some("a"))] {
            for wanted in ["a", "b", "c"].map(|own| tokens(own, None)) {
                let mut now = start.clone();
                for _ in 0..3 {
                    let next = now.towards(&wanted);
                    assert!(accepts(&now, &next));
                    assert!(accepts(&next, &now));
                    now = next;
                }
                assert!(now == wanted);
            }
        }
    }

    #[test]
    fn value_is_kept_as_written() {
        for value in ["ab$cd9#x", r"a\b\", "'a", "\"a\"", " a=b # c ", ""] {
            let variables = parse_variables(&format!("# The database.\r\n\r\nPW={value}\r\n")).unwrap();
            assert_eq!(variables["PW"], value);
        }
    }

    #[test]
    fn invalid_line_is_named_but_not_shown() {
        let error = parse_variables("A=1\nhunter2").unwrap_err().to_string();

        assert!(error.contains("line 2"));
        assert!(!error.contains("hunter2"));
    }
}
