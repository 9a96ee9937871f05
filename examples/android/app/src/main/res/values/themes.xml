<?xml version="1.0" encoding="utf-8"?>
<resources>
    <style name="Theme.Courier" parent="android:Theme.Material.Light.NoActionBar">
        <item name="android:windowLightStatusBar">true</item>
    </style>
</resources>
