package roamcast.core

import roamcast.wire.Ack
import roamcast.wire.Cbor
import roamcast.wire.DecodeError
import roamcast.wire.EMPTY
import roamcast.wire.Item
import roamcast.wire.Kind
import roamcast.wire.Properties
import roamcast.wire.decodeDown
import roamcast.wire.latin1
import kotlin.test.Test
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNotNull
import kotlin.test.assertNotSame
import kotlin.test.assertTrue

class PacksTest {
    private val device = Device().apply { attach() }
    private val inbox get() = device.core.host.inbox
    private val hasOpenPack get() = device.records.keys.any { it.startsWith("packs/") }

    private fun packed(vararg bodies: String) =
        latin1(bodies.joinToString("") { "${Char(it.length / 256)}${Char(it.length % 256)}" } + bodies.joinToString(""))

    private fun pack(n: Long, vararg bodies: String) =
        mailItem(n).copy(number = 200, body = packed(*bodies), count = bodies.size)

    private fun take(limit: Int = Int.MAX_VALUE): List<Taken> = device.core.acknowledgements.take(limit)

    private fun acknowledge(batch: List<Taken>) = device.core.acknowledgements.acknowledge(batch.map { it.delivery })

    private fun items(batch: List<Taken>): List<Item> = batch.map { (it.delivery as Delivery.OfItem).item }

    private fun shown(batch: List<Taken>) =
        batch.zip(items(batch)) { taken, item -> item.body.decodeToString() + if (taken.wasSeen) " again" else "" }

    private fun reopen() {
        device.core.suspend()
        device.restart()
        device.attach { copy(grant = grant?.copy(past = listOf(9))) }
    }

    @Test
    fun `each message has its own id, number, stamp and headers`() {
        val properties = Properties(mapOf("a" to "1", "b" to "2"), null)
        val long = "x".repeat(400)
        device.deliver(pack(3, "a", "", long).copy(kind = Kind.TOPIC, topic = "t", hlc = 50, properties = properties))
        val items = items(take())
        assertEquals(listOf("a", "", long), items.map { it.body.decodeToString() })
        assertEquals(listOf(3 + (2L shl 40), 3 + (1L shl 40), 3), items.map { it.n })
        assertEquals(listOf(198L to 48L, 199L to 49L, 200L to 50L), items.map { it.number to it.hlc })
        assertEquals(List(3) { properties }, items.map { it.properties })
        assertNotSame(items[0].properties?.headers, items[1].properties?.headers)
    }

    @Test
    fun `counts and the rule for ACKs follow messages, and the cursor passes whole packs`() {
        device.deliver(pack(1, *Array(40) { "m" }))
        acknowledge(take(35).take(30))
        assertEquals(listOf(5, 10), listOf(inbox.buffer.size, inbox.unacknowledgedMessages))
        assertEquals(emptyList(), device.flush())
        acknowledge(take())
        assertEquals(0, device.flush().filterIsInstance<Ack>().single().cursor)
        assertEquals(0 to false, inbox.unacknowledgedMessages to hasOpenPack)
    }

    @Test
    fun `the oldest pack counts as one message of the window, so holding it is no stop of the delivery`() {
        val acknowledgements = device.core.acknowledgements
        fun isBlockedAfter(item: Item): Boolean {
            device.deliver(item)
            take()
            device.core.setClocks(Clocks(device.core.context.now + 31 * SECOND, device.wall))
            return acknowledgements.isBlocked
        }
        assertFalse(isBlockedAfter(pack(1, *Array(128) { "m" })))
        assertFalse(isBlockedAfter(pack(2, *Array(98) { "m" }).copy(number = 298)))
        assertTrue(isBlockedAfter(mailItem(299)))
    }

    @Test
    fun `after a clean close, exactly the unacknowledged messages count as redelivered`() {
        val pack = pack(1, "a", "b", "c", "d", "e")
        device.deliver(pack)
        acknowledge(take(3).subList(1, 2))
        reopen()
        device.deliver(pack)
        val batch = take()
        assertEquals(listOf("a again", "c again", "d", "e"), shown(batch))
        assertEquals(listOf(4L, 2L, 1L, 0L), items(batch).map { it.n shr 40 })
    }

    @Test
    fun `the placeholder of an open pack closes it`() {
        val pack = pack(1, "a", "b", "c")
        device.deliver(pack)
        acknowledge(take(1))
        reopen()
        assertTrue(hasOpenPack)
        device.deliver(pack.copy(body = EMPTY, expires = 1, isPlaceholder = true))
        assertEquals(emptyList(), take())
        device.flush()
        assertEquals(0L to false, inbox.cursor.position to hasOpenPack)
    }

    @Test
    fun `the state keeps a limited number of packs that never come again`() {
        for (number in 10L..1020) {
            device.deliver(pack(1, "a", "b").copy(number = number))
            acknowledge(take(1))
            device.core.suspend()
            device.attach()
        }
        assertEquals(1000, device.records.keys.count { it.startsWith("packs/") })
    }

    @Test
    fun `a malformed pack is refused`() {
        fun decode(body: ByteArray, count: Int = 2, kind: Kind = Kind.TOPIC, number: Int = 200, header: String = "") =
            listOf(1, 1, "bob", 7, number, kind.code, body, "t", 0, listOf(listOf("h", header), null), 0, 0, false)
                .let { decodeDown(Cbor.encode(listOf(9, 0, 1, listOf(1, it + count)))) }
        val valid = packed("a", "b")
        assertNotNull(decode(valid))
        listOf(
            { decode(valid, count = 0) },
            { decode(valid, count = 3) },
            { decode(valid, count = 100) },
            { decode(ByteArray(258), count = 129) },
            { decode(valid + 0) },
            { decode(valid, kind = Kind.RETAINED) },
            { decode(valid, number = 1) },
            { decode(packed("x".repeat(16 shl 10), "y")) },
            { decode(valid, header = "x".repeat(8190)) },
        ).forEachIndexed { index, case -> assertFailsWith<DecodeError>("case $index") { case() } }
    }
}
