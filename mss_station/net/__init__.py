"""The station's sockets to hosts, peers and joining stations.

**Handshakes.** An agent waits 30 s for a handshake, but only 2 s for the answer to HELLO. A station therefore completes
handshakes no faster than it reads HELLOs (listeners.py). Otherwise the HELLOs of a returning fleet would time out in
its queue, and every host would start again. However slow its commits are, it completes 32 a second, because agents
then wait longer too.

libzmq does the cryptography of a handshake before the station admits it, and that work is wasted if the host gives up
first. Three rules keep an overloaded station from spending its time on such handshakes. The first two need a Linux
kernel.

- If a connection has waited for a second in the kernel's listen queue, the station shortens that queue to the number of
  connections that it accepted in that second, but to no less than 16.
- If a handshake has waited 3 s for admission, the station shortens the queue to one connection.
- If a handshake has waited 10 s for admission, the station admits the newest first.

Afterwards the queue doubles every second, up to 1,024. A host that finds it full repeats its SYN, and reports the
station as `unreachable` until it gets through. The kernel may log this as possible SYN flooding. The port for stations
is not affected.

**Memory.** libzmq reads from hosts without limit, because a full queue would let a host abort it. The station enforces
`connection-memory-max` in its place. guard.py explains how it measures what libzmq holds for a connection, and
memory_budget.py how it chooses the connections to close. If the loop is held up for 200 ms, a thread takes the
measurements. growth_bound.py takes their place on a system without byte counts.

libzmq yields one message of each connection in turn, so a host never waits for the whole queue of another. If 64 frames
in a row come from a few connections and store nothing, the engine stops reading for that poll, so that such a flood
does not lengthen ticks.

**Faults of libzmq.** A host can reach assertions of libzmq 4.3.5 in `stream_engine_base`, `router` and `alloc_assert`,
and a related fault in `curve_mechanism_base`. guard.py has a table of them, with their workarounds. Floods and
thousands of handshake properties also lead to `alloc_assert`, which the memory budget prevents. The port for stations
refuses a host's key, so it reaches only the handshake there.

The other assertions on the paths of a client's bytes are out of a host's reach:

- `fq` (`!_more`) and the rollback in `pipe` need a command or the connection's end within a multipart message, but
  libzmq publishes only whole messages.
- `zmtp_engine` reads past the end of an empty or truncated command, but within the encrypted frame's buffer. It refuses
  the old greetings of ZMTP 1 and 2 when ZAP is on.
- The assertions on state and keys in `curve_server` and `zap_client` need commands out of order or a weak key. The
  handshake fails first, and ZAP answers each request once.
"""
