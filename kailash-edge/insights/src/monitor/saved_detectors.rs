//! Keeps what the detectors of a monitor have learned across restarts. The history is too short to learn it again.

use std::path::Path;

use bytes::Bytes;
use kailash_core::{FormatVersion, Result};
use serde::{Deserialize, Serialize};

use super::{Monitor, series::SeriesKey};
use crate::{anomaly, state_file};

const FORMAT: FormatVersion = FormatVersion::new(1, 1);
const FILE_NAME: &str = "detectors";

#[derive(Serialize, Deserialize)]
struct DetectorFile {
    format: FormatVersion,
    /// The key of each series, and its detector as MessagePack without field names.
    detectors: Vec<(String, Bytes)>,
}

/// A copy of the detectors, which is written without the lock of the monitor.
pub(super) struct SavedDetectors(Vec<(String, anomaly::Detector)>);

impl SavedDetectors {
    pub(super) fn copy_from(monitor: &mut Monitor) -> Self {
        let copies = monitor.series_states.iter_mut().filter_map(|state| {
            Some((
                monitor.store.key(state.id)?.text().to_string(),
                state.detector.as_mut()?.model_mut()?.clone(),
            ))
        });
        Self(copies.collect())
    }

    /// Replaces the file in `folder`. Blocks.
    pub(super) fn write(self, folder: &Path) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let encoded = self
            .0
            .into_iter()
            .filter_map(|(key, detector)| Some((key, rmp_serde::to_vec(&detector).ok()?.into())));
        state_file::write(folder, FILE_NAME, &DetectorFile { format: FORMAT, detectors: encoded.collect() })
    }
}

/// Gives the series of `monitor` their detectors from `folder`, unless their grade has changed. Blocks.
pub(super) fn restore(monitor: &mut Monitor, folder: &Path) -> Result<()> {
    let saved = state_file::read(folder, FILE_NAME, |file: DetectorFile| {
        FORMAT.check(file.format).map(|()| file.detectors)
    })?;
    for (key, bytes) in saved.into_iter().flatten() {
        if let Some(model) = model_of(monitor, &key)
            && let Ok(saved) = rmp_serde::from_slice::<anomaly::Detector>(&bytes)
            && saved.quality == model.quality
        {
            *model = saved;
        }
    }
    Ok(())
}

fn model_of<'m>(monitor: &'m mut Monitor, key: &str) -> Option<&'m mut anomaly::Detector> {
    let key = SeriesKey::from_text(key).ok()?;
    let id = monitor.store.find(key.metric(), key.edge(), key.tags().collect::<Vec<_>>()).ok()??;
    monitor.series_states.get_mut(id)?.detector.as_mut()?.model_mut()
}

#[cfg(test)]
mod tests {
    use crate::monitor::{Detectors, Measurement, MonitorSettings, Monitoring, alerts::AlertFilter};

    fn record(monitoring: &Monitoring, value: f64) {
        let measurement = Measurement { edge_node: "press", metric: "force", tags: &[], value, at: None };
        monitoring.with(|monitor, now| monitor.record_metric(now, &measurement)).unwrap();
    }

    #[tokio::test]
    async fn restarted_monitor_needs_no_warm_up() {
        let folder = tempfile::tempdir().unwrap();
        let open = || {
            Monitoring::open(folder.path(), MonitorSettings::default(), Some(Detectors::default())).unwrap()
        };
        let (monitoring, _) = open();
        (0..500).for_each(|number| record(&monitoring, f64::from(number * 7919 % 101)));
        monitoring.end();
        monitoring.write().await.unwrap();
        drop(monitoring);

        let (monitoring, damage) = open();
        assert!(damage.is_none(), "{damage:?}");
        // After a gap, a single reading may be a new level.
        (0..2).for_each(|_| record(&monitoring, 5000.0));
        monitoring.with(|monitor, _| {
            let alerts = monitor.alert_store.alerts(&AlertFilter::default());
            assert!(alerts.iter().any(|alert| alert.message.contains("5000")), "{alerts:?}");
        });
    }
}
