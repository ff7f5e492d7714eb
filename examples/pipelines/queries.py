"""The queries of compare.py, each as flags of "locus query" and as SQL."""

import json
import shlex
from dataclasses import dataclass


@dataclass
class Query:
    title: str
    flags: str
    sql: str
    ordered: bool = True  # False: neither side promises an order, so both results are sorted before they are compared
    into: str = ""  # the keyspace that the rows are written to; each row is then read back as its key and the fields of its value

    def ask(self, locus):
        """The rows that Locus answers with."""
        words = ["query", "-k", "flights", "-o", "json", *shlex.split(self.flags)]
        if self.into:
            locus("keyspace", "create", self.into, "--split-at", "F,N")
            locus(*words, "--into", self.into)
            return [[r["key"], *json.loads(r["value"]).values()] for r in lines(locus("scan", "-k", self.into, "-o", "json"))]
        return lines(locus(*words)) if "--select" in words else json.loads(locus(*words))["rows"]


def lines(text):
    return [json.loads(line) for line in text.split("\n") if line]


JOIN = "--join 'airports a' --on 'destination == a.key'"
JOINED = "flights join airports a on destination = a.iata"

QUERIES = [
    Query("inner join, by city",
          f"{JOIN} --group 'a.state, a.city' --agg 'count(), mean(delay), stddev(delay), min(delay), sum(distance)'",
          f"select state, city, count(*), avg(delay), stddev(delay), min(delay), sum(distance) from {JOINED} group by all order by 1, 2"),
    Query("left join in which most flights have no partner",
          """--left-join 'airports a' --on 'destination == a.key' --join-where "state == 'TX'"
             --group a.city --agg 'count(), count(a.name), mean(delay)'""",
          """select city, count(*), count(name), avg(delay) from flights left join airports on destination = iata and state = 'TX'
             group by all""", ordered=False),
    Query("join with a further condition on both sides",
          "--join 'airports a' --on 'destination == a.key and delay > a.latitude' --group a.state --agg 'count(), mean(delay)'",
          f"select state, count(*), avg(delay) from {JOINED} and delay > latitude group by all order by 1"),
    Query("left join with a further condition, then --where",
          """--left-join 'airports a' --on 'destination == a.key and delay > a.latitude' --where 'a.key == null and distance > 500'
             --group origin --agg 'count(), max(delay)'""",
          """select origin, count(*), max(delay) from flights left join airports on destination = iata and delay > latitude
             where iata is null and distance > 500 group by all order by 1"""),
    Query("join with --join-where and --where",
          f"{JOIN} --join-where 'longitude < -100' --where 'delay > 15' --group a.name --agg 'count(), mean(delay)'",
          f"select name, count(*), avg(delay) from {JOINED} where longitude < -100 and delay > 15 group by all order by 1"),
    Query("two joins, from state to state",
          f"{JOIN} --join 'airports o' --on 'origin == o.key' --group 'o.state, a.state' --agg 'count(), mean(a.latitude - o.latitude)'",
          f"""select o.state, a.state, count(*), avg(a.latitude - o.latitude) from {JOINED} join airports o on origin = o.iata
              group by all order by 1, 2"""),
    Query("several partners: all airports of the destination's city",
          f"{JOIN} --join 'airports b' --on 'a.city == b.city and a.state == b.state' --group b.key --agg 'count(), sum(delay)'",
          f"""select b.iata, count(*), sum(delay) from {JOINED} join airports b on a.city = b.city and a.state = b.state
              group by all order by 1"""),
    Query("joined records without groups or order",
          f"{JOIN} --where 'delay > 60' --select 'date, origin, a.name, delay, distance'",
          f"select date, origin, name, delay, distance from {JOINED} where delay > 60", ordered=False),
    Query("almost as many groups as flights",
          "--group 'date, origin, destination' --agg 'count(), mean(delay)'",
          "select date, origin, destination, count(*), avg(delay) from flights group by all order by 1, 2, 3"),
    Query("more than 100,000 groups, ordered by an aggregate",
          f"""{JOIN} --join 'airports b' --on 'a.city == b.city and a.state == b.state' --where 'delay % 2 == 0'
              --group 'date, b.key' --agg 'sum(delay) as late' --by 'late, date asc, b.key asc'""",
          f"""select date, b.iata, sum(delay) from {JOINED} join airports b on a.city = b.city and a.state = b.state
              where delay % 2 = 0 group by all order by 3 desc, 1, 2"""),
    Query("all flights, ordered by several columns",
          "--select 'destination, delay, date, origin, distance' --by 'destination asc, delay desc, date asc, origin desc, distance asc'",
          "select destination, delay, date, origin, distance from flights order by 1, 2 desc, 3, 4 desc, 5"),
    Query("--top of joined records",
          f"{JOIN} --select 'delay, date, a.city' --by 'delay, date asc, a.city asc' --top 1000",
          f"select delay, date, city from {JOINED} order by 1 desc, 2, 3 limit 1000"),
    Query("--top of groups",
          f"{JOIN} --group 'origin, a.city' --agg 'count() as n, mean(delay)' --by 'n, origin asc, a.city asc' --top 100",
          f"select origin, city, count(*), avg(delay) from {JOINED} group by all order by 3 desc, 1, 2 limit 100"),
    Query("--into of joined groups, read back by scan",
          f"{JOIN} --group 'a.state as state, date[0:13] as hour' --agg 'count() as n, mean(delay) as late' --into-key '{{state}}/{{hour}}'",
          f"select state || '/' || left(date, 13), state, left(date, 13), count(*), avg(delay) from {JOINED} group by all order by 1",
          into="hours"),
    Query("--into with a padded number in the key, read back by scan",
          "--group 'origin, distance' --agg 'count() as n' --into-key '{origin}/{distance:05}'",
          "select printf('%s/%05d', origin, distance), origin, distance, count(*) from flights group by all order by 1",
          into="distances"),
]
