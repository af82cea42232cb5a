//! The static files of the web UI, embedded from `web` and `vendor`.

use std::{io::Write, sync::OnceLock};

use flate2::{Compression, write::GzEncoder};

/// A static file of the web UI.
pub(super) struct StaticFile {
    /// The file name in the URL.
    pub(super) name: &'static str,
    pub(super) text: &'static str,
    compressed: OnceLock<Vec<u8>>,
}

impl StaticFile {
    pub(super) fn media_type(&self) -> &'static str {
        match self.name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/plain; charset=utf-8",
        }
    }

    pub(super) fn gzip(&self) -> &[u8] {
        self.compressed.get_or_init(|| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            let written = encoder.write_all(self.text.as_bytes()).and_then(|()| encoder.finish());
            written.unwrap_or_else(|_| unreachable!("writing to memory cannot fail"))
        })
    }
}

macro_rules! files {
    ($folder:literal: $($name:literal)*) => {
        [$(StaticFile { name: $name, text: include_str!(concat!($folder, "/", $name)), compressed: OnceLock::new() },)*]
    };
}

/// The page's own files. All but the first are served under `/page/`.
pub(super) static FILES: [StaticFile; 77] = files! {
    "web": "index.html"
    "alarmlist.js" "alarms.css" "alarms.js" "alerts.js" "answer.css" "api.js" "axis.js" "base.css"
    "cameras.js" "catalog.js" "chart.css" "chart.js" "cluster.css" "controls.js" "data.js" "deploy.js"
    "devices.js" "difference.js" "dom.js" "drawing.js" "editor.js" "entries.js" "events.js" "fields.js"
    "fleet.js" "flow.js" "flows.js" "form.js" "format.js" "functions.js" "graph.js" "history.js" "home.js"
    "host.js" "hosts.js" "icon.svg" "indicators.js" "inspection.js" "key.js" "letters.js" "live.js"
    "machine.js" "main.js" "menu.js" "panel.css" "panel.html" "panel.js" "panels.js" "parts.css"
    "placement.js" "plot.js" "press.js" "problem.js" "question.js" "range.js" "readings.js" "rollouts.js"
    "run.js" "runs.js" "schedules.js" "series.js" "start.js" "states.js" "strips.js" "timeline.js" "tree.js" "trend.js"
    "trial.js" "video.js" "view.js" "views.css" "visibility.js" "widgets.css" "widgets.js" "workflow.js"
    "workflows.js"
};

/// CodeMirror, which only the editor loads. It is served under `/page/`, too.
pub(super) static VENDOR_FILES: [StaticFile; 4] = files! {
    "vendor/codemirror": "codemirror.js" "codemirror.css" "yaml.js" "LICENSE"
};

#[cfg(test)]
mod tests {
    use super::*;

    /// No view loads more than all own files.
    #[test]
    fn first_load_is_less_than_150_kb_compressed() {
        let bytes: usize = FILES.iter().map(|file| file.gzip().len()).sum();
        assert!(bytes < 150_000, "{bytes} bytes");
    }

    #[test]
    fn files_use_no_markup_injection_inline_styles_or_external_urls() {
        for file in &FILES {
            for forbidden in
                ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "style=\""]
            {
                assert!(!file.text.contains(forbidden), "{} contains {forbidden}", file.name);
            }
            let text = file.text.replace("http://www.w3.org/2000/svg", "");
            assert!(!text.contains("http://") && !text.contains("https://"), "{}", file.name);
        }
    }

    #[test]
    fn every_named_module_is_served() {
        for file in &FILES {
            for name in file.text.split("\"./").skip(1).filter_map(|rest| rest.split('"').next()) {
                let mut served = FILES.iter().chain(&VENDOR_FILES);
                assert!(served.any(|file| file.name == name), "{} imports {name}", file.name);
            }
        }
    }
}
