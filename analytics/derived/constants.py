"""The constants that the SQL steps use by name."""

from __future__ import annotations

from typing import Any

from roamcast.analytics.ingest.bounds import EPOCH_MAX, TIME_MAX
from roamcast.analytics.ingest.decoding import RENAMED
from roamcast.analytics.model.backlog import FACTS
from roamcast.analytics.model.days import HOUR
from roamcast.analytics.model.histograms import NEGATIVE, PER_DECADE
from roamcast.analytics.model.ids import EPOCH_BITS, N_BITS, NEVER, SLOT_BITS
from roamcast.analytics.model.requests import TIMES
from roamcast.middleware.model.delivery_log import (
    BEFORE,
    DIGEST_MODULUS,
    ENROLLED,
    EXPIRED,
    LEFT,
    PLACE_SHIFT,
    PLACE_ZERO,
    SLOT_FACTOR,
)
from roamcast.middleware.model.host_frames import JOINED_AT
from roamcast.middleware.model.message_keys import INCARNATION_MASK
from roamcast.middleware.model.packs import ID_STEP
from roamcast.middleware.model.reports import Outcome
from roamcast.middleware.model.rows import (
    CONTROL_KINDS,
    DIRECT_KINDS,
    FAMILIES_FROM,
    PRESENCE_KINDS,
    STATION_KINDS,
    SUBSCRIPTION_KINDS,
    TOPIC_KINDS,
    Kind,
)
from roamcast.middleware.model.settings import SECOND

ACCEPTED, HANDED, HEARD = 0, 1, 2
"""The `event` of a live message in checks/live_order.py. Its `owner` is a station, or a client for the third."""

CONSTANTS: dict[str, Any] = {
    # Encodings
    "N_BITS": N_BITS,
    "N_LIMIT": 1 << N_BITS,
    "EPOCH_LIMIT": 1 << EPOCH_BITS,
    "SLOT_LIMIT": 1 << SLOT_BITS,
    "PLACE_SHIFT": PLACE_SHIFT,
    "PLACE_LIMIT": 1 << PLACE_SHIFT,
    "PLACE_ZERO": PLACE_ZERO,
    "ID_STEP": ID_STEP,
    "NEVER": NEVER,
    "DIGEST_MODULUS": DIGEST_MODULUS,
    "SLOT_FACTOR": SLOT_FACTOR,
    "FAMILIES_FROM": FAMILIES_FROM,
    "TIME_MAX": TIME_MAX,
    "SECOND": SECOND,
    "HOUR": HOUR,
    "NEGATIVE": NEGATIVE,
    "PER_DECADE": PER_DECADE,
    # Values in the logs
    "BEFORE": BEFORE,
    "UNKNOWN_EPOCH": EPOCH_MAX,
    "JOINED_AT": JOINED_AT,
    "ENROLLED": ENROLLED,
    "EXPIRED": EXPIRED,
    "LEFT": LEFT,
    "DELIVERED": list(Outcome).index(Outcome.DELIVERED),
    "Kind": Kind,
    "INCARNATION_MASK": INCARNATION_MASK,
    "SENT_KINDS": set(Kind) - STATION_KINDS,
    "DIRECT_KINDS": DIRECT_KINDS,
    "DELIVERED_KINDS": set(Kind) - CONTROL_KINDS,
    "PUBLISHED_KINDS": TOPIC_KINDS | PRESENCE_KINDS,
    "SUBSCRIPTION_KINDS": SUBSCRIPTION_KINDS,
    "FACTS": {RENAMED.get(name, name): name for name in FACTS},
    "REQUEST_TIMES": TIMES,
    "LIVE_ACCEPTED": ACCEPTED,
    "LIVE_HANDED": HANDED,
    "LIVE_HEARD": HEARD,
    # The longest overlap of two parts of the live messages, so that a false delta cannot make a part much larger.
    "LIVE_OVERLAP_MAX": 600 * SECOND,
    # The scopes of audiences. The target is 0, a host's number, a topic's number or a client.
    "TO_NOBODY": 0,
    "TO_ALL": 1,
    "TO_HOST": 2,
    "TO_TOPIC": 3,
    "TO_SENDER": 4,
}
