// Assembles an agent from a credential, a store and a network.

package roamcast.agent

import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext
import roamcast.core.Context
import roamcast.core.Core
import roamcast.core.Enrolment
import roamcast.core.Settings
import roamcast.core.State
import roamcast.link.Links
import roamcast.link.RelayTransport
import roamcast.link.SocketLinks
import roamcast.link.TcpTransport
import roamcast.link.queuedBytesMaxFor
import roamcast.store.FileStore
import roamcast.wire.Cbor
import java.io.File
import java.security.SecureRandom
import java.util.concurrent.Executor
import kotlin.time.Duration

/** Creates the links, which pass their input to the core's thread. */
internal typealias Network = (coreThread: Executor) -> Links

internal suspend fun openIn(directory: File, options: Options, readCredential: () -> Credential): Agent =
    OpenQueue.of(directory).open {
        Opening(options, null).open {
            val credential = readCredential()
            assemble(credential, networkOf(credential, options)) { FileStore.open(directory) }
        }
    }

internal suspend fun openOn(store: Store, credential: Credential, options: Options, network: Network? = null): Agent =
    Opening(options, store).open { assemble(credential, network ?: networkOf(credential, options)) { store } }

/** Holds what an opening has acquired, because a cancelled `withContext` discards the result of its block. */
private class Opening(private val options: Options, private var store: Store?) {
    private var agent: Agent? = null

    suspend fun open(load: Opening.() -> Driver): Agent = try {
        withContext(Dispatchers.IO) { start(load()) }
    } catch (error: Throwable) {
        withContext(NonCancellable) { undo() }
        throw error
    }

    fun assemble(credential: Credential, network: Network, lock: () -> Store): Driver {
        checkJackson()
        val store = lock().also { store = it }
        val clock = DeviceClock(options.clock)
        return Driver(loadCore(credential, store, options, clock), clock, store, network, credential, options.renew)
    }

    private suspend fun start(driver: Driver): Agent = Agent(driver).also {
        if (!options.suspended) it.resume()
        driver.start()
        agent = it
        driver.call {} // a state that cannot be written fails here
    }

    private suspend fun undo() {
        // The opening's own error says more than one from closing the store.
        agent?.closing?.close(Duration.ZERO) ?: withContext(Dispatchers.IO) { runCatching { store?.close() } }
    }
}

/** A framework's BOM can force an older Jackson on the agent, which would then fail only when it attaches. */
private fun checkJackson() {
    try {
        Cbor.decode(Cbor.encode(ULong.MAX_VALUE))
    } catch (error: LinkageError) {
        throw IllegalStateException(
            "the agent needs jackson-core and jackson-dataformat-cbor 2.20 or newer; raise the pinned version",
            error,
        )
    }
}

private fun loadCore(credential: Credential, store: Store, options: Options, clock: DeviceClock): Core = try {
    val state = State(store.load(), "${credential.group}/${credential.name}")
    val context = Context(credential.name, settingsOf(options), state, SecureRandom()::nextInt, clock.read())
    Core(context, Enrolment(credential.stations, credential.last, credential.publicKey, credential.login))
} catch (error: Exception) {
    throw error as? RoamcastException ?: StateException("the state cannot be opened: $error", error)
}

private fun networkOf(credential: Credential, options: Options): Network {
    val keys = credential.keys(options.secretKey)
    val relays = if (options.route == Route.DIRECT) emptyList() else options.relays ?: credential.relays
    if (options.route == Route.RELAY && relays.isEmpty()) {
        throw BadCredentialException("Route.RELAY needs a relay; name one in the credential or in Options.relays")
    }
    val viaRelays = relays.map { RelayTransport(it, options.httpClient) }
    val transports = viaRelays.ifEmpty { listOf(TcpTransport(credential.routes)) }
    val queuedBytesMax = queuedBytesMaxFor(options.outboxEntries, options.outboxBytes)
    return { coreThread -> SocketLinks(keys, transports, coreThread, queuedBytesMax) }
}

private fun settingsOf(options: Options) = Settings(
    outboxEntries = options.outboxEntries,
    outboxBytes = options.outboxBytes.toLong(),
    idempotencyKeys = options.idempotencyKeys,
    liveInHand = options.liveInHand,
    liveInHandBytes = options.liveInHandBytes.toLong(),
    mayTakeOver = options.mayTakeOver,
    pingIdle = options.pingIdle.inWholeMicroseconds,
)
