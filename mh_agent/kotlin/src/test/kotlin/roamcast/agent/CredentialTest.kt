package roamcast.agent

import roamcast.wire.encodeKey
import roamcast.wire.fuzz
import roamcast.wire.keyPairOf
import roamcast.wire.mutate
import roamcast.wire.tcpAddressOf
import java.net.InetSocketAddress
import kotlin.random.Random
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNotEquals
import kotlin.test.assertNull

class CredentialTest {
    private val pair = keyPairOf(Random(1).nextBytes(32))
    private val public = encodeKey(pair.publicKey)
    private val secret = encodeKey(pair.secretKey)
    private val key = "0#=[]0{}#.".repeat(4)
    private val station = """{ id = "hill", slot = 3, endpoint = "tcp://hill.invalid:7001", key = "$key" }"""
    private val stations = "stations = [\n    $station,\n]"
    private val text = """
        |format = 1
        |group = "fleet"
        |name = "ada"
        |public = "$public"
        |secret = "$secret"
        |last = 3
        |relays = ["WSS://relay.invalid/roamcast/", "wss://relay.invalid/roamcast", "ws://[::1]:80"]
        |$stations
        |
        |[routes]
        |"tcp://hill.invalid:7001" = "tcp://[::1]:9"
    """.trimMargin()

    private fun assertComplete(credential: Credential) = with(credential) {
        assertEquals(listOf<Any>("fleet", "ada", public, 3), listOf<Any>(group, name, publicKey, last))
        assertEquals(listOf(roamcast.wire.Station("hill", 3, "tcp://hill.invalid:7001", key)), stations)
        assertEquals(listOf("wss://relay.invalid/roamcast", "ws://[::1]:80"), relays)
        assertEquals(mapOf("tcp://hill.invalid:7001" to "tcp://[::1]:9"), routes)
        assertEquals(secret, encodeKey(keys(null).secretKey))
        assertNoSecret(toString())
    }

    private fun assertNoSecret(shown: String) = assertFalse(secret.windowed(8).any { it in shown }, shown)

    private fun assertRefused(reason: String, read: () -> Unit) {
        val error = assertFailsWith<BadCredentialException>(reason, read)
        assertContains(error.message, reason)
        assertNoSecret(error.stackTraceToString())
    }

    @Test
    fun `a credential is read as people edit and save it`() {
        listOf(
            text,
            "\ufeff$text",
            "\n\n# Zoë's \"phone\"\n$text\n\n",
            text.replace("\n", "\r\n"),
            text.replace("\n", "\r"),
            text.replace("\n", " \t\n\t "),
            text.replace("\n", " # a note\n"),
            text.replace(" = ", "="),
            text.replace('"', '\''),
            text.replace("\"ada\"", "\"\\u0061da\""),
            text.replace("\"ada\"", "\"\"\"\nada\"\"\""),
            text.replace("last = 3", "\"last\" = +3"),
            text.replace("last = 3", "last = 0x03"),
            text.replace(stations, "[[stations]]\n" + station.removeSurrounding("{", "}").replace(", ", "\n")),
            "issued = 2026-01-02T03:04:05Z\nlater.weight = 1.5\n$text\n[notes]\nname = true\nnone = []",
        ).forEach { assertComplete(Credential.parse(it)) }
        for (charset in listOf(Charsets.UTF_8, Charsets.UTF_16LE, Charsets.UTF_16BE)) {
            assertComplete(Credential.parse("\ufeff$text".toByteArray(charset)))
        }
        assertComplete(Credential.parse(text.toByteArray()))
        for (charset in listOf(Charsets.UTF_16LE, Charsets.UTF_16BE)) {
            assertRefused("save it as UTF-8") { Credential.parse(text.toByteArray(charset)) }
        }
    }

    @Test
    fun `an error names the cause, and never shows the secret key`() {
        listOf(
            "is empty" to " \n",
            "not its path" to "/data/ada.toml",
            "not TOML" to secret,
            "not TOML" to "name = 'bob'\n$text",
            "not TOML" to "'$secret' = 1\n'$secret' = 2",
            "line 5" to text.replace("\"$secret\"", secret),
            "save it as UTF-8" to text.toByteArray(Charsets.UTF_16LE).decodeToString(),
            "nested too deeply" to "a = " + "[".repeat(500_000),
            "more than" to " ".repeat(2_000_000),
            "format 1" to text.replace("format = 1", "format = 2"),
            "name must be" to text.replace("\"ada\"", "\"$secret \""),
            "name must be" to text.replace("\"ada\"", "\"a\ud800\""),
            "secret must be" to text.replace(secret, secret.drop(1)),
            "last must be" to text.replace("last = 3", "last = '3'"),
            "last must be" to text.replace("last = 3", "last = 4294967299"),
            "slot in entry 1 of stations" to text.replace("slot = 3", "slot = 1024"),
            "endpoint in entry 1" to text.replace(":7001", ""),
            "non-empty" to text.replace(stations, ""),
            "twice" to text.replace(station, "$station, $station"),
            "relays must be" to text.replace("WSS:", "https:"),
            "routes must be" to text.replace("]:9", "]"),
        ).forEach { (reason, damaged) -> assertRefused(reason) { Credential.parse(damaged) } }
    }

    @Test
    fun `a key from the device completes its own credential only`() {
        val keys = generateKeys()
        assertNotEquals(keys.secretKey, generateKeys().secretKey)
        assertFalse(keys.secretKey in keys.toString())
        val credential = Credential.parse(text.replace("secret = \"$secret\"", "").replace(public, keys.publicKey))
        assertEquals(keys.secretKey, encodeKey(credential.keys(keys.secretKey + "\r\n").secretKey))
        assertRefused("no secret key") { credential.keys(null) }
        assertRefused("another key") { credential.keys(secret) }
        assertRefused("40 characters") { credential.keys(secret.drop(1)) }
    }

    @Test
    fun `addresses are checked without resolving them`() {
        assertEquals(InetSocketAddress.createUnresolved("::1", 65_535), tcpAddressOf("tcp://[::1]:65535"))
        listOf("a:1", "tcp://a", "tcp://a:0", "tcp://a:65536", "tcp://[]:1").forEach { assertNull(tcpAddressOf(it)) }
        for (url in listOf("", "ws://u:p@a", "ws://a?b", "ws://a:65536", "ws://[:]", "ws://a" + "/a".repeat(9000))) {
            assertFailsWith<IllegalArgumentException> { relaysOf(listOf(url)) }
        }
    }

    @Test
    fun `any key survives the TOML parser`() = fuzz(cost = 30) {
        val drawn = encodeKey(nextBytes(32))
        assertEquals(drawn, Credential.parse(text.replace(key, drawn)).stations.single().key)
    }

    @Test
    fun `a mutated credential is read or refused without showing the secret key`() = fuzz(cost = 5) {
        try {
            Credential.parse(mutate(text.toByteArray()))
        } catch (error: BadCredentialException) {
            assertNoSecret(error.message)
            assertNull(error.cause)
        }
    }
}
