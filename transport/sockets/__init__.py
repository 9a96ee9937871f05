"""ZeroMQ sockets with CURVE encryption.

- `context`: the context and the options that all sockets share.
- `agent`, `station`: the sockets of each role.
- `monitor`: connection events, and readable reasons for failures.
- `accepted`, `accept_queue`: the kernel's view of the connections that libzmq has accepted, and of those that wait.
- `file_limit`: the process's limit on open files.
- `zap`: authentication of incoming connections.
- `resolver`, `address_cycle`, `listener`: name resolution and binding, outside libzmq.
"""
