"""JVM options for short Spark runs."""

from roamcast.analytics.engines.spark.tuning import JAVA_OPTIONS, QUICK_COMPILER

FAST_JAVA = f"{JAVA_OPTIONS} {QUICK_COMPILER} -XX:+UseSerialGC"
