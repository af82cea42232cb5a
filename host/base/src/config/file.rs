//! The serde form of [`Config`], as written in a config file, and the conversions between the two.
//!
//! It differs from [`Config`] in one key. `overlap` is in a schedule's table, but a new field in [`ScheduleSection`]
//! would break programs that construct one.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::Map;
use kailash_nodes::policy::PolicySettings;
use serde::{Deserialize, Serialize};

use super::{
    ArtifactsSection, AuditSection, ClusterSection, Config, DataSection, DevicesSection, DiscoverySection,
    DistributedSection, EdgeSection, FlowsSection, FunctionsSection, HostSection, HttpSection,
    IdentitySection, JournalSection, LlmSection, ModelCacheSection, ModelsSection, MonitorSection,
    PlacementSection, ResourcesSection, RunsSection, ScheduleSection, TelemetrySection, WorkflowsSection,
    schedules::utc,
};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScheduleTable {
    workflow: String,
    cron: String,
    #[serde(default = "utc")]
    timezone: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    overlap: bool,
    #[serde(default)]
    parameters: Map,
}

/// Declares `ConfigFile` and its conversions from the sections that are the same in both forms.
macro_rules! config_file {
    ($($(#[$attribute:meta])* $name:ident: $section:ty,)*) => {
        #[derive(Default, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub(super) struct ConfigFile {
            $($(#[$attribute])* $name: $section,)*
            schedules: BTreeMap<String, ScheduleTable>,
        }

        impl From<ConfigFile> for Config {
            fn from(file: ConfigFile) -> Self {
                let (schedules, overlapping_schedules) = split(file.schedules);
                Self { $($name: file.$name,)* schedules, overlapping_schedules }
            }
        }

        impl From<Config> for ConfigFile {
            fn from(config: Config) -> Self {
                Self { $($name: config.$name,)* schedules: join(config.schedules, &config.overlapping_schedules) }
            }
        }
    };
}

config_file! {
    host: HostSection,
    http: HttpSection,
    journal: JournalSection,
    audit: AuditSection,
    runs: RunsSection,
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<PolicySettings>,
    distributed: DistributedSection,
    flows: FlowsSection,
    workflows: WorkflowsSection,
    identity: IdentitySection,
    cluster: ClusterSection,
    placement: PlacementSection,
    data: DataSection,
    models: ModelsSection,
    llm: LlmSection,
    artifacts: ArtifactsSection,
    functions: FunctionsSection,
    model_cache: ModelCacheSection,
    discovery: DiscoverySection,
    #[serde(skip_serializing_if = "Option::is_none")]
    edge: Option<EdgeSection>,
    #[serde(skip_serializing_if = "Option::is_none")]
    devices: Option<DevicesSection>,
    monitor: MonitorSection,
    resources: ResourcesSection,
    telemetry: TelemetrySection,
    #[serde(skip_serializing_if = "Map::is_empty")]
    vars: Map,
}

fn split(tables: BTreeMap<String, ScheduleTable>) -> (BTreeMap<String, ScheduleSection>, BTreeSet<String>) {
    let overlapping =
        tables.iter().filter(|(_, table)| table.overlap).map(|(name, _)| name.clone()).collect();
    let sections =
        tables.into_iter().map(|(name, ScheduleTable { workflow, cron, timezone, parameters, .. })| {
            (name, ScheduleSection { workflow, cron, timezone, parameters })
        });
    (sections.collect(), overlapping)
}

fn join(
    sections: BTreeMap<String, ScheduleSection>,
    overlapping: &BTreeSet<String>,
) -> BTreeMap<String, ScheduleTable> {
    let tables =
        sections.into_iter().map(|(name, ScheduleSection { workflow, cron, timezone, parameters })| {
            let overlap = overlapping.contains(&name);
            (name, ScheduleTable { workflow, cron, timezone, overlap, parameters })
        });
    tables.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Layers;

    const TEXT: &str = "[schedules.a]\nworkflow = 'w'\ncron = '@daily'\noverlap = true\n\
                        [schedules.b]\nworkflow = 'w'\ncron = '@daily'\n";

    #[test]
    fn overlap_is_read_from_the_table_of_a_schedule_and_written_back() {
        let config = Layers::new().text(TEXT).unwrap().config().unwrap();
        assert_eq!(config.overlapping_schedules, BTreeSet::from(["a".to_owned()]));
        assert_eq!(config.schedules["a"], config.schedules["b"]);
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
    }

    #[test]
    fn mistakes_in_a_schedule_are_rejected() {
        let error = Layers::new().text(&TEXT.replace("overlap", "overlaps")).unwrap_err();
        assert_eq!((error.code(), error.place()), ("config.invalid", Some("line 4 column 1")));
        let code = |text: String| Layers::new().text(&text).unwrap().config().unwrap_err().code().to_owned();
        assert_eq!(code(TEXT.replace("@daily", "often")), "schedule.cron");
        assert_eq!(code(format!("{TEXT}timezone = 'Mars'")), "schedule.timezone");
    }
}
