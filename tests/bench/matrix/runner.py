"""Selects the cases, runs them in parallel, and saves and loads their results."""

import argparse
import contextlib
import fnmatch
import functools
import json
import multiprocessing
import os
import shutil
import signal
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import pytest

from harness import zk
from harness.latency import slow_links
from matrix.cluster import Cluster, new_cluster
from matrix.failures import FAILURES, RECONFIG
from matrix.report import COLUMNS, Case, Results, report
from matrix.trial import Trial
from results import Report

CASES_PER_JAVA_ENSEMBLE = 8


def select_rows(patterns: list[str], sizes: list[int] | None) -> list[tuple[str, int]]:
    """Without `sizes`, each failure runs on the smallest ensemble in which it can happen."""
    for pattern in patterns:
        if not fnmatch.filter(FAILURES, pattern):
            sys.exit(f"--rows: no failure matches {pattern!r}. Choose from: {', '.join(FAILURES)}")
    names = [name for name in FAILURES if any(fnmatch.fnmatch(name, p) for p in patterns)]
    if not sizes:
        return [(name, min(FAILURES[name].sizes)) for name in names]
    rows = [(name, size) for name in names for size in FAILURES[name].sizes if size in sizes]
    return rows or sys.exit("These failures need another ensemble size. Omit --servers")


def load(files: list[Path]) -> Results:
    results: Results = defaultdict(list)
    for file in files:
        try:
            for saved in map(json.loads, file.read_text().splitlines()):
                case = Case(*(saved[name] for name in Case._fields))
                results[case].append({name: float(saved[name]) for name in COLUMNS})
        except (OSError, ValueError, KeyError, TypeError) as error:
            sys.exit(f"Cannot load {file}: {error!r}. Name a file that --save has written")
    return results


def batches(cases: list[Case]) -> list[list[Case]]:
    """Groups the cases that share an ensemble, because JVMs are expensive to start. IronKeeper
    adapts its timeouts to earlier failures, so it gets a new ensemble for each case."""
    groups = defaultdict(list)
    for number, case in enumerate(cases):
        failure = FAILURES[case.failure]
        is_shared = case.kind == "java" and failure.settings != RECONFIG
        setup = (case.servers, failure.observers, *failure.settings.items())
        groups[setup if is_shared else number].append(case)
    size = CASES_PER_JAVA_ENSEMBLE
    split = [group[i : i + size] for group in groups.values() for i in range(0, len(group), size)]
    return sorted(split, key=len, reverse=True)


def keep_logs(cluster: Cluster, case: Case, logs: Path) -> None:
    prefix = f"{case.failure}-{case.servers}-{case.kind}-{time.strftime('%H%M%S')}-"
    directory = Path(tempfile.mkdtemp(prefix=prefix, dir=logs))
    (directory / "clients.log").write_text("".join(cluster.events))
    for number, server in enumerate(cluster.servers, 1):
        shutil.copy(server.log, directory / f"{number}.log")


def measure(cluster: Cluster, case: Case, options: argparse.Namespace) -> dict[str, float]:
    failure = FAILURES[case.failure]
    try:
        with contextlib.ExitStack() as stack:
            if failure.delay:
                stack.enter_context(slow_links(cluster.network, failure.delay, jitter=0, loss=0))
            cluster.wait_until_healthy()
            measures = Trial(cluster, failure).run()
    finally:
        if options.logs:
            keep_logs(cluster, case, options.logs)
    measures = {name: round(value, 3) for name, value in measures.items()}
    line = json.dumps(case._asdict() | measures) + "\n"
    sys.stderr.write(line)
    if options.save:
        with options.save.open("a") as file:
            file.write(line)
    return measures


def run_batch(
    options: argparse.Namespace, batch: list[Case]
) -> list[tuple[Case, dict[str, float]]]:
    """A case that cannot be measured is reported and omitted, and its ensemble is replaced."""
    measured, cluster = [], None
    with contextlib.ExitStack() as stack:
        for case in batch:
            failure = FAILURES[case.failure]
            setup = (case.kind, case.servers, failure.settings, failure.observers)
            try:
                cluster = cluster or stack.enter_context(new_cluster(*setup))
                measured.append((case, measure(cluster, case, options)))
            # The harness's exceptions would end this worker, and the pool would wait forever.
            except (Exception, pytest.skip.Exception, pytest.fail.Exception) as error:
                print(f"Cannot measure {case}: {error!r}", file=sys.stderr)
                stack.close()
                cluster = None
    return measured


def start_worker(directory: str) -> None:
    zk.die_with_parent()
    # The pool ends its workers with this signal, and their servers die with them.
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    # With a session of its own, each ensemble gets its own share from Linux's autogroup scheduler.
    os.setsid()
    tempfile.tempdir = directory


def prepare_output(options: argparse.Namespace) -> None:
    try:
        if options.logs:
            options.logs.mkdir(parents=True, exist_ok=True)
        if options.save:
            options.save.open("a").close()
    except OSError as error:
        sys.exit(f"Cannot write to {error.filename}: {error.strerror}")


def run(kinds: list[str], options: argparse.Namespace) -> Report:
    if options.jobs < 1:
        sys.exit("--jobs must be at least 1")
    rows = select_rows(options.rows or ["leader-killed" if options.quick else "*"], options.servers)
    prepare_output(options)
    results = load(options.load)
    cases = [Case(*row, kind) for kind in kinds for row in rows]
    pending = [c for done in range(options.rounds or 1) for c in cases if len(results[c]) <= done]
    # The data is in memory, so that the ensembles do not wait for each other's fsyncs.
    with (
        tempfile.TemporaryDirectory(prefix="ironkeeper-bench-", dir="/dev/shm") as directory,
        multiprocessing.get_context("fork").Pool(options.jobs, start_worker, [directory]) as pool,
    ):
        for batch in pool.imap_unordered(functools.partial(run_batch, options), batches(pending)):
            for case, measures in batch:
                results[case].append(measures)
                pending.remove(case)
    if pending:
        print(*report(results, rows).tables.values())
        sys.exit(f"{len(pending)} measurements failed. With --save and --load, only they are rerun")
    return report(results, rows)
