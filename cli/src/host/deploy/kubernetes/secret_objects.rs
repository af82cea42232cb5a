//! The Secrets of a deployment. They live in the cluster, so that an `up` from another machine finds them.
//!
//! | name | content |
//! |---|---|
//! | `SET` | the key and the token that the hosts should have. The user may create or change it |
//! | `SET.DIGEST` | the copy that the pods of a version mount |
//! | `SET.version` | the record of the last version that worked |

use anyhow::{Result, ensure};
use kailash_host_base::files::random_hex;
use serde_json::{Value as Json, json};

use super::{
    Kubernetes,
    objects::{OTHER_NAME, is_own, labels_of, metadata_of},
};
use crate::host::deploy::{
    secrets::{CLUSTER_TOKEN, ClusterTokens, KEY, Secrets},
    target::{digest, foreign},
};

impl Kubernetes<'_> {
    pub(super) fn record_name(&self) -> String {
        format!("{}.version", self.0.name)
    }

    pub(super) fn copy_name(&self, secrets: &Secrets) -> String {
        format!("{}.{}", self.0.name, digest(&json!(secrets.files()).to_string()))
    }

    pub(super) fn secret(&self, name: &str) -> Result<Option<Json>> {
        Ok(self.find(&[format!("secret/{name}")])?.pop())
    }

    /// Returns an entry of a Secret, which is empty if it does not exist.
    pub(super) fn read_entry(&self, name: &str, entry: &str) -> Result<String> {
        // The template cannot fail. Otherwise `kubectl` would print the whole object.
        let template = ["{{with .data}}{{with index . \"", entry, "\"}}{{base64decode .}}{{end}}{{end}}"];
        self.get("secret", name, &template.concat())
    }

    /// Sets entries of a Secret. `kubectl apply` would copy them into an annotation.
    pub(super) fn write_entries(&self, name: &str, entries: &Json) -> Result<()> {
        let (verb, mut secret) = match self.secret(name)? {
            Some(secret) if is_own(self.0, &secret) => ("replace", secret),
            Some(_) => {
                let hint = format!("{OTHER_NAME}; a Secret of your own needs `{KEY}` and `{CLUSTER_TOKEN}`");
                return Err(foreign(
                    &format!("`secret/{name}` in the namespace `{}`", self.0.namespace),
                    &hint,
                ));
            }
            None => (
                "create",
                json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata_of(self.0, name) }),
            ),
        };

        secret["stringData"] = entries.clone();
        self.kubectl().args([verb, "--filename=-"]).run_with(&secret.to_string())
    }

    /// Returns the key and the token that the hosts should have, and generates those that are missing.
    pub(super) fn wanted_secrets(&self) -> Result<Secrets> {
        let name = &self.0.name;
        self.label_earlier_secret()?;
        let mut key = self.read_entry(name, KEY)?;
        let mut token = self.read_entry(name, CLUSTER_TOKEN)?;

        // Without the token of its peers, a host that restarts would be locked out.
        ensure!(
            !token.is_empty() || self.replicas()? <= 1 || self.secret(&self.record_name())?.is_some(),
            "the hosts run, but the Secret `{name}` lacks their token\n  hint: restore it, or run `down` first"
        );
        if key.is_empty() || token.is_empty() {
            for missing in [&mut key, &mut token].into_iter().filter(|secret| secret.is_empty()) {
                *missing = random_hex::<32>()?;
            }
            self.write_entries(name, &json!({ KEY: key, CLUSTER_TOKEN: token }))?;
        }

        let secrets = Secrets::with_key(&key, &format!("secret/{name}"))?;
        Ok(Secrets { tokens: ClusterTokens::new(token)?, ..secrets })
    }

    /// Earlier releases gave their Secret no labels. Their deployments have volumes, but no record.
    pub(super) fn label_earlier_secret(&self) -> Result<()> {
        let Some(secret) = self.secret(&self.0.name)? else { return Ok(()) };
        let metadata = &secret["metadata"];
        let mut entries = secret["data"].as_object().into_iter().flatten();
        let looks_generated =
            ["labels", "annotations", "ownerReferences"].iter().all(|field| metadata[field].is_null())
                && entries.all(|(entry, _)| [KEY, CLUSTER_TOKEN].contains(&entry.as_str()));
        if !looks_generated
            || !self.own("secret")?.is_empty()
            || self.own("persistentvolumeclaim")?.is_empty()
        {
            return Ok(());
        }

        self.merge(
            &format!("secret/{}", self.0.name),
            &json!({ "metadata": { "labels": labels_of(self.0) } }),
        )
    }
}
