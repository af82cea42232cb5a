"""Measures one Celery worker: tasks a second in bulk, then p50 and p99 in ms one after the other."""

import os
import subprocess
import sys
import time

from celery import Celery, group

app = Celery("celery_bench", broker=os.environ["BROKER"], backend=os.environ["BROKER"])


@app.task
def give(x):
    return x


def main():
    command = [sys.executable, "-m", "celery", "-A", "celery_bench", "worker", "-l", "ERROR"]
    worker = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        give.delay(0).get(timeout=60)
        began = time.perf_counter()
        group(give.s(x) for x in range(2000))().get(timeout=300)
        rate = 2000 / (time.perf_counter() - began)
        times = []
        for x in range(500):
            began = time.perf_counter()
            give.delay(x).get(timeout=60)
            times.append((time.perf_counter() - began) * 1e3)
        times.sort()
        print(rate, times[len(times) // 2], times[len(times) * 99 // 100])
    finally:
        worker.terminate()
        worker.wait()


if __name__ == "__main__":
    main()
