"""JVM options for short Spark runs."""

FAST_JAVA = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:ReservedCodeCacheSize=256m -Xms1g -XX:MetaspaceSize=400m -XX:+UseTransparentHugePages"
"""The optimising compiler and a parallel collector cost more CPU than they save in a short run."""
