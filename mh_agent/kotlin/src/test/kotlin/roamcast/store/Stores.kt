package roamcast.store

import java.io.File

internal fun changes(vararg texts: Pair<String, String?>) = texts.toMap().mapValues { it.value?.toByteArray() }

internal fun Map<String, ByteArray>.texts() = mapValues { it.value.decodeToString() }

/** Opens and loads the store for the duration of [work]. */
internal fun <T> withStore(folder: File, disk: Disk = Disk(), work: FileStore.(Map<String, String>) -> T): T {
    val store = FileStore.open(folder, disk)
    try {
        return store.work(store.load().texts())
    } finally {
        store.close()
    }
}

internal fun savedIn(folder: File) = withStore(folder) { it }
