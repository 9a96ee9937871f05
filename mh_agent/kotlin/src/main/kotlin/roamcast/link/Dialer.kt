package roamcast.link

import roamcast.wire.CurveClient
import roamcast.wire.DecodeError
import roamcast.wire.KeyPair
import roamcast.wire.decodeKey
import java.util.concurrent.Executor

/** What the connections of one agent share: its key, its thread, and the CURVE clients of unanswered dials. */
internal class Dialer(private val keys: KeyPair, val coreThread: Executor, val queuedBytesMax: Long) {
    /** By the station's key, a client whose socket never opened. */
    private val unusedClients = HashMap<String, CurveClient>()

    /** Returns a client that has received nothing. Throws [DecodeError] if the key is invalid. */
    fun takeClient(stationKey: String): CurveClient = unusedClients.remove(stationKey)
        ?: CurveClient(keys, decodeKey(stationKey) ?: throw DecodeError("the station's key is invalid"))

    /**
     * Keeps a client that has received nothing, so that an offline device does no cryptography for each dial. Its
     * opening is repeated byte for byte, so no nonce covers two texts, and its key still serves at most one session.
     */
    fun returnClient(stationKey: String, client: CurveClient) {
        unusedClients.put(stationKey, client)?.destroy()
    }

    fun close() {
        unusedClients.values.forEach(CurveClient::destroy)
        unusedClients.clear()
    }
}
