"""Checks the metrics that were found in the source against those that a new host exposes."""

import http.client
import re


def scrape(program):
    with program.start("serve", "--listen", "127.0.0.1:0") as host:
        log = ""
        for line in host.stderr:
            log += line
            if address := re.search(r"127\.0\.0\.1:([1-9]\d*)", line):
                break
        else:
            raise SystemExit(f"`kailash serve` did not log its address:\n{log}")
        connection = http.client.HTTPConnection("127.0.0.1", int(address[1]), timeout=60)
        # The first request gives the HTTP metrics a series.
        for _ in range(2):
            connection.request("GET", "/metrics")
            response = connection.getresponse()
            text = response.read().decode()
        connection.close()
    if response.status != 200:
        raise SystemExit(f"`GET /metrics` returned {response.status}: {text}")
    return text


def check(metrics, text):
    """Fails if the scrape `text` has a metric that is not in `metrics`, or has another type or other labels."""
    known = {metric.family: metric for metric in metrics}
    for family, type_, samples in re.findall(r"^# TYPE (\S+) (\S+)\n(?:# UNIT .*\n)?((?:\w.*\n)*)", text, re.M):
        labels = set(re.findall(r'[{,](\w+)="', samples)) - {"le"}
        metric = known.get(family)
        if metric is None or metric.type != type_ or (samples and labels != set(metric.labels)):
            raise SystemExit(
                f"a host exposes the {type_} `{family}` with the labels {sorted(labels)}, "
                f"but tests/checks/reference/metric_sources.py finds {metric}"
            )
