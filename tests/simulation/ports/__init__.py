"""The cores of the TypeScript and Kotlin agents: as hosts of the full-system scenarios, and against each other.

The TypeScript or Kotlin core runs three of every four hosts. Only the others, with the Python core, send packs. The
TypeScript cores live in a Node process, which gets the virtual time and the encoded frames over a pipe. Faults and
checkers are the same as for Python hosts, and a seed still determines the run. The core's timers are shortened
twentyfold to suit the scenarios. Its driver, its stores and CURVE take no part.

In lockstep, both cores get every input, and their frames, saved records, events, receipts and deadlines must be equal.
test_lockstep.py compares them in the same way with their real timers, on random inputs. The comparison leaves out the
wording of problems and errors, and two deliberate differences. The Kotlin core checks the type of every saved record,
and has no keys for calls from other browser tabs.
"""
