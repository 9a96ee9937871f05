"""Errors that the agent library adds to those of its protocol core."""

from roamcast.middleware.errors import Error
from roamcast.middleware.mobile_host.errors import StateError


class AgentClosed(Error):
    """The agent was closed, has stopped after a failure, or belongs to the parent of this process."""


class StateWriteError(StateError, AgentClosed):
    """A call failed because the state could not be written. The agent stays open, and the call can be repeated.

    It is also an `AgentClosed`, so a handler for that error catches it too.
    """


class NotOpen(AgentClosed, AttributeError):
    """An `AsyncAgent` was used before it was opened. An AttributeError too, so that `hasattr` works on properties."""


class SignInRequired(Error):
    """Raise this in the `renew` callback if the user must sign in again before the backend issues a credential.

    The agent then reports `sign_in_required`, and calls the callback only every five to ten minutes. It erases nothing.
    """


class StateOpenError(StateWriteError, OSError):
    """The state could not be written at the start. An OSError too, like other failures to open a file."""
