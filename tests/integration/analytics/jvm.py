"""JVM options for short Spark runs."""

FAST_JAVA = (
    "-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=256m -XX:+UseSerialGC -XX:NewSize=256m -XX:MetaspaceSize=400m"
)
"""The optimising compiler and a parallel collector cost more CPU than they save in a short run. With the default sizes,
the JVM would discard compiled code, and collect the whole heap several times while it loads classes."""
