"""Private instances of the brokers that the benchmarks compare with: mosquitto and nats-server."""
