// The parts of the store's tests that need a process of their own. See also tests/integration/kotlin/test_store.py.

package roamcast.store

import roamcast.agent.StateInUseException
import roamcast.agent.StateWriteException
import java.io.File
import java.io.IOException
import java.io.RandomAccessFile
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertTrue

fun main(arguments: Array<String>) {
    val folder = File(arguments[1])
    when (arguments[0]) {
        "lock" -> System.`in`.bufferedReader().forEachLine { println(tryToLock(folder)) }
        "commit" -> commitAndErase(folder)
        "fill" -> survivesFullVolume(folder)
    }
}

private fun tryToLock(folder: File) = try {
    FileStore.open(folder)
    "locked"
} catch (error: StateInUseException) {
    error.code
}

private fun commitAndErase(folder: File) {
    withStore(folder) {
        commit(changes("a" to "1"))
        println("committed")
    }
    FileStore.erase(folder)
}

private fun survivesFullVolume(volume: File) {
    val folder = volume.resolve("state")
    val file = folder.resolve(FileStore.FILE_NAME)
    val ballast = volume.resolve("ballast")
    val saved = mutableMapOf("kept" to "k".repeat(500_000))
    withStore(folder) {
        commit(changes("kept" to saved["kept"], "sent" to "s".repeat(2_000_000)))
        fill(ballast, leaving = 100_000)
        commit(changes("sent" to null))
        assertTrue(file.length() > 2_000_000, "the compaction has no room")
        assertFailsWith<IOException> {
            for (message in List(100) { "message$it" to "m".repeat(10_000) }) {
                commit(changes(message))
                saved += message
            }
        }
        assertTrue(saved.size > 5, "the failed compaction has returned its space")
    }
    fill(ballast)
    assertEquals(saved, savedIn(folder))
    assertContains(assertFailsWith<StateWriteException> { savedIn(volume.resolve("new")) }.message, "free space")

    ballast.delete()
    assertEquals(emptyMap(), savedIn(volume.resolve("new")))
    withStore(folder) { commit(changes("later" to "1")) }
    assertEquals(saved + ("later" to "1"), savedIn(folder))
    assertTrue(file.length() < 1_000_000)

    fill(ballast)
    FileStore.erase(folder)
    assertFalse(file.exists())
    println("fine")
}

/** Writes at most 16 MiB, in case the volume is not a small one. */
private fun fill(ballast: File, leaving: Int = 0) = RandomAccessFile(ballast, "rw").use { file ->
    assertFailsWith<IOException> { repeat(4096) { file.write(ByteArray(4096)) } }
    file.setLength(file.length() - leaving)
}
