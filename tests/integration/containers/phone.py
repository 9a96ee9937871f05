"""A phone that sends numbers to the backend until its input ends: phone.py CREDENTIAL.

It prints every event that it receives, and at last the count of its messages.
"""

import select
import sys

from roamcast.mh_agent import Agent, Message

with Agent(sys.argv[1], via="relay", proxy=False) as agent:
    sent, answer = 0, ""
    while answer != "re: end":
        if not sys.stdin.closed:
            if select.select([sys.stdin], [], [], 0.2)[0]:
                sys.stdin.close()
                agent.send("backend", "end")
            else:
                agent.send("backend", str(sent))
                sent += 1
        while (event := agent.receive(0.05)) is not None:
            print(answer := event.text if isinstance(event, Message) else repr(event), flush=True)
            event.ack()
    print(sent)
