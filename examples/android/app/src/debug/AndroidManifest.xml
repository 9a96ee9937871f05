<?xml version="1.0" encoding="utf-8"?>
<manifest xmlns:android="http://schemas.android.com/apk/res/android">
    <application>
        <!-- The shell of adb has this permission, and ordinary apps cannot get it. -->
        <receiver android:name=".DebugPush" android:exported="true" android:permission="android.permission.DUMP" />
    </application>
</manifest>
