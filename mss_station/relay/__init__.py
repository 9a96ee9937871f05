"""The relay, which forwards WebSockets to the stations' ports for hosts. It holds no key and keeps no state."""
