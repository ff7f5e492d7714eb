"""The interpreter for the Python client. It replaces the steps under the keys in its arguments with their results."""

import sys
from functools import partial

from locuskv import Index, Locus, LocusError


def perform(table, o):
    selection = {"start" if name == "from" else name: value for name, value in o.get("selection", {}).items()}
    match o["op"]:
        case "define":
            return table.create(o["definition"]["key"], indexes=[Index(**x) for x in o["definition"]["indexes"]])
        case "insert" | "put":
            return getattr(table, o["op"])(o["record"])
        case "update":
            return table.update(o["key"], o["set"])
        case "delete":
            return table.delete(o["key"])
        case "get":
            return table.get(o["key"], index=o.get("index"))
        case "get_many":
            return table.get_many(o["keys"], index=o.get("index"))
        case "count":
            return table.count(**selection)
        case "rewrite":
            if row := table.get(o["key"]):
                table.put(row | {"rewritten": True})
            return row is not None
        case "scan":
            results = []
            for i, row in enumerate(table.scan(**selection)):
                results += [row, *(run(table, each) for each in o.get("loop", [])[i : i + 1])]
            return results
        case "query":
            return (table.partition(o["partition"]) if "partition" in o else table).query(**o["query"]).rows
    raise ValueError(o["op"])


def run(table, o):
    try:
        return perform(table, o)
    except LocusError as error:
        return {"refused": error.code}


def take(step, on):
    return [run(on.table(step["table"]), o) for o in step["ops"]]


with Locus(timeout=120) as db:
    steps = db.keyspace("default")
    for key in sys.argv[1:]:
        step = steps.get_json(key)
        steps.put_json(key, db.transact(partial(take, step)) if step["transaction"] else take(step, db))
