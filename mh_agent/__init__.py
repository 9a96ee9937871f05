"""The client library for mobile hosts: broadcasts, direct messages and topics, exactly once and in causal order.

Start with `Agent`, or `AsyncAgent` for asyncio. The package depends only on pyzmq and cbor2.
"""

from typing import TYPE_CHECKING, Any

from roamcast.mh_agent.agent import Agent
from roamcast.mh_agent.drain import AsyncDrain, Drain
from roamcast.mh_agent.errors import AgentClosed, NotOpen, SignInRequired, StateWriteError
from roamcast.mh_agent.events import (
    Discontinuity,
    Event,
    Live,
    Message,
    Presence,
    StateLost,
    Subscription,
    SubscriptionState,
)
from roamcast.mh_agent.receipt import Receipt, ReceiptState
from roamcast.mh_agent.state.erasure import erase_received
from roamcast.mh_agent.state.log import StateStore
from roamcast.mh_agent.status import AgentState, Status
from roamcast.middleware.errors import Error, LocalProtocolError
from roamcast.middleware.mobile_host.errors import (
    AgentEnded,
    BadAddressee,
    BadHeaders,
    MessageTooLarge,
    OutboxFull,
    StateError,
)
from roamcast.middleware.mobile_host.settings import AgentSettings
from roamcast.transport.errors import KeyFileError
from roamcast.transport.identity.credential import add_secret_key, generate_keys
from roamcast.transport.identity.curve import CurveKeys
from roamcast.transport.wire.properties import MessageKey

if TYPE_CHECKING:
    from roamcast.mh_agent.async_agent import AsyncAgent

__all__ = [
    "Agent",
    "AgentClosed",
    "AgentEnded",
    "AgentSettings",
    "AgentState",
    "AsyncAgent",
    "AsyncDrain",
    "BadAddressee",
    "BadHeaders",
    "CurveKeys",
    "Discontinuity",
    "Drain",
    "Error",
    "Event",
    "KeyFileError",
    "Live",
    "LocalProtocolError",
    "Message",
    "MessageKey",
    "MessageTooLarge",
    "NotOpen",
    "OutboxFull",
    "Presence",
    "Receipt",
    "ReceiptState",
    "SignInRequired",
    "StateError",
    "StateLost",
    "StateStore",
    "StateWriteError",
    "Status",
    "Subscription",
    "SubscriptionState",
    "add_secret_key",
    "erase_received",
    "generate_keys",
]


def __getattr__(name: str) -> Any:
    if name != "AsyncAgent":
        raise AttributeError(name)
    from roamcast.mh_agent.async_agent import AsyncAgent  # lazily: importing asyncio takes longer than all the rest

    return AsyncAgent
