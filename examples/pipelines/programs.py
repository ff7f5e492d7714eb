"""What the examples wordcount, airports and sessions must print, computed without Locus."""

import json
import random
import re
from collections import Counter
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Callable

TIME = "%d/%b/%Y:%H:%M:%S %z"


@dataclass
class Case:
    name: str  # of the example's folder
    title: str
    arguments: list
    parse: Callable  # makes rows of what the example prints
    expected: list


def cases(repository, folder, flights, sql):
    yield Case("wordcount", "examples/wordcount, LICENSE (Python)", [], cells, frequent_words(repository / "LICENSE"))
    yield Case("airports", "examples/airports", [flights], city_rows, cities(sql))
    yield Case("sessions", "examples/sessions, the bundled log", [], cells, sessions(repository / "examples/sessions/data/access.log", sql))
    log = write_log(folder / "random.log")
    yield Case("sessions", "examples/sessions, a random log of 20,000 lines", [log], cells, sessions(log, sql))


def cells(output):
    """The rows of lines such as "NAME: sessions 3, visits 7". A line that begins with a count has only its numbers."""
    rows = []
    for line in output.splitlines():
        name, rest = ([], line) if re.match(r"\d+ visits", line) else ([line.partition(": ")[0]], line.partition(": ")[2])
        rows.append(name + [int(n) for n in re.findall(r"\d+", rest)])
    return rows


def frequent_words(file):
    """The ten most frequent words of a text in ASCII."""
    words = "".join(c if c.isalnum() or c == "'" else " " for c in file.read_text().lower()).split()
    counts = Counter(filter(None, (word.strip("'") for word in words)))
    return sorted(counts.items(), key=lambda pair: (-pair[1], pair[0]))[:10]


def city_rows(output):
    first, *records = output.splitlines()
    pairs = (record.split(" = ", 1) for record in records)
    return [[int(first.split()[0])], *([key, *json.loads(value).values()] for key, value in pairs)]


def cities(sql):
    rows = sql("""select state || '/' || city, state, city, count(*), avg(delay) from flights join airports on destination = iata
                  group by all order by 1""")
    return [(len(rows),), *(row for row in rows if row[1] == "NY")]


def sessions(log, sql):
    """The totals of a log, and the ten visitors with the most sessions. Python parses the lines, and DuckDB finds the sessions."""
    lines, visitors, times = log.read_text().splitlines(), [], []
    for line in lines:
        try:
            times.append(int(datetime.strptime(line[line.index("[") + 1 : line.index("]")], TIME).timestamp()))
            visitors.append(line.split()[0])
        except ValueError:
            pass
    top = sql("""with visits as (select unnest(?) as visitor, unnest(?) as time),
                      pauses as (select visitor, time - lag(time) over (partition by visitor order by time) as pause from visits)
                 select visitor, count(*) filter (pause is null or pause >= 1800), count(*), coalesce(sum(pause) filter (pause < 1800), 0)
                 from pauses group by all order by 2 desc, 1 limit 10""", visitors, times)
    return [(len(times), len(set(visitors)), len(lines) - len(times)), *top]


def write_log(file):
    """Writes a log in random order. Its times are whole minutes, so visits at one time and pauses of just 30 minutes are common."""
    chance, begin = random.Random(1), datetime(2025, 3, 1, tzinfo=timezone.utc)
    with file.open("w") as out:
        for _ in range(20_000):
            time = (begin + timedelta(minutes=chance.randrange(3000))).astimezone(timezone(timedelta(hours=chance.randint(-8, 8))))
            line = f'192.0.2.{chance.randrange(200)} - - [{time.strftime(TIME)}] "GET / HTTP/1.1" 200 512'
            print(line[:25] if chance.random() < 0.01 else line, file=out)
    return file
