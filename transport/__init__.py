"""The layer between the protocol cores and the outside world, shared by agents, stations and the audit.

- `wire`: CBOR codecs of all frames. `codec` re-exports them.
- `sockets`: ZeroMQ sockets with CURVE encryption.
- `identity`: keys, credentials and station addresses.
- `segment`: the file format of delivery logs and agent journals.
- `values` and `text_files`: the readers of values that people type and of files that they save.
- `web_link`: the host link inside a WebSocket, for agents and relays.

The other modules are small helpers that several programs share, such as for durable files, forks and error messages.
"""
