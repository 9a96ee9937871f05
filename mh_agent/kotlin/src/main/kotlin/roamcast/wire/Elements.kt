package roamcast.wire

/** Reads the elements of a decoded array in order, and checks their types. Every call can throw [DecodeError]. */
internal class Elements(value: Any?) {
    private val values = value as? List<*> ?: expected("an array")
    private var at = 0

    val isEmpty: Boolean get() = at >= values.size

    fun next(): Any? = if (isEmpty) throw DecodeError("an element is missing") else values[at++]

    fun flag(): Boolean = next() as? Boolean ?: expected("a boolean")

    fun text(): String = next() as? String ?: expected("text")

    fun long(least: Long = Long.MIN_VALUE, most: Long = Long.MAX_VALUE): Long =
        (next() as? Long)?.takeIf { it in least..most } ?: expected("an integer from $least to $most")

    fun int(least: Int = 0, most: Int = Int.MAX_VALUE): Int = long(least.toLong(), most.toLong()).toInt()

    fun bytes(least: Int = 0, most: Int = Int.MAX_VALUE): ByteArray =
        (next() as? ByteArray)?.takeIf { it.size in least..most } ?: expected("a string of $least to $most bytes")

    /** Consumes the next element if it is null. */
    fun skipNull(): Boolean = (!isEmpty && values[at] == null).also { if (it) at++ }

    inline fun <T> nullable(read: Elements.() -> T): T? = if (skipNull()) null else read()

    /** Reads an element that the sender may omit from the end. */
    inline fun <T> optional(omitted: T, read: Elements.() -> T): T = if (isEmpty) omitted else read()

    /** Reads an array of different fields. Further elements are ignored: they belong to a later version. */
    inline fun <T> record(read: Elements.() -> T): T = Elements(next()).read()

    /** Reads an array that repeats one field, or a flat group of fields. */
    inline fun <T> list(read: Elements.() -> T): List<T> {
        val elements = Elements(next())
        val all = ArrayList<T>()
        while (!elements.isEmpty) all += elements.read()
        return all
    }

    private fun expected(what: String): Nothing = throw DecodeError("$what was expected")
}
