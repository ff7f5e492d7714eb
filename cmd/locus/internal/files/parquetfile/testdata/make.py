"""Writes the Parquet files in the current directory, and records the versions of their writers in versions.txt."""

import datetime

import fastparquet
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq

pd.options.future.infer_string = False  # fastparquet can't write the other type of strings

orders = pd.DataFrame({"order_id": [100, 98, 96], "city": ["Ulm", None, ""]}).set_index("order_id")
orders.to_parquet("pandas-index.parquet", row_group_size=2)
orders.to_parquet("fastparquet-lz4.parquet", engine="fastparquet", compression="lz4")
# Each file of a dataset with partitions also has the index of the whole frame.
pq.write_table(pa.Table.from_pandas(orders).slice(1), "pandas-part.parquet")

wait = pd.to_timedelta([90], unit="s")
month = pd.period_range("2020-01", periods=1, freq="M")
pd.DataFrame({"s": wait.as_unit("s"), "ms": wait.as_unit("ms"), "month": month}).to_parquet("pandas-units.parquet")
laps = [{"laps": [datetime.timedelta(seconds=90)]}]
pl.DataFrame({"race": laps}).write_parquet("polars-units.parquet")

with open("versions.txt", "w") as versions:
    for module in fastparquet, pd, pl, pa:
        print(module.__name__, module.__version__, file=versions)
