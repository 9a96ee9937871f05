"""The engines that run the audit's SQL: Spark, and DuckDB for `--engine local`.

Both run the same SQL. The only check that is not SQL is that of the order of live messages, which a task makes with
numpy. Tasks also decode and verify the segments, so the driver sees only one summary row per file, the findings and
the carried state.

A `Workspace` computes a step when a query first refers to it. On Spark, up to four queries run at once: the checks,
the inputs of one query, or the published tables. Over Spark Connect they run in turn. spark/tuning.py adapts Spark to
the size of the night:

- Below 10,000 events, Spark interprets each query in one partition and broadcasts no table. The driver fetches a
  result of up to 10,000 rows without a Python task.
- From 100,000 events, Spark compiles whole stages and adapts its plans. There is a partition per 625,000 events, and
  at least one per core.
- Below 3 million events, a local master caches tables instead of staging them. If the logs are in a directory, and the
  previous day also had fewer deliveries than that, Java starts without its optimising compiler.

A new query must keep these properties, on which the cost of a large night depends:

- Only derived/orders.sql reads every station's copy of every entry. Other steps read one row per entry.
- Only the table `claims` has a row per delivery. A clean night sums it up and never sorts it. What a host must receive
  and what it acknowledged are compared by count and salted hash, and are matched one by one only where those differ.
- No window function spans all rows of a station, an origin or a host. Use the macro `scan` for running maxima, and
  equi-joins on buckets in place of range joins.

Spark has two pitfalls that DuckDB lacks. It may mistake a table alias for a column of the same name, and it does not
always resolve the right side's key after `USING`. tests/integration/analytics/test_dialect.py lets Spark analyse every
step. In the long tier, test_clusters.py beside it kills an executor of a standalone cluster during a run, and compares
the results with those of the local engine. With `pyspark[connect]` installed, it also runs over Spark Connect.
"""
