"""Runs a statement in DuckDB, for the benchmark of scans.

Usage: time_sql.py FILE

Prints JSON, {"seconds": n, "cpu_seconds": n}. The start of Python and DuckDB does not count.
"""

import json
import sys
import time
from pathlib import Path

import duckdb

statement = Path(sys.argv[1]).read_text()
connection = duckdb.connect()
connection.execute("SET enable_progress_bar = false")

began = time.monotonic()
cpu_before = time.process_time()
connection.execute(statement).fetchall()
print(json.dumps({"seconds": time.monotonic() - began, "cpu_seconds": time.process_time() - cpu_before}))
