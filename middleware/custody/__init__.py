"""Custody of mobile hosts: sessions, handoff, retention and expiry (docs/internals/custody.md).

Start with `handoff`, which follows a host from one station to the next. The other modules are:

- a host attaches: `admission`, `attempt`, `arrival`, `sessions` and `replay`;
- its former station is down, lost or restored: `failover`, `recovery` and `rollback`;
- several devices or enrolments claim one name: `takeovers` and `nameless`;
- it sends and acknowledges: `uplink`, `slowed` and `progress`;
- messages are deleted: `retention`, `watermark`, `retention_limits`, `floors`, `round_robin` and `expiry`;
- a store has an old format: `migration`.
"""
