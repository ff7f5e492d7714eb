#!/usr/bin/env python3
"""Runs the same joins, groupings and sorts in Locus and in DuckDB, and compares the whole results.

    python3 -m venv /tmp/duckdb && /tmp/duckdb/bin/pip install duckdb
    /tmp/duckdb/bin/python examples/pipelines/compare.py

Three nodes run in a temporary folder on free ports of 127.0.0.1, and all of that is gone at the end. Locus and DuckDB each read
the files of flights and airports themselves. The outputs of the examples wordcount, airports and sessions are compared too.
Floats may have a relative difference of 1e-9; everything else must be equal. Exit status 1: a result differs; 2: something is
missing that this needs.
"""

import argparse
import contextlib
import json
import math
import os
import shutil
import subprocess
import sys
import tempfile
import time
from itertools import zip_longest
from pathlib import Path

sys.dont_write_bytecode = True  # leaves nothing behind in the repository
import programs  # noqa: E402
from queries import QUERIES  # noqa: E402

REPOSITORY = Path(__file__).resolve().parents[2]
AIRPORTS = REPOSITORY / "examples/airports/data/airports.csv.gz"
FLIGHTS = REPOSITORY / "examples/flights/data/flights-100k.csv.gz"
TOLERANCE = 1e-9


def main():
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--locus", help="the program to test (default: built from this repository)")
    options.add_argument("--flights", type=Path, default=FLIGHTS,
                         help="CSV with the columns date, delay, distance, origin and destination (default: the bundled 100,000)")
    options.add_argument("--no-examples", action="store_true", help="leave out the three examples, which need Go")
    options = options.parse_args()
    if not options.flights.is_file():
        stop(f"there is no file {options.flights}")
    if options.locus and not shutil.which(options.locus):
        stop(f"{options.locus} is not a program")
    flights, report = options.flights.resolve(), Report()
    with tempfile.TemporaryDirectory(prefix="locus-pipelines-") as folder:
        folder = Path(folder)
        sql = duckdb(flights, folder)
        with cluster(options.locus or build("cmd/locus", folder), folder) as locus:
            load(locus, flights)
            for query in QUERIES:
                report.compare(query.title, lambda: query.ask(locus), sql(query.sql), query.ordered)
        if not options.no_examples:
            for example in programs.cases(REPOSITORY, folder, flights, sql):
                program = build("examples/" + example.name, folder)
                report.compare(example.title, lambda: example.parse(run([program, *example.arguments], cwd=REPOSITORY)), example.expected, True)
    print(f"{report.compared} comparisons, {report.different} of them different")
    sys.exit(1 if report.different else 0)


def duckdb(flights, folder):
    """Loads the files into DuckDB, and gives the function that answers SQL with a list of rows."""
    try:
        from duckdb import Error, connect
    except ImportError:
        stop("DuckDB is not installed: --help tells how to get it")
    database = connect(config={"temp_directory": str(folder / "duckdb")})
    try:
        database.execute("create table flights as from read_csv(?, types = {'date': 'varchar'})", [str(flights)])
        database.execute("create table airports as from read_csv(?, types = {'iata': 'varchar'})", [str(AIRPORTS)])
    except Error as error:
        stop(f"DuckDB can't read the files: {error}")
    return lambda sql, *parameters: database.execute(sql, parameters).fetchall()


def load(locus, flights):
    """Imports the files. Each keyspace has several ranges, so that queries have to combine their parts."""
    try:
        locus("keyspace", "create", "flights", "--split-at", "C,DFW/2001-03,J,M,P")
        locus("keyspace", "create", "airports", "--split-at", "A,M")
        locus("import", flights, "-k", "flights", "--key", "origin/date:10/seq")
        locus("import", AIRPORTS, "-k", "airports", "--key", "iata")
    except Failure as failure:
        stop(f"Locus can't import the files: {failure}")


def build(package, folder):
    """Builds a program of this repository."""
    if not shutil.which("go"):
        stop("go is not installed: see https://go.dev/doc/install; or give --locus and --no-examples")
    program = folder / Path(package).name
    if not program.exists() and subprocess.run(["go", "build", "-o", program, "./" + package], cwd=REPOSITORY).returncode:
        stop(f"{package} does not build")
    return program


def stop(reason):
    print("compare.py: " + reason, file=sys.stderr)
    sys.exit(2)


class Failure(Exception):
    """What a program said when it failed."""


def run(command, **options):
    """Runs a program and returns its standard output."""
    done = subprocess.run(command, capture_output=True, encoding="utf-8", **options)
    if done.returncode:
        raise Failure(done.stderr.strip())
    return done.stdout


@contextlib.contextmanager
def cluster(program, folder):
    """Runs three nodes, and gives the function that runs a command against them."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LOCUS_")}
    nodes, addresses = [], []
    try:
        for number in 1, 2, 3:
            join = ["--join", addresses[0]] if addresses else []
            nodes.append(subprocess.Popen([program, "start", "--insecure", "--listen", "127.0.0.1:0", "--data", folder / f"node{number}",
                                           "--log-level", "error", "--output", "json", *join], env=environment, stdout=subprocess.PIPE))
            ready = nodes[-1].stdout.readline()
            if not ready:
                stop(f"node {number} did not start")
            addresses.append(json.loads(ready)["address"])
        yield lambda *words: run([program, *words, "--addr", ",".join(addresses), "--timeout", "10m"], env=environment)
    finally:
        for node in nodes:
            node.kill()  # the data are removed next, so an orderly stop would gain nothing
            node.wait()


class Report:
    """Compares results, and prints a line for each."""

    def __init__(self):
        self.compared = self.different = 0

    def compare(self, title, ask, expected, ordered):
        begun = time.monotonic()
        try:
            answer = ask()
            seconds = time.monotonic() - begun
            problem = difference(answer, expected) if ordered else difference(sorted(answer, key=order), sorted(expected, key=order))
        except Failure as failure:
            seconds, problem = time.monotonic() - begun, f"Locus failed: {failure}"
        self.compared += 1
        self.different += bool(problem)
        print(f"{'DIFFERENT' if problem else 'equal':9}  {title:66} {len(expected):9,} rows {seconds:6.1f} s", flush=True)
        if problem:
            print("           " + problem, flush=True)


def difference(answer, expected):
    """Describes the first row that differs; None if there is none."""
    for number, (got, wanted) in enumerate(zip_longest(answer, expected), 1):
        if got is None or wanted is None or len(got) != len(wanted) or not all(map(same, got, wanted)):
            return f"row {number:,}: Locus has {got}, expected is {wanted}; Locus has {len(answer):,} rows"
    return None


def same(a, b):
    if {type(a), type(b)} in ({float}, {float, int}):
        return math.isclose(a, b, rel_tol=TOLERANCE)
    return type(a) is type(b) and a == b


def order(row):
    """The sort key of a row in a result without an order. Such rows begin with exact columns that tell them apart."""
    return [(0, 0) if v is None else (2, v) if isinstance(v, str) else (1, v) for v in row]


if __name__ == "__main__":
    main()
