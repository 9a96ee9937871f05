package roamcast.agent

import okhttp3.OkHttpClient
import kotlin.time.Duration
import kotlin.time.Duration.Companion.days
import kotlin.time.Duration.Companion.seconds

/**
 * The settings of an [Agent]. Pass them by name.
 *
 * @param secretKey The key from [generateKeys], for a credential that was issued for its public key. It is never stored.
 * @property clock A monotonic time in nanoseconds that includes sleep: on Android, `SystemClock::elapsedRealtimeNanos`.
 * Any thread may call it. Without it, the agent infers sleep from forward jumps of the wall clock by over 2 s.
 * @property suspended Whether to open the state without using the network, until [Agent.resume] or [Agent.drain].
 * @property route How to reach the stations.
 * @param relays URLs such as `wss://example.org/roamcast`. They replace those in the credential.
 * @property httpClient The client for relays, with the application's certificates and proxy. It is never shut down.
 * Its interceptors run too, so a header that one adds, such as `Authorization`, goes to the relay. Whatever an
 * interceptor, the resolver or another hook throws, even an [Error], only fails that attempt, and appears in
 * [Status.problem]. The exception is a socket of the application's own class under `wss://`: anything but an
 * `IOException` from its `write` or `close` escapes on OkHttp's thread.
 * @property pingIdle The time between pings on an idle connection, from a second to a day.
 * @property outboxEntries The messages that may wait for a station.
 * @property outboxBytes The bytes of bodies that may wait for a station.
 * @property idempotencyKeys The newest idempotency keys that are remembered. Those of pending messages always are.
 * @property liveInHand The live messages that may wait to be read. Beyond this, the oldest are dropped.
 * @property liveInHandBytes The same limit for the bytes of their bodies.
 * @property mayTakeOver Whether a new state may replace the one with which the host has attached before.
 * @property renew For a login that expires: fetches a new credential, as [Agent.renew] takes it. The agent calls it on
 * `Dispatchers.IO` at half of the login's lifetime and when the host has lapsed, but never while suspended. A failed
 * call is repeated after a growing pause, and closing cancels a call. Throw [SignInRequiredException] if the user must
 * sign in again.
 */
public class Options(
    internal val secretKey: String? = null,
    public val clock: (() -> Long)? = null,
    public val suspended: Boolean = false,
    public val route: Route = Route.AUTO,
    relays: List<String>? = null,
    public val httpClient: OkHttpClient? = null,
    public val pingIdle: Duration = 240.seconds,
    public val outboxEntries: Int = 1000,
    public val outboxBytes: Int = 8 shl 20,
    public val idempotencyKeys: Int = 10_000,
    public val liveInHand: Int = 1000,
    public val liveInHandBytes: Int = 2 shl 20,
    public val mayTakeOver: Boolean = true,
    public val renew: (suspend () -> Credential)? = null,
) {
    /** The relays that replace those in the credential, or null. */
    public val relays: List<String>? = relays?.let(::relaysOf)

    init {
        require(pingIdle in 1.seconds..1.days) { "pingIdle must be from 1s to 1d, not $pingIdle" }
        require(outboxEntries >= 1) { "outboxEntries must be at least 1" }
        require(outboxBytes >= 1) { "outboxBytes must be at least 1" }
        require(idempotencyKeys >= 0) { "idempotencyKeys must be at least 0" }
        require(liveInHand >= 1) { "liveInHand must be at least 1" }
        require(liveInHandBytes >= 1) { "liveInHandBytes must be at least 1" }
        require(route != Route.DIRECT || relays.isNullOrEmpty()) { "Route.DIRECT uses no relays; remove one of them" }
    }
}

/** The way to the stations. The link is encrypted from the agent to the station on every route. */
public enum class Route {
    /** [RELAY] if the credential or the options name a relay; otherwise [DIRECT]. */
    AUTO,

    /** TCP connections to the stations. */
    DIRECT,

    /** WebSockets to a relay, which pass networks that allow only HTTPS. */
    RELAY,
}
