package roamcast.link

import java.net.InetAddress
import kotlin.test.Test
import kotlin.test.assertContains
import kotlin.test.assertEquals

internal class TcpLinkTest : LinkContract(isRelay = false) {
    private var transport = TcpTransport { resolve() }

    override fun transports() = listOf(transport)

    @Test
    fun `a route replaces the endpoint, and may be an IPv6 address`() {
        host = "127.0.0.1"
        server = listenOnIpv6(server.localPort)
        transport = TcpTransport(mapOf(station.endpoint to "tcp://[::1]:${server.localPort}"))
        establish()
    }

    @Test
    fun `address families alternate`() {
        fun addresses(text: String) = text.split(" ").map(InetAddress::getByName)
        assertEquals(addresses("::1 127.0.0.1 ::2 ::3"), alternateFamilies(addresses("::1 ::2 ::3 127.0.0.1")))
    }

    @Test
    fun `an endpoint of another kind and another kind of server are explained`() {
        dial(1, station.copy(endpoint = "ipc://station"))
        assertContains(problem(), "tcp://HOST:PORT")
        dial(2)
        accept().write("HTTP/1.1 400 Bad Request".padEnd(100).toByteArray())
        assertContains(problem(), "does not speak")
    }
}
