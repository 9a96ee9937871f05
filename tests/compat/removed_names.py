"""The classes and fields of release 0.1.0 that the current code may lack."""

# The frames between stations changed once, with failover (station link 2.0), and stations of the release refuse to link
# with newer ones. These frames, and the parts of the stored state that only they used, are the only exceptions.
REMOVED_CLASSES = {
    "station_frames": {
        *("Accept", "Released", "Cancel", "Query", "Probe", "NoRec"),
        *("Expire", "XAck", "Spooled", "Claimed", "Noted", "GroupQuery"),
    },
    "writes": {"PutLastSeq"},
}
REMOVED_FIELDS = {
    "membership.view Closing": "guard",
    "membership.view GroupView": "off",
    "membership.view View": "dropped",
    "station_frames HandoffReq": "una",
    "station_frames State": "sent lastseq last_id",
    "station_frames HandoffNack": "order",
    "station_frames SnapshotReq": "topic",
    "station_frames Snapshot": "after host topic streams",
    "writes RecordImage": (
        "state prev link t_vector t_position ready closed lastseq last_id sdep succ_ok exp_acked ext"
    ),
}
