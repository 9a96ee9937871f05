package roamcast.core

import roamcast.wire.DecodeError
import roamcast.wire.Elements
import roamcast.wire.MessageId
import roamcast.wire.SLOT_MAX
import roamcast.wire.Vector

/** Converts the values of a table to those that CBOR has, and back. [read] throws [DecodeError]. */
internal class RecordFormat<T>(val write: (T) -> Any?, val read: Elements.() -> T)

internal val ID_FORMAT = RecordFormat<MessageId>({ listOf(it.slot, it.n) }, { record { MessageId(slot(), natural()) } })

/** Reads a map, as the sequence of the values with these names. The fields that later releases have [added] follow. */
internal fun <T> Elements.fields(vararg names: String, added: List<String> = emptyList(), read: Elements.() -> T): T {
    val map = map()
    val present = names.toList() + added.takeWhile { it in map }
    return Elements(present.map { if (it in map) map[it] else throw DecodeError("the field $it is missing") }).read()
}

internal fun Elements.textMap(): Map<String, String> =
    map().entries.associate { (key, value) -> Elements(listOf(key, value)).run { text() to text() } }

/** Reads a text, and returns the choice that has it as its code. */
internal fun <T> Elements.oneOf(choices: List<T>, codeOf: (T) -> String): T {
    val code = text()
    return choices.find { codeOf(it) == code } ?: throw DecodeError("a name is unknown")
}

internal fun Elements.natural(): Long = long(least = 0)

internal fun Elements.uint32(): Long = long(0, UInt.MAX_VALUE.toLong())

internal fun Elements.slot(): Int = int(0, SLOT_MAX)

internal fun Elements.vector(): Vector = list { natural() }

private fun Elements.map() = next() as? Map<*, *> ?: throw DecodeError("a map was expected")
