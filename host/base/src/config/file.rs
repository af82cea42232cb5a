//! The serde form of [`Config`], as written in a config file, and the conversions between the two.
//!
//! It differs from [`Config`] in two keys. `overlap` and `missed` are in a schedule's table, but a new field in
//! [`ScheduleSection`] would break programs that construct one.

use std::collections::BTreeMap;

use kailash_core::Map;
use kailash_edge::plant::history::HistorySettings;
use kailash_nodes_kit::policy::PolicySettings;
use serde::{Deserialize, Serialize};

use super::{
    ArtifactsSection, AuditSection, ClusterSection, Config, DataSection, DevicesSection, DiscoverySection,
    DiskSection, DistributedSection, EdgeSection, FlowsSection, FunctionsSection, HostSection, HttpSection,
    IdentitySection, JournalSection, LlmSection, MissedPolicy, ModelCacheSection, ModelsSection,
    MonitorSection, OverlapPolicy, PlacementSection, ResourcesSection, RunsSection, SchedulePolicies,
    ScheduleSection, TelemetrySection, WorkflowsSection, schedules::utc,
};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScheduleTable {
    workflow: String,
    cron: String,
    #[serde(default = "utc")]
    timezone: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    overlap: Option<OverlapSetting>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    missed: Option<MissedPolicy>,
    #[serde(default)]
    parameters: Map,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected `skip`, `wait` or `allow`")]
enum OverlapSetting {
    /// True means `allow`, and false `skip`.
    Flag(bool),
    Policy(OverlapPolicy),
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
                let mut config = Self {
                    $($name: file.$name,)*
                    schedules: BTreeMap::new(),
                    overlapping_schedules: std::collections::BTreeSet::new(),
                    schedule_policies: BTreeMap::new(),
                    removed_keys: std::collections::BTreeSet::new(),
                };
                file.schedules.into_iter().for_each(|(name, table)| add_schedule(&mut config, name, table));
                config
            }
        }

        impl From<Config> for ConfigFile {
            fn from(config: Config) -> Self {
                let schedules = schedule_tables(&config);
                Self { $($name: config.$name,)* schedules }
            }
        }
    };
}

config_file! {
    host: HostSection,
    http: HttpSection,
    journal: JournalSection,
    audit: AuditSection,
    history: HistorySettings,
    runs: RunsSection,
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<PolicySettings>,
    distributed: DistributedSection,
    flows: FlowsSection,
    disk: DiskSection,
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

fn add_schedule(config: &mut Config, name: String, table: ScheduleTable) {
    let ScheduleTable { workflow, cron, timezone, overlap, missed, parameters } = table;
    let mut policies = SchedulePolicies::default();
    match overlap {
        Some(OverlapSetting::Flag(true) | OverlapSetting::Policy(OverlapPolicy::Allow)) => {
            config.overlapping_schedules.insert(name.clone());
        }
        Some(OverlapSetting::Policy(policy)) => policies.overlap = policy,
        Some(OverlapSetting::Flag(false)) | None => {}
    }
    policies.missed = missed.unwrap_or(policies.missed);
    if policies != SchedulePolicies::default() {
        config.schedule_policies.insert(name.clone(), policies);
    }
    config.schedules.insert(name, ScheduleSection { workflow, cron, timezone, parameters });
}

fn schedule_tables(config: &Config) -> BTreeMap<String, ScheduleTable> {
    let table = |(name, section): (&String, &ScheduleSection)| {
        let ScheduleSection { workflow, cron, timezone, parameters } = section.clone();
        let policies = config.policies_of_schedule(name);
        let overlap = match policies.overlap {
            OverlapPolicy::Skip => None,
            // Every release reads this spelling.
            OverlapPolicy::Allow => Some(OverlapSetting::Flag(true)),
            OverlapPolicy::Wait => Some(OverlapSetting::Policy(OverlapPolicy::Wait)),
        };
        let missed = Some(policies.missed).filter(|missed| *missed != MissedPolicy::Skip);
        (name.clone(), ScheduleTable { workflow, cron, timezone, overlap, missed, parameters })
    };
    config.schedules.iter().map(table).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Layers;

    const TEXT: &str = "[schedules.a]\nworkflow = 'w'\ncron = '@daily'\noverlap = true\n\
                        [schedules.b]\nworkflow = 'w'\ncron = '@daily'\nmissed = 'latest'\n";

    #[test]
    fn overlap_is_read_from_the_table_of_a_schedule_and_written_back() {
        let config = Layers::new().text(TEXT).unwrap().config().unwrap();
        assert_eq!(config.overlapping_schedules, ["a".to_owned()].into());
        assert_eq!(config.policies_of_schedule("b").missed, MissedPolicy::Latest);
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
