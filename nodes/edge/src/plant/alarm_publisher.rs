//! Connects the nodes that raise alarms to the list of a host.

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Value};
use kailash_edge::{
    monitor::Severity,
    plant::alarms::{Alarms, MAX_ALARMS, Raised, Reporter, Watcher},
};
use kailash_nodes_kit::alarm_list::{AlarmPublisher, AlarmReporter, RaisedAlarm, ReplicaNames};

pub(super) struct Publisher(pub(super) Alarms);

struct NodeReporter(Reporter);

impl AlarmPublisher for Publisher {
    fn reporter(&self, names: ReplicaNames, former: Option<ReplicaNames>) -> Box<dyn AlarmReporter> {
        Box::new(NodeReporter(self.0.reporter(watcher(names), former.map(watcher).as_ref())))
    }
}

fn watcher(ReplicaNames { flow, replica }: ReplicaNames) -> Watcher {
    let node = replica.split_once('#').map_or(replica.as_str(), |(node, _)| node).into();
    Watcher { flow, node, replica }
}

#[async_trait]
impl AlarmReporter for NodeReporter {
    fn report(&self, key: Option<&Value>, raised: Vec<RaisedAlarm>) -> Result<()> {
        let convert = |RaisedAlarm { key, shown_key, is_reworded, rule, text, severity, since }| {
            let severity = Severity::from_name(severity).unwrap_or(Severity::Critical);
            Raised { key, shown_key, is_reworded, rule, text, severity, since }
        };
        if self.0.report(key, raised.into_iter().map(convert).collect()) == 0 {
            return Ok(());
        }

        let message = format!("an alarm is not listed, because the list has {MAX_ALARMS} already");
        Err(Error::new(ErrorKind::Limit, "alarm.unlisted", message)
            .with_hint("acknowledge those that have cleared"))
    }

    fn is_silenced(&self, key: &Value) -> bool {
        self.0.is_silenced(key)
    }

    async fn flush(&self) -> Result<()> {
        self.0.alarms().flush().await
    }
}
