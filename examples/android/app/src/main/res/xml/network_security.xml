<?xml version="1.0" encoding="utf-8"?>
<!-- Only a development backend behind `adb reverse` may do without TLS. -->
<network-security-config>
    <base-config cleartextTrafficPermitted="false" />
    <domain-config cleartextTrafficPermitted="true">
        <domain includeSubdomains="false">127.0.0.1</domain>
    </domain-config>
</network-security-config>
