"""Builds the tables of metrics in guides/metrics-and-traces.md."""

import markup
import metric_scrape
import metric_sources

BEGIN, END = "<!-- generated: metrics -->\n", "<!-- end of generated -->"
# The heading of a host's metric, by the word after `kailash_`.
GROUPS = {
    "Runs and nodes": ("run", "runs", "node", "nodes", "schedule", "journal"),
    "HTTP, files and certificates": ("http", "audit", "certificate", "unusable"),
    "Flows": ("flow",),
    "Functions": ("function",),
    "Machine and monitor": ("host", "alerts", "monitor"),
    "Cluster": ("cluster",),
    "Edge data": ("data",),
    "On a device": ("outbox", "uplink"),
    "On a hub": ("hub",),
    "Language models, after the first answer": ("llm",),
    "Queues, on a host with the distributed runtime": ("broker", "queue", "workers", "dead"),
}
WORKERS = "Workers"


def heading(metric):
    if metric.is_worker:
        return WORKERS
    word = metric.family.split("_")[1]
    for title, words in GROUPS.items():
        if word in words:
            return title
    raise SystemExit(f"the metric `{metric.name}` has no heading: add `{word}` to GROUPS in {__file__}")


def page(root, program, text):
    """Returns `text` with new tables between its markers."""
    before, _, rest = text.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        raise SystemExit(f"guides/metrics-and-traces.md needs the lines `{BEGIN.strip()}` and `{END}`")
    metrics = metric_sources.find(root)
    metric_scrape.check(metrics, metric_scrape.scrape(program))
    blocks = [
        markup.notice("the metrics in `host/`"),
        "A histogram has the series `_bucket`, `_sum` and `_count`. A gauge that says \"whether\" is 1 or 0.",
    ]
    for title in (*GROUPS, WORKERS):
        rows = [
            (f"`{metric.name}`", metric.type, markup.code_list(metric.labels), metric.help)
            for metric in metrics
            if heading(metric) == title
        ]
        blocks += [f"### {title}", markup.table(("metric", "type", "labels", "help"), rows)]
    return before + BEGIN + markup.join(blocks) + "\n" + END + after
