package roamcast.store

import java.io.RandomAccessFile
import java.nio.channels.ClosedByInterruptException
import java.nio.channels.FileChannel
import java.nio.file.FileAlreadyExistsException
import java.nio.file.Files
import java.nio.file.Path
import java.nio.file.StandardOpenOption
import java.nio.file.attribute.FileAttribute
import java.nio.file.attribute.PosixFilePermissions

/** Makes writes durable. An interrupt closes a `FileChannel`, so files are used as `RandomAccessFile` instead. */
internal open class Disk {
    open fun sync(file: RandomAccessFile) = file.fd.sync()

    /** Windows cannot open a folder for this. Elsewhere only a channel can, so an interrupt is put off. */
    open fun syncFolder(folder: Path) {
        if (!folder.isPosix) return
        val wasInterrupted = Thread.interrupted()
        try {
            FileChannel.open(folder, StandardOpenOption.READ).use { it.force(true) }
        } catch (_: ClosedByInterruptException) {
            syncFolder(folder)
        } finally {
            if (wasInterrupted) Thread.currentThread().interrupt()
        }
    }

    /** Creates the absolute path [folder] durably. Folders that exist keep their permissions. */
    fun createPrivateFolder(folder: Path) {
        if (Files.isDirectory(folder)) return
        val parent = folder.parent?.also(::createPrivateFolder)
        try {
            Files.createDirectory(folder, *folder.permissions("rwx------"))
        } catch (error: FileAlreadyExistsException) {
            if (!Files.isDirectory(folder)) throw error
        }
        parent?.let(::syncFolder)
    }
}

/** Throws [FileAlreadyExistsException] without opening a file that exists. */
internal fun createPrivateFile(path: Path): Path = Files.createFile(path, *path.permissions("rw-------"))

private val Path.isPosix get() = "posix" in fileSystem.supportedFileAttributeViews()

private fun Path.permissions(mode: String): Array<FileAttribute<*>> =
    if (isPosix) arrayOf(PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString(mode))) else emptyArray()
