//! Brings the objects of a version into the cluster.

use anyhow::{Context, Result};
use serde_json::{Value as Json, json};

use super::{
    FILE, Kubernetes,
    objects::{SUPPORTING_KINDS, reference_to},
};
use crate::host::deploy::{secrets::Secrets, target::digest, version::Version};

/// The digest of the config in a StatefulSet.
const CONFIG_DIGEST: &str = "/spec/template/metadata/annotations/kailash~1config";

/// What stands between two objects of a file.
pub(super) const SEPARATOR: &str = "\n---\n";

pub(super) fn objects_of(version: &Version) -> Result<Vec<Json>> {
    version
        .file(FILE)?
        .split_inclusive(SEPARATOR)
        .map(|text| Ok(serde_saphyr::from_str(text.trim_end_matches("---\n"))?))
        .collect()
}

impl Kubernetes<'_> {
    /// Returns the objects that manifests have created.
    pub(super) fn live_objects(&self) -> Result<Vec<Json>> {
        self.own(&format!("{SUPPORTING_KINDS},statefulset"))
    }

    pub(super) fn apply(&self, version: &Version, hosts: u16) -> Result<()> {
        let live = self.live_objects()?;
        let wanted = objects_of(version)?;
        let is_edited = is_config_edited(&live, &wanted);
        self.write_entries(&self.copy_name(&version.secrets), &json!(version.secrets.files()))?;

        let mut items = Vec::new();
        for mut object in wanted {
            let reference = reference_to(&object);
            // `kubectl apply` tells the ports of a Service apart by their numbers, which TCP and UDP may share.
            if object["kind"] == "Service" && live.iter().any(|other| reference_to(other) == reference) {
                self.merge(&reference, &json!({ "spec": object["spec"] }))?;
                continue;
            }

            if object["kind"] == "StatefulSet" {
                object["spec"]["replicas"] = hosts.into();
                self.add_secrets(&mut object["spec"]["template"], &version.secrets)?;
            }
            items.push(object);
        }

        self.kubectl()
            .args(["apply", "--filename=-"])
            .hint("the lines above have the cause; `deploy.storage_mb` cannot change after the first `up`")
            .run_with(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())?;
        if is_edited {
            self.kubectl().args(["rollout", "restart", "statefulset", &self.0.name]).run()?;
        }
        Ok(())
    }

    /// Sets the fields of `patch`, which has no secrets, and replaces its lists as a whole.
    pub(super) fn merge(&self, reference: &str, patch: &Json) -> Result<()> {
        self.kubectl().args(["patch", reference, "--type=merge", "--patch", &patch.to_string()]).run()
    }

    /// Makes the template of the pods change with their secrets.
    fn add_secrets(&self, pod: &mut Json, secrets: &Secrets) -> Result<()> {
        let volumes = pod["spec"]["volumes"].as_array_mut().context("the pods have no volumes")?;
        for volume in volumes.iter_mut().filter(|volume| volume["name"] == "secrets") {
            volume["secret"]["secretName"] = self.copy_name(secrets).into();
        }

        if let Some((name, value)) = secrets.second_token_variable() {
            let variables =
                pod["spec"]["containers"][0]["env"].as_array_mut().context("the pods have no variables")?;
            variables.push(json!({ "name": name, "value": value }));
        }

        if let Some(variables) = self.secret(&format!("{}-env", self.0.name))? {
            // The random secrets are part of the digest, so that a reader cannot test guesses of a password against it.
            let content = json!([secrets.files(), variables["data"]]);
            pod["metadata"]["annotations"]["kailash/variables"] = digest(&content.to_string()).into();
        }
        Ok(())
    }
}

/// Returns whether pods may have read an edited ConfigMap, and no new config restarts them anyway.
fn is_config_edited(live: &[Json], wanted: &[Json]) -> bool {
    let is_same = |pointer: &str| {
        let [live, wanted] =
            [live, wanted].map(|objects| objects.iter().find_map(|object| object.pointer(pointer)));
        live == wanted
    };
    is_same(CONFIG_DIGEST) && !is_same("/data/host.toml")
}
