"""The features of the host link that the version in an agent's HELLO allows. No other code compares versions."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from roamcast.middleware.model.host_frames import (
    VERSION_1_1,
    VERSION_1_2,
    VERSION_1_3,
    VERSION_1_4,
    VERSION_1_5,
    VERSION_1_6,
    VERSION_1_7,
)


@dataclass(frozen=True, slots=True)
class LinkFeatures:
    """The extensions that an agent understands. The defaults are those of version 1.1."""

    options: bool = False
    """LINK_OPTIONS before WELCOME."""
    fragments: bool = False
    """FRAGMENT and LIVE_FLOW."""
    progress: bool = False
    """PROGRESS."""
    early_rejection: bool = False
    """REJECTED, ahead of the UACK that covers the message."""
    tokens: bool = False
    """The resume token."""
    runs: bool = False
    """DATA_RUN and TOPIC_RUN."""
    properties: bool = False
    """Headers and replies."""
    wildcards: bool = False
    """Subscriptions to a wildcard, and RETAINED_PAGE."""
    proofs: bool = False
    """A station's `proof` of its state."""
    loss_ranges: bool = False
    """`Welcome.absent_from`."""
    reset_number: bool = False
    """`Reset.last_number`."""
    long_pong: bool = False
    """The fields of PONG after `pages`."""
    lifetimes: bool = False
    """Placeholders of expired messages, and the station's clock in every PONG."""

    def welcome_version(self, has_token: bool) -> tuple[int, int]:
        """Return the version in WELCOME. Later versions are accepted by other fields."""
        return VERSION_1_3 if has_token else VERSION_1_2 if self.options else VERSION_1_1


@lru_cache(maxsize=16)  # so that sessions share one object
def features_of(version: tuple[int, int]) -> LinkFeatures:
    """Return the features of an agent that offers `version`."""
    return LinkFeatures(
        options=version >= VERSION_1_2,
        fragments=version >= VERSION_1_2,
        progress=version >= VERSION_1_2,
        early_rejection=version >= VERSION_1_2,
        tokens=version >= VERSION_1_3,
        runs=version >= VERSION_1_4,
        properties=version >= VERSION_1_5,
        wildcards=version >= VERSION_1_6,
        proofs=version >= VERSION_1_7,
        loss_ranges=version >= VERSION_1_7,
        reset_number=version >= VERSION_1_7,
        long_pong=version >= VERSION_1_7,
        lifetimes=version >= VERSION_1_7,
    )
