plugins {
    // Later versions need a newer Gradle than 9.3.1, the latest that the tests can install from conda-forge.
    id("com.android.application") version "9.1.1" apply false
}
