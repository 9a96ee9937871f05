package roamcast.agent

import okhttp3.HttpUrl.Companion.toHttpUrlOrNull
import okhttp3.ResponseBody.Companion.toResponseBody
import roamcast.wire.EMPTY
import roamcast.wire.KeyPair
import roamcast.wire.Station
import roamcast.wire.decodeKey
import roamcast.wire.encodeKey
import roamcast.wire.keyPairOf
import roamcast.wire.tcpAddressOf

private const val URL_CHARS_MAX = 255
private const val RELAYS_WANTED = "a list of URLs such as wss://example.org/roamcast, without a user or a query"
private val RELAY_URL =
    Regex("""(?i)(wss?)://((?:\[[0-9a-f:.]+\]|[a-z0-9_.-]+)(?::[0-9]+)?(?:/[a-z0-9_.~%+=@-]+)*)/*""")

/**
 * A host's name, keys and stations, as `mss-station hosts enrol` writes them.
 *
 * Neither [toString] nor any exception shows the secret key.
 */
public class Credential private constructor(table: CredentialTable) {
    /** The name of the group. */
    public val group: String = table.name("group")

    /** The name of the host. */
    public val name: String = table.name("name")

    /** The host's public key in Z85. */
    public val publicKey: String = table.key("public")

    /** The URLs of the relays through which the stations can be reached. The list may be empty. */
    public val relays: List<String> = readRelays(table)

    /** The ids of the stations at the time of enrolment. */
    public val stationIds: List<String> get() = stations.map { it.id }

    internal val stations: List<Station> = readStations(table)

    /** The slot of the station that enrolled the host. */
    internal val last: Int = table.slot("last")

    /** By a station's endpoint, the one to connect to instead. */
    internal val routes: Map<String, String> = readRoutes(table)

    /** The pass of a login that expires; empty if there is none. */
    internal val login: ByteArray = if ("pass" in table) table.pass("pass") else EMPTY

    private val secret: String? = if ("secret" in table) table.key("secret") else null

    /** Returns the host's keys. [secretKey] takes precedence over the credential's. Throws [BadCredentialException]. */
    internal fun keys(secretKey: String?): KeyPair {
        val text = secretKey ?: secret ?: unusable("it has no secret key; pass the device's key as Options.secretKey")
        val pair = keyPairOf(decodeKey(text.trim()) ?: unusable("the secret key must be 40 characters of Z85"))
        if (encodeKey(pair.publicKey) != publicKey) {
            unusable("it was issued for another key; enrol this device's public key")
        }
        return pair
    }

    /** Returns the pass, if this renews [current]. Throws [BadCredentialException]. */
    internal fun passFor(current: Credential): ByteArray = when {
        group != current.group -> unusable("it is for the group $group, not ${current.group}; open another agent")
        name != current.name -> unusable("it is for the host $name, not ${current.name}; open another agent")
        publicKey != current.publicKey -> unusable("it was issued for another key; enrol with this agent's public key")
        else -> login
    }

    override fun toString(): String = "Credential(group=$group, name=$name)"

    /** Reads credentials. */
    public companion object {
        /**
         * Reads the text of a credential file. It may have a byte order mark and any kind of line end.
         *
         * @throws BadCredentialException The text is not a complete credential.
         */
        @JvmStatic
        public fun parse(text: String): Credential = Credential(CredentialTable.parse(text))

        /**
         * Reads the content of a credential file in UTF-8, or in UTF-16 with a byte order mark, as Windows saves it.
         *
         * @throws BadCredentialException The content is not a complete credential.
         */
        @JvmStatic
        public fun parse(content: ByteArray): Credential = parse(content.toResponseBody().string())
    }
}

/** Returns the URLs without repeats and trailing slashes. Throws [IllegalArgumentException]. */
internal fun relaysOf(listed: List<String>): List<String> =
    listed.map { requireNotNull(relayOf(it)) { "relays must be $RELAYS_WANTED" } }.distinct()

private fun relayOf(typed: String): String? {
    if (typed.length > URL_CHARS_MAX) return null
    val (scheme, rest) = RELAY_URL.matchEntire(typed.trim())?.destructured ?: return null
    return if ("http://$rest".toHttpUrlOrNull() == null) null else "${scheme.lowercase()}://$rest"
}

private fun readRelays(table: CredentialTable): List<String> =
    table.texts("relays").map { relayOf(it) ?: table.wrong("relays", RELAYS_WANTED) }.distinct()

private fun readStations(table: CredentialTable): List<Station> {
    val stations = table.tables("stations").map {
        Station(it.name("id"), it.slot("slot"), it.endpoint("endpoint"), it.key("key"))
    }
    if (stations.isEmpty() || stations.distinctBy { it.slot }.size != stations.size) {
        table.wrong("stations", "a non-empty list in which no slot occurs twice")
    }
    return stations
}

private fun readRoutes(table: CredentialTable): Map<String, String> {
    val routes = table.textsByKey("routes")
    if ((routes.keys + routes.values).any { tcpAddressOf(it) == null }) {
        table.wrong("routes", "a table whose keys and values have the form tcp://ADDRESS:PORT")
    }
    return routes
}
