"""The questions: each as a command of Locus and as SQL."""

import json
import math
import sqlite3
from collections import namedtuple

from places import FIELDS

# locus takes a function that runs a command on the keyspace, and returns rows. Numbers may differ by the tolerance, relative
# to them; texts, integers and the number of rows may not.
Question = namedtuple("Question", "title locus sql tolerance", defaults=[0])

LAST_BITS = 1e-11  # sums of floats: SQLite adds one after the other


def query(*words):
    """Groups and aggregates."""
    return lambda locus: json.loads(locus("query", *words, "-o", "json"))["rows"]


def select(*words):
    """A row for each record."""
    return lambda locus: [json.loads(line) for line in locus("query", *words, "-o", "json").splitlines()]


def scan(*words):
    """The key of each record and all its fields, those without a value as None."""

    def rows(locus):
        records = (json.loads(line) for line in locus("scan", *words, "-o", "json").splitlines())
        return [[r["key"], *map(json.loads(r["value"]).get, FIELDS)] for r in records]

    return rows


def imported(file, field):
    """Imports a file with keys of the country and a field, and tells how many records it had, how many of them replaced others, and the key
    of the first one that did."""

    def rows(locus):
        told = json.loads(locus("import", str(file), "--key", "country/" + field, "--replace", "-o", "json"))
        return [[told.get(name) for name in ("records", "replaced_in_files", "first_replaced_in_files")]]

    return Question(
        f"import by country and {field}: records, replaced",
        rows,
        f"with records as (select number, country || '/' || {field} as key, row_number() over (partition by country, {field} order by number) as nth from places)"
        " select count(*), sum(nth > 1), (select key from records where nth > 1 order by number limit 1) from records",
    )


RECORD = "select country || '/' || id, " + ", ".join(FIELDS) + " from places "

QUESTIONS = [
    Question("every record, field by field", scan(), RECORD + "order by 1"),
    Question("the last keys of Germany", scan("--prefix", "DE/", "--reverse", "--limit", "5"), RECORD + "where country = 'DE' order by 1 desc limit 5"),
    Question(
        "populations: how many, sum, least, greatest",
        query("--agg", "count(population), sum(population), min(population), max(population)"),
        "select count(population), sum(population), min(population), max(population) from places",
    ),
    Question("mean population", query("--agg", "mean(population)"), "select avg(population) from places", 1e-15),
    Question(
        "places and people by country",
        query("--group", "country", "--agg", "count(), sum(population)"),
        "select country, count(*), sum(population) from places group by 1 order by 1",
    ),
    Question(
        "ten countries with the most places",
        query("--group", "country", "--agg", "count()", "--top", "10"),
        "select country, count(*) from places group by 1 order by 2 desc, 1 limit 10",
    ),
    Question(
        "ten largest cities",
        query("--where", "population > 1000000", "--group", "name, country", "--agg", "max(population)", "--top", "10"),
        "select name, country, max(population) from places where population > 1000000 group by 1, 2 order by 3 desc, 1, 2 limit 10",
    ),
    Question(
        "regions, whose codes begin with zeros",
        query("--group", "country, admin", "--agg", "count()"),
        "select country, admin, count(*) from places group by 1, 2 order by 1, 2",
    ),
    Question(
        "one region by its code",
        select("--where", "country == 'AD' and admin == '02'", "--select", "name", "--key-order"),
        "select name from places where country = 'AD' and admin = '02' order by country || '/' || id",
    ),
    Question(
        "smallest and greatest name",
        query("--agg", "min(name), max(name)"),
        "select min(name), max(name) from places",
    ),
    Question(
        "names with Greek, Cyrillic or Arabic letters",
        select("--where", "name matches '[\u0370-\u06ff]' or alt matches '[\u0370-\u06ff]'", "--select", "id, name, alt", "--key-order"),
        "select id, name, alt from places where name glob '*[\u0370-\u06ff]*' or alt glob '*[\u0370-\u06ff]*' order by country || '/' || id",
    ),
    Question(
        "names by their number of characters",
        query("--group", "len(name)", "--agg", "count()"),
        "select length(name), count(*) from places group by 1 order by 1",
    ),
    Question(
        "the northernmost and southernmost, by kind",
        query("--group", "feature", "--agg", "count(), min(lat), max(lat), mean(lat)"),
        "select feature, count(*), min(lat), max(lat), avg(lat) from places group by 1 order by 1",
        LAST_BITS,
    ),
    Question(
        "south of 50 degrees south",
        select("--where", "lat < -50 and lon > -70.5", "--select", "name, lat, lon", "--key-order"),
        "select name, lat, lon from places where lat < -50 and lon > -70.5 order by country || '/' || id",
    ),
    Question(
        "median population and 99th percentile",
        query("--agg", "median(population), p99(population)"),
        "select max(population) filter (where part < 0.5), max(population) filter (where part < 0.99) from"
        " (select population, (row_number() over (order by population) - 1.0) / count(*) over () as part"
        " from places where population is not null)",
        0.01,  # documented
    ),
    Question("different names", query("--agg", "distinct(name)"), "select count(distinct name) from places", 4 * 0.0081),  # documented: one standard error
]

# NAMED are the questions where a key is a country and a name, which several places have: the last one of the table stays.
NAMED = [
    Question("different keys", query("--agg", "count()"), "select count(distinct country || '/' || name) from places"),
    Question(
        "what is left of places of one name",
        select("--select", "key, id", "--key-order"),
        "select country || '/' || name, id from places where number in (select max(number) from places group by country, name) order by 1",
    ),
]


class Database:
    """The places in SQLite, numbered as they come."""

    def __init__(self, places):
        self.database = sqlite3.connect(":memory:")
        self.database.execute(f"create table places (number integer primary key, {', '.join(FIELDS)})")
        marks = ", ".join(":" + f for f in FIELDS)
        self.database.executemany(f"insert into places ({', '.join(FIELDS)}) values ({marks})", places)
        self.answers = {}

    def ask(self, sql):
        if sql not in self.answers:
            self.answers[sql] = [list(row) for row in self.database.execute(sql)]
        return self.answers[sql]


def same(a, b, tolerance=0):
    """Are these rows the same? A number and a text of the same digits are not."""
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(same(x, y, tolerance) for x, y in zip(a, b))
    if isinstance(a, (int, float)) and isinstance(b, (int, float)):
        return a == b or math.isclose(a, b, rel_tol=tolerance)
    return type(a) is type(b) and a == b
