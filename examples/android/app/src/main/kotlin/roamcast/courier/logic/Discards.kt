package roamcast.courier.logic

private const val FILE = "discarded"

/** The number of replies that the last sign-out has discarded. It outlasts the process, unless the disk is full. */
class Discards(private val storage: Storage) {
    private var latest: Int? = null

    fun count(): Int = latest ?: storage.read(FILE)?.decodeToString()?.toIntOrNull() ?: 0

    /** This never throws, so that a full disk does not prevent a sign-out. */
    fun note(count: Int) {
        latest = count
        runCatching { if (count == 0) storage.delete(FILE) else storage.write(FILE, "$count".encodeToByteArray()) }
    }
}
