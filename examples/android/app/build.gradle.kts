plugins {
    id("com.android.application")
}

android {
    namespace = "roamcast.courier"
    compileSdk = 36

    defaultConfig {
        minSdk = 26
        targetSdk = 36
        versionCode = 1
        versionName = "1"
    }

    buildTypes {
        release {
            isMinifyEnabled = true
            isShrinkResources = true
            proguardFiles(getDefaultProguardFile("proguard-android-optimize.txt"))
            // The debug key lets you install a release build. Sign with a key of your own before you publish the app.
            signingConfig = signingConfigs.getByName("debug")
        }
    }
}

kotlin {
    compilerOptions.allWarningsAsErrors = true
}

// The libraries have the agent's versions, for which mh_agent/kotlin/pom.xml gives the reasons.
dependencies {
    implementation("roamcast:roamcast-agent:0.7.0")
    implementation("org.jetbrains.kotlinx:kotlinx-coroutines-android:1.10.2")
    implementation("com.squareup.okhttp3:okhttp:4.12.1")
}
