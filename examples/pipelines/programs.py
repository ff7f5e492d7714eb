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
    yield Case("wordcount", "examples/wordcount, LICENSE (Python)", [], word_rows, frequent_words(repository / "LICENSE"))
    yield Case("airports", "examples/airports", [flights], city_rows, cities(sql))
    yield Case("sessions", "examples/sessions, the bundled log", [], session_rows, sessions(repository / "examples/sessions/data/access.log", sql))
    log = write_log(folder / "random.log")
    yield Case("sessions", "examples/sessions, a random log of 20,000 lines", [log], session_rows, sessions(log, sql))


def word_rows(output):
    return [[word, int(count)] for word, count in (line.rsplit(": ", 1) for line in output.splitlines())]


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


def session_rows(output):
    """A row for each session of lines such as "VISITOR: 7 visits in [...]"."""
    lines = (re.fullmatch(r"(\S+): (\d+) visits in (.*)", line).groups() for line in output.splitlines())
    return [[visitor, int(visits), *session.values()] for visitor, visits, text in lines for session in json.loads(text)]


def sessions(log, sql):
    """The sessions of the ten most frequent visitors. Python parses the lines, and DuckDB finds the sessions."""
    lines, visitors, times = log.read_text().splitlines(), [], []
    for line in lines:
        try:
            times.append(int(datetime.strptime(line[line.index("[") + 1 : line.index("]")], TIME).timestamp()))
            visitors.append(line.split()[0])
        except ValueError:
            pass
    return sql("""with visits as (select unnest(?) as visitor, unnest(?) as time),
                       frequent as (select visitor, count(*) as visits from visits group by all order by 2 desc, 1 limit 10),
                       pauses as (select *, time - lag(time) over (partition by visitor order by time) as pause from visits),
                       numbered as (select *, count(*) filter (pause >= 1800) over (partition by visitor order by time) as session from pauses)
                  select visitor, visits, min(time), max(time), count(*) from numbered join frequent using (visitor)
                  group by visitor, visits, session order by 2 desc, 1, 3""", visitors, times)


def write_log(file):
    """Writes a log in random order. Its times are whole minutes, so visits at one time and pauses of just 30 minutes are common."""
    chance, begin = random.Random(1), datetime(2025, 3, 1, tzinfo=timezone.utc)
    with file.open("w") as out:
        for _ in range(20_000):
            time = (begin + timedelta(minutes=chance.randrange(3000))).astimezone(timezone(timedelta(hours=chance.randint(-8, 8))))
            line = f'192.0.2.{chance.randrange(200)} - - [{time.strftime(TIME)}] "GET / HTTP/1.1" 200 512'
            print(line[:25] if chance.random() < 0.01 else line, file=out)
    return file
