"""The CPU time and size of the Kotlin agent, against Eclipse Paho's Java client."""
