"""Import path of release 0.1.0 for `AgentClosed` and `Receipt`."""

from roamcast.mh_agent.errors import AgentClosed
from roamcast.mh_agent.receipt import Receipt

__all__ = ["AgentClosed", "Receipt"]
