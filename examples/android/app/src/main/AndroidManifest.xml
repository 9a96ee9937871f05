<?xml version="1.0" encoding="utf-8"?>
<manifest xmlns:android="http://schemas.android.com/apk/res/android">
    <uses-permission android:name="android.permission.INTERNET" />
    <!-- The network callback needs this, and so does a job that waits for a network. -->
    <uses-permission android:name="android.permission.ACCESS_NETWORK_STATE" />
    <!-- This lets a scheduled job outlast a reboot. -->
    <uses-permission android:name="android.permission.RECEIVE_BOOT_COMPLETED" />
    <uses-permission android:name="android.permission.POST_NOTIFICATIONS" />

    <application
        android:name=".CourierApp"
        android:label="Courier"
        android:networkSecurityConfig="@xml/network_security"
        android:theme="@style/Theme.Courier">
        <activity android:name=".MainActivity" android:exported="true" android:launchMode="singleTop">
            <intent-filter>
                <action android:name="android.intent.action.MAIN" />
                <category android:name="android.intent.category.LAUNCHER" />
            </intent-filter>
        </activity>
        <service
            android:name=".SyncJob"
            android:exported="false"
            android:permission="android.permission.BIND_JOB_SERVICE" />
        <receiver android:name=".DismissalReceiver" android:exported="false" />
    </application>
</manifest>
