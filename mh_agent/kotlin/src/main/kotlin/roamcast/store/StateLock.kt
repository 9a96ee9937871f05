package roamcast.store

import roamcast.agent.StateInUseException
import java.io.Closeable
import java.io.IOException
import java.io.RandomAccessFile
import java.nio.channels.FileLock
import java.nio.channels.OverlappingFileLockException
import java.nio.file.FileAlreadyExistsException
import java.nio.file.Files
import java.nio.file.NoSuchFileException
import java.nio.file.Path
import java.nio.file.attribute.BasicFileAttributes

/**
 * An exclusive lock that the kernel releases when its process dies.
 *
 * POSIX also releases it when the process closes any descriptor of the file. All attempts on a file therefore share one
 * descriptor, whatever path they use, which stays open while the process holds the lock, even in another class loader.
 * The file is never deleted, because two processes could then lock different files of the same name.
 */
internal class StateLock private constructor(
    private val path: Path,
    private val identity: Any,
    private val lock: FileLock,
) : Closeable {
    /** Whether the locked file still has its name. Otherwise the lock excludes nobody. */
    fun isInPlace(): Boolean = try {
        identityOf(path) == identity
    } catch (_: NoSuchFileException) {
        false
    }

    override fun close() {
        synchronized(files) { if (lock.isValid) files.remove(identity)?.close() }
    }

    companion object {
        private val files = HashMap<Any, RandomAccessFile>()

        fun acquire(path: Path): StateLock = synchronized(files) {
            createIfAbsent(path)
            val identity = identityOf(path)
            val file = files.getOrPut(identity) { RandomAccessFile(path.toFile(), "rw") }
            val lock = try {
                file.channel.tryLock()
            } catch (_: OverlappingFileLockException) {
                throw StateInUseException("another agent in this process uses ${path.parent}; close it first")
            } catch (error: IOException) {
                files.remove(identity)?.close()
                throw error
            }
            if (lock != null) return StateLock(path, identity, lock)
            files.remove(identity)?.close()
            throw StateInUseException("an agent in another process uses ${path.parent}; close it first")
        }

        private fun createIfAbsent(path: Path) {
            try {
                createPrivateFile(path)
            } catch (_: FileAlreadyExistsException) {
                // An earlier opening has created it.
            }
        }

        private fun identityOf(path: Path): Any =
            Files.readAttributes(path, BasicFileAttributes::class.java).fileKey() ?: path.toRealPath()
    }
}
