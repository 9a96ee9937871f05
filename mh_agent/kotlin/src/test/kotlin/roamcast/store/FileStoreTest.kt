package roamcast.store

import org.junit.jupiter.api.condition.DisabledOnOs
import org.junit.jupiter.api.condition.OS
import org.junit.jupiter.api.io.TempDir
import roamcast.agent.StateException
import roamcast.agent.StateInUseException
import roamcast.agent.StateWriteException
import java.io.File
import java.io.IOException
import java.io.RandomAccessFile
import java.net.URI
import java.nio.file.FileSystems
import java.nio.file.Files
import java.nio.file.Path
import java.nio.file.attribute.PosixFilePermissions
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertTrue

private const val LOCK_NAME = "${FileStore.FILE_NAME}.lock"

/** Deleting a record of this size causes a compaction. */
private val LARGE = "x".repeat(1_100_000)

class FileStoreTest {
    @TempDir
    lateinit var home: File
    private val folder get() = home.resolve("my app/state")
    private val file get() = folder.resolve(FileStore.FILE_NAME)

    /** Lists the syncs instead of performing them, and fails the one at the index [failing]. */
    private class WatchedDisk(private val failing: Int = -1) : Disk() {
        val syncs = ArrayList<String>()

        override fun sync(file: RandomAccessFile) = note("file")

        override fun syncFolder(folder: Path) = note("folder")

        private fun note(kind: String) {
            syncs += kind
            if (syncs.lastIndex == failing) throw IOException("sync failed")
        }
    }

    private fun save(vararg texts: Pair<String, String?>) = withStore(folder, WatchedDisk()) { commit(changes(*texts)) }

    @Test
    fun `deleted records leave the disk, and commits continue in the new file`() {
        val disk = WatchedDisk()
        withStore(folder, disk) {
            commit(changes("large" to LARGE, "a" to "1"))
            disk.syncs.clear()
            commit(changes("large" to null))
            commit(changes("b" to "2"))
        }
        assertEquals(listOf("file", "file", "folder", "file"), disk.syncs)
        assertTrue(file.length() < 100)
        assertEquals(mapOf("a" to "1", "b" to "2"), savedIn(folder))
    }

    @Test
    fun `whichever sync fails, exactly the commits that returned are saved`() {
        val steps =
            listOf(changes("n" to "0", "large" to LARGE), changes("n" to "1", "large" to null), changes("n" to "2"))
        for (failing in 0..7) {
            val own = home.resolve("$failing")
            val disk = WatchedDisk(failing)
            var last: String? = null
            runCatching {
                withStore(own, disk) {
                    for ((number, step) in steps.withIndex()) {
                        commit(step)
                        last = "$number"
                    }
                }
            }.onFailure { assertTrue(it is IOException || it is StateWriteException, "$it") }
            assertTrue(disk.syncs.size > failing)
            assertEquals(last, withStore(own, WatchedDisk()) { it["n"] }, "sync $failing")
        }
    }

    @Test
    fun `a crash leaves no torn tail or temporary file, and what it wrote is synced before use`() {
        save("a" to "1")
        val before = file.readBytes()
        save("torn" to "t".repeat(100))
        RandomAccessFile(file, "rw").use { it.setLength(it.length() - 20) }
        File("$file.new").writeText("half a snapshot")
        val disk = WatchedDisk()
        assertEquals(mapOf("a" to "1"), withStore(folder, disk) { it })
        assertEquals(listOf("folder", "file"), disk.syncs)
        assertContentEquals(before, file.readBytes())
        assertEquals(setOf(FileStore.FILE_NAME, LOCK_NAME), folder.list()?.toSet())
    }

    @Test
    fun `a damaged or later state is explained and unchanged, and can be erased`() {
        save("a" to "1")
        val good = file.readBytes()
        folder.resolve("notes.txt").writeText("the app's own")
        listOf(
            "damaged" to good.copyOf().also { it[it.size - RecordFormat.HEADER_BYTES - 1]++ },
            "damaged" to ByteArray(good.size),
            "damaged" to ByteArray(0),
            "upgrade" to "roamcast-kt-state 2\n".toByteArray(),
        ).forEach { (expected, bytes) ->
            file.writeBytes(bytes)
            File("$file.new").writeBytes(good)
            assertContains(assertFailsWith<StateException> { savedIn(folder) }.message, expected)
            assertContentEquals(bytes, file.readBytes())
            FileStore.erase(folder)
            assertEquals(setOf("notes.txt", LOCK_NAME), folder.list()?.toSet())
        }
        assertEquals(emptyMap(), savedIn(folder))
    }

    @Test
    fun `erasing an absent state creates nothing`() {
        FileStore.erase(folder)
        assertEquals(emptyList(), home.list()?.toList())
    }

    @Test
    fun `the state of another agent is neither overwritten nor erased`() {
        folder.mkdirs()
        for ((language, text) in mapOf(
            "Python" to "roamcast agent state 1\n",
            "TypeScript" to "roamcast-ts-state 1\n",
        )) {
            file.writeText(text)
            for ((place, expected) in mapOf(folder to language, file to "is not a directory")) {
                assertContains(assertFailsWith<StateException> { savedIn(place) }.message, expected)
                assertContains(assertFailsWith<StateException> { FileStore.erase(place) }.message, expected)
            }
            assertEquals(text, file.readText())
        }
    }

    @Test
    fun `an interrupt breaks neither the file nor the lock, and is kept`() {
        Thread.currentThread().interrupt()
        try {
            withStore(folder) {
                assertFailsWith<StateInUseException> { savedIn(folder) }
                commit(changes("a" to "1"))
                assertFailsWith<StateInUseException> { savedIn(folder) }
            }
            assertEquals(mapOf("a" to "1"), savedIn(folder))
        } finally {
            assertTrue(Thread.interrupted())
        }
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    fun `only the owner can read the state`() {
        save("a" to "1")
        val modes = listOf(folder, file).map {
            PosixFilePermissions.toString(Files.getPosixFilePermissions(it.toPath()))
        }
        assertEquals(listOf("rwx------", "rw-------"), modes)
    }

    @Test
    fun `a file system without POSIX's permissions and folder syncs, as on Windows, is accepted`() {
        FileSystems.newFileSystem(URI("jar:${home.resolve("volume.zip").toURI()}"), mapOf("create" to "true")).use {
            Disk().createPrivateFolder(it.getPath("/app/state"))
            assertTrue(Files.exists(createPrivateFile(it.getPath("/app/state/file"))))
        }
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    fun `the lock outlasts refused openings under any name, and ends with its process`() {
        val java = "${System.getProperty("java.home")}/bin/java"
        val program = listOf(java, "-cp", System.getProperty("java.class.path"), "roamcast.store.StoreProcessKt")
        val other = ProcessBuilder(program + "lock" + folder.path).start()
        val answers = other.inputStream.bufferedReader()
        fun attemptOfOther(): String? {
            other.outputStream.apply { write('\n'.code) }.flush()
            return answers.readLine()
        }
        try {
            val earlier = withStore(folder) { this }
            withStore(folder) {
                earlier.close()
                val link = Files.createSymbolicLink(home.toPath().resolve("link"), folder.toPath()).toFile()
                for (name in listOf(folder, link, folder.resolve("../state"))) {
                    assertContains(assertFailsWith<StateInUseException> { savedIn(name) }.message, "this process")
                    assertFailsWith<StateInUseException> { FileStore.erase(name) }
                }
                commit(changes("a" to "1"))
                assertEquals("state-in-use", attemptOfOther())
            }
            assertEquals("locked", attemptOfOther())
            assertContains(assertFailsWith<StateInUseException> { savedIn(folder) }.message, "another process")
            assertEquals(emptyList(), openFiles())
        } finally {
            other.destroyForcibly().waitFor()
        }
        assertEquals(mapOf("a" to "1"), savedIn(folder))
    }

    /** Only Linux lists them. */
    private fun openFiles() = File("/proc/self/fd").listFiles().orEmpty()
        .mapNotNull { runCatching { Files.readSymbolicLink(it.toPath()) }.getOrNull() }
        .filter { it.startsWith(home.canonicalPath) }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    fun `a commit to a deleted file does not pass for durable`() {
        withStore(folder, WatchedDisk()) {
            commit(changes("a" to "1"))
            file.delete()
            assertContains(assertFailsWith<IOException> { commit(changes("b" to "2")) }.message.orEmpty(), "deleted")
        }
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    fun `a store whose folder was deleted leaves the next user's state alone`() {
        withStore(folder, WatchedDisk()) {
            commit(changes("owner" to "ada", "large" to LARGE))
            folder.deleteRecursively()
            save("owner" to "eve")
            val compaction = runCatching { commit(changes("large" to null)) }
            assertEquals(mapOf("owner" to "eve"), savedIn(folder))
            assertFailsWith<IOException> { compaction.getOrThrow() }
        }
    }
}
