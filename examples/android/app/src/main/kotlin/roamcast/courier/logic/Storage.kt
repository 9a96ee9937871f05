package roamcast.courier.logic

import java.io.File
import java.io.RandomAccessFile
import java.nio.channels.FileChannel
import java.nio.channels.FileLock
import java.nio.file.Files
import java.nio.file.NoSuchFileException
import java.nio.file.StandardCopyOption.ATOMIC_MOVE

/** Small files in one folder. A change is atomic, and durable when its call returns. The calls block. */
open class Storage(val folder: File) {
    private var lock: FileLock? = null

    /** Reserves the folder until this process ends. The agent's own lock covers only the agent's state. */
    fun claim() {
        if (lock != null) return
        val file = RandomAccessFile(File(folder, "lock"), "rw")
        lock = file.channel.tryLock() ?: file.use { error("Another process of this app is running.") }
        syncFolder() // The previous process may have died just after a rename.
    }

    /** Returns null only for a missing file. `File.exists` would also be false after an I/O error. */
    fun read(name: String): ByteArray? = try {
        Files.readAllBytes(File(folder, name).toPath())
    } catch (_: NoSuchFileException) {
        null
    }

    open fun write(name: String, content: ByteArray) {
        val draft = File(folder, "$name.new")
        draft.outputStream().use {
            it.write(content)
            it.fd.sync()
        }
        Files.move(draft.toPath(), File(folder, name).toPath(), ATOMIC_MOVE)
        syncFolder()
    }

    open fun delete(name: String) {
        for (each in listOf("$name.new", name)) Files.deleteIfExists(File(folder, each).toPath())
        syncFolder()
    }

    private fun syncFolder() {
        val isWindows = File.separatorChar == '\\' // Windows cannot open a folder.
        if (!isWindows) FileChannel.open(folder.toPath()).use { it.force(true) }
    }
}
