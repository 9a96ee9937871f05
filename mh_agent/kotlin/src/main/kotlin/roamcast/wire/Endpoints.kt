package roamcast.wire

import java.net.InetSocketAddress

private val ENDPOINT = Regex("""tcp://([^\s/]{1,240}):([1-9][0-9]{0,4})""")
private const val PORT_MAX = 65_535

/** Returns the unresolved address of `tcp://HOST:PORT`, or null if the endpoint has another form. */
internal fun tcpAddressOf(endpoint: String): InetSocketAddress? {
    val (bracketed, port) = ENDPOINT.matchEntire(endpoint)?.destructured ?: return null
    val host = bracketed.removeSurrounding("[", "]")
    if (host.isEmpty() || port.toInt() > PORT_MAX) return null
    return InetSocketAddress.createUnresolved(host, port.toInt())
}
