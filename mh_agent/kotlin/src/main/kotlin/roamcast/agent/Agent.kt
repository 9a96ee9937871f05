package roamcast.agent

import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.StateFlow
import kotlinx.coroutines.withContext
import roamcast.core.Numbered
import roamcast.core.Outgoing
import roamcast.wire.EMPTY
import roamcast.wire.Kind
import roamcast.wire.encodeText
import java.io.File
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/**
 * The connection of one mobile host to its group of stations.
 *
 * It queues outgoing messages durably, reconnects by itself, and delivers incoming events in causal order. Any thread
 * may call it, and no call blocks. A call takes its place in the order before it first suspends.
 */
public class Agent internal constructor(private val driver: Driver) {
    private val core = driver.core
    private val link = LinkDemand(driver)
    private val receiver = Receiver(driver, link)
    internal val closing = Closing(driver, receiver, link)

    /** The name of this host. */
    public val name: String = core.context.name

    /** The connection and the queues. When a suspending call returns, the value includes its effect. */
    public val status: StateFlow<Status> = CoreStateFlow(driver.status)

    /**
     * Emits a receipt whenever its state or key changes, until the agent closes.
     *
     * Each collector has its own queue, which starts when it begins to collect, and never holds up the agent. An
     * emitted receipt shows its message's current state, which may be later than the change.
     *
     * A collector gets every change, in order, while at most 4,000 + 2N are waiting, where N is the largest number of
     * messages that the outbox has held since [open]. Beyond that, its queue keeps only the last change of each of
     * these messages, in their order: the newest 1,000 + N that are pending or have failed, and the newest 1,000 that
     * are stored or live. The collector is not told of the gap, but always gets the newest 1,000 failures. [receipt]
     * and [receipts] are unaffected.
     */
    public val receiptChanges: Flow<Receipt> = driver.receipts.changes

    // ---- sending ----

    /**
     * Sends a direct message, and returns once it is durable on this device. If there is no such host, the receipt
     * becomes [ReceiptState.REFUSED].
     *
     * A call that is cancelled may have queued its message. Repeat it only with an [idempotencyKey].
     *
     * @param headers Up to 64 names with their values, 8 KiB together.
     * @param ttl The time after which the message is no longer given to an application.
     * @param idempotencyKey Makes the call safe to repeat, also after a restart. A later call with this key queues
     * nothing, and returns the first call's receipt with [Receipt.repeated] set.
     * @param deadline Makes this a live message, which is sent now or dropped, and delivered within this time or never.
     * @throws RoamcastException If the message is invalid, the outbox is full, or the agent has stopped or ended.
     */
    public suspend fun send(
        host: String,
        body: ByteArray,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
    ): Receipt = submit(Envelope(Kind.MAIL, host, headers, ttl, idempotencyKey, deadline), body.copyOf())

    /** As the other [send], with text to send as UTF-8. */
    public suspend fun send(
        host: String,
        body: String,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
    ): Receipt = submit(Envelope(Kind.MAIL, host, headers, ttl, idempotencyKey, deadline), encodeText(body))

    /** Sends a message to every host, including this one. The arguments are those of [send]. */
    public suspend fun broadcast(
        body: ByteArray,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
    ): Receipt = submit(Envelope(Kind.BROADCAST, null, headers, ttl, idempotencyKey, deadline), body.copyOf())

    /** As the other [broadcast], with text to send as UTF-8. */
    public suspend fun broadcast(
        body: String,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
    ): Receipt = submit(Envelope(Kind.BROADCAST, null, headers, ttl, idempotencyKey, deadline), encodeText(body))

    /**
     * Sends a message to a topic's subscribers. The other arguments are those of [send].
     *
     * @param retain Whether later subscribers get the message too. An empty body clears the retained message.
     */
    public suspend fun publish(
        topic: String,
        body: ByteArray,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
        retain: Boolean = false,
    ): Receipt = submit(Envelope(topicKind(retain), topic, headers, ttl, idempotencyKey, deadline), body.copyOf())

    /** As the other [publish], with text to send as UTF-8. */
    public suspend fun publish(
        topic: String,
        body: String,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
        retain: Boolean = false,
    ): Receipt = submit(Envelope(topicKind(retain), topic, headers, ttl, idempotencyKey, deadline), encodeText(body))

    /** Sends a direct message to the sender of [to], as its answer. The other arguments are those of [send]. */
    public suspend fun reply(
        to: MessageKey,
        body: ByteArray,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
    ): Receipt = submit(Envelope(Kind.MAIL, to.sender, headers, ttl, idempotencyKey, deadline, to), body.copyOf())

    /** As the other [reply], with text to send as UTF-8. */
    public suspend fun reply(
        to: MessageKey,
        body: String,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        deadline: Duration? = null,
    ): Receipt = submit(Envelope(Kind.MAIL, to.sender, headers, ttl, idempotencyKey, deadline, to), encodeText(body))

    /** Sends several durable messages to one host: all or none, with one write. See [send]. */
    public suspend fun sendMany(
        host: String,
        bodies: List<ByteArray>,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
    ): List<Receipt> = queue(Envelope(Kind.MAIL, host, headers, ttl, idempotencyKey), bodies.map { it.copyOf() })

    /** Sends several durable messages to every host or to a [topic]: all or none, with one write. See [send]. */
    public suspend fun broadcastMany(
        bodies: List<ByteArray>,
        headers: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        idempotencyKey: String? = null,
        topic: String? = null,
    ): List<Receipt> {
        val kind = if (topic == null) Kind.BROADCAST else Kind.TOPIC
        return queue(Envelope(kind, topic, headers, ttl, idempotencyKey), bodies.map { it.copyOf() })
    }

    /** Subscribes to a topic, a wildcard such as `pos.*`, or a [presenceTopic]. That outlasts even a lost state. */
    public suspend fun subscribe(topic: String): Receipt = submit(Envelope(Kind.SUB, topic), EMPTY)

    /** Ends a subscription. The topic's messages arrive until a [Subscription] event confirms that. */
    public suspend fun unsubscribe(topic: String): Receipt = submit(Envelope(Kind.UNSUB, topic), EMPTY)

    /**
     * Asks a station for the sorted names of the host's subscriptions, including those from an earlier device.
     *
     * The answer includes all earlier changes. It needs a session, so use `withTimeout` to limit the wait.
     *
     * @throws AgentEndedException If the membership ends first.
     */
    public suspend fun subscriptions(): List<String> {
        val query = driver.call { core.listSubscriptions() }
        val answer = driver.await {
            core.host.listing.answer(query)?.let { Result.success(it) }
                ?: core.end?.let { Result.failure(AgentEndedException(it.reason, it.text)) }
        }
        return answer.getOrThrow()
    }

    /**
     * Waits until no message queued before this call is pending. Returns false if the agent stops or ends first.
     *
     * This does not attach a suspended agent; [catchUp] does.
     */
    public suspend fun flush(): Boolean {
        val queued = driver.call { driver.receipts.ofOutbox(core) }
        val isSettled = queued.asReversed().all { Receipt(it).await() != ReceiptState.PENDING }
        // The end of the membership settles the receipts of messages that stay in the outbox.
        return isSettled && status.value.run { ended == null || outbox == 0 }
    }

    /** Returns the receipt of a durable message that this host sent, in this run or an earlier one. */
    public suspend fun receipt(key: MessageKey): Receipt {
        require(key.sender == name) { "the key is that of a message from ${key.sender}, not from this host" }
        return driver.call { receiptOf(Numbered(key.incarnation32, key.number)) }
    }

    /** Returns the receipts of the pending messages and of the newest 1,000 failures, also from earlier runs. */
    public suspend fun receipts(): List<Receipt> = driver.call { core.host.outcomes.notStored().map { receiptOf(it) } }

    // ---- receiving ----

    /**
     * Passes each event to [handler], in the caller's context, until the agent is closed or the host has left.
     *
     * An event is acknowledged when the handler returns. If the handler throws or its coroutine is cancelled, this call
     * throws too, and the next reader gets the event again, before any later one. While another [receive],
     * [receiveMany] or [events] is running, this call waits for it to end.
     *
     * The handler may send, [close] and [erase]. If it starts a reader or a drain, which would wait for the handler
     * itself, that call throws [IllegalStateException].
     *
     * @throws AgentEndedException If the membership ends other than by [leave].
     * @throws StateWriteException If a failed write has stopped the agent.
     */
    public suspend fun receive(handler: suspend (Event) -> Unit): Unit = receiver.receive(1) { handler(it.single()) }

    /** As [receive], with up to [limit] events that have already arrived. One write acknowledges them all. */
    public suspend fun receiveMany(limit: Int, handler: suspend (List<Event>) -> Unit) {
        require(limit >= 1) { "limit must be at least 1" }
        receiver.receive(limit, handler)
    }

    /**
     * Returns the events as a flow that acknowledges nothing, so that operators such as `buffer` are safe.
     *
     * Call [Event.ack] on each event when it is done, also on one that an operator such as `filter` drops. An emitted
     * event without an acknowledgement comes again only in the next run, because a job may still be working on it. For
     * a reader that is cancelled and started again, use [receive].
     *
     * [close] does not wait for a collector, whose `ack` then throws [AgentClosedException], so cancel it first.
     */
    public fun events(): Flow<Event> = receiver.events()

    /** Acknowledges exactly these [events] of this agent with one write, and returns once that is durable. */
    public suspend fun ack(events: Iterable<Event>): Unit = receiver.acknowledge(events)

    /**
     * Attaches, handles the waiting events as [receive] does, and sends the queued messages. This suits a push.
     *
     * While a [receive] loop or a collector of [events] is running, that gets the events instead of [handler].
     * Afterwards the agent is suspended, unless the application has resumed it or another drain is running.
     *
     * @param timeout The time after which no further event is handled. It does not cancel a running handler.
     * @return Whether everything was sent, handled and acknowledged. If time runs out, the log says what was awaited.
     */
    public suspend fun drain(timeout: Duration = 30.seconds, handler: suspend (Event) -> Unit): Boolean =
        receiver.drain(microsOf("timeout", timeout), handler)

    /** As [drain], but leaves all events to the application's own [receive] loop. */
    public suspend fun catchUp(timeout: Duration = 30.seconds): Boolean =
        receiver.drain(microsOf("timeout", timeout), null)

    // ---- the link ----

    /**
     * Tells the station that the host is away, and closes all sockets until [resume].
     *
     * A running [drain] keeps the link until it ends. This takes effect even in a cancelled coroutine, and does nothing
     * on a closed agent.
     */
    public suspend fun suspend() {
        driver.post { link.setWanted(false) }
        link.awaitClosedSockets()
    }

    /** Attaches again after [suspend]. This does nothing on a closed agent. */
    public fun resume(): Unit = driver.post { link.setWanted(true) }

    /** Reconnects now, because the device has changed network. This does nothing on a suspended or closed agent. */
    public fun networkChanged(): Unit = driver.post {
        core.networkChanged()
        driver.renewal.endPause()
    }

    /**
     * Extends a login that expires. An open session continues, and a lapsed host attaches again at once.
     *
     * The agent takes only the credential's pass, and does not save it. A credential without a pass changes nothing.
     *
     * @param credential A newer credential of this host, with or without the secret key.
     * @throws BadCredentialException If it is for another group, host or key. Nothing has changed then.
     */
    public suspend fun renew(credential: Credential) {
        val login = credential.passFor(driver.renewal.credential)
        driver.call { driver.renewal.accept(login) }
    }

    /** As the other [renew], with the text of a credential. */
    public suspend fun renew(credential: String): Unit = renew(Credential.parse(credential))

    /** Tests the link every few seconds for this long, so that a silent station is noticed while you await a reply. */
    public fun expectMessages(duration: Duration) {
        val micros = if (duration == Duration.ZERO) 0 else microsOf("duration", duration)
        driver.post { core.host.liveness.pings.expectMessages(micros) }
    }

    /** Starts moving to one of [Status.stations], and resumes. If it is unreachable, the agent tries the others. */
    public suspend fun move(station: String): Unit = driver.call {
        core.move(station)
        link.setWanted(true)
    }

    /** Continues after another device has replaced this agent. That replaces the other one, so let a person decide. */
    public suspend fun rejoin(): Unit = driver.call {
        val hasEnded = core.end != null
        core.rejoin()
        if (hasEnded) link.setWanted(true)
    }

    /** Ends the host's membership permanently. If the wait is cancelled, the agent keeps asking while it is open. */
    public suspend fun leave() {
        driver.call {
            core.leave()
            link.setWanted(true)
        }
        val end = driver.await { core.end }
        if (end.reason !in setOf(EndReason.LEFT, EndReason.GONE)) throw AgentEndedException(end.reason, end.text)
    }

    // ---- closing ----

    /**
     * Waits for a running handler and for queued messages, detaches, and releases the state. The host stays a member.
     *
     * Closing continues if the caller is cancelled. A handler that closes its own agent must call [Event.ack] first, or
     * the next run gets its event again.
     *
     * @param timeout The longest wait. By default it is 5 s, and ends early when no station is reachable. The next run
     * sends the rest.
     * @throws StateWriteException If a write fails during this call. The state is released nevertheless. An earlier
     * failure is not thrown again.
     */
    public suspend fun close(timeout: Duration? = null) {
        require(timeout?.isNegative() != true) { "timeout must not be negative" }
        val hadFailed = driver.failure != null
        closing.close(timeout)
        if (!hadFailed && driver.failure != null) throw driver.errorAfterStop()
    }

    /**
     * Runs [block] and then closes the agent, also after an exception or a cancellation.
     *
     * If both the block and [close] throw, the block's exception prevails.
     */
    public suspend fun <T> use(block: suspend (Agent) -> T): T {
        closing.user = currentCoroutineContext()[Job]
        val result = runCatching { block(this) }
        try {
            withContext(NonCancellable) { close() }
        } catch (failure: RoamcastException) {
            result.exceptionOrNull()?.addSuppressed(failure) ?: throw failure
        }
        return result.getOrThrow()
    }

    override fun toString(): String = "Agent($name)"

    private fun topicKind(retain: Boolean) = if (retain) Kind.RETAINED else Kind.TOPIC

    private fun Envelope.around(body: ByteArray) = Outgoing(kind, to, body, properties)

    private suspend fun submit(envelope: Envelope, body: ByteArray): Receipt {
        val deadline = envelope.deadline ?: return queue(envelope, listOf(body)).first()
        val end = driver.clock.elapsed() + deadline // the call may have to wait for a write
        return driver.call { Receipt(driver.effects.sendLive(envelope.around(body), end - driver.clock.elapsed())) }
    }

    private suspend fun queue(envelope: Envelope, bodies: List<ByteArray>): List<Receipt> = driver.call {
        val submitted = core.submitOnce(bodies.map { envelope.around(it) }, envelope.lifetime, envelope.idempotencyKey)
        submitted.queued.map { receiptOf(it, submitted.isRepeat) }
    }

    private fun receiptOf(message: Numbered, isRepeat: Boolean = false) =
        Receipt(driver.receipts.of(core.host.outcomes.find(message)), isRepeat)

    /** Opens and erases states. */
    public companion object {
        /**
         * Opens the agent whose state is in [directory], which is created if necessary.
         *
         * This does not wait for the network. When an activity is recreated, its old agent may still have the state,
         * so this gives an agent of this process 1 s to begin closing, and then waits until it has closed.
         *
         * A call that is cancelled leaves the state unlocked. Do not wrap this call alone in `withContext` or
         * `withTimeout`, which can discard the agent that it has returned.
         *
         * @throws BadCredentialException If the credential does not fit the options.
         * @throws StateInUseException If another agent has the state open.
         * @throws StateException If the state is damaged or belongs to another host.
         * @throws StateWriteException If the state cannot be written.
         */
        public suspend fun open(credential: Credential, directory: File, options: Options = Options()): Agent =
            openIn(directory, options) { credential }

        /** As the other [open], with the text of a credential. */
        public suspend fun open(credential: String, directory: File, options: Options = Options()): Agent =
            openIn(directory, options) { Credential.parse(credential) }

        /** Opens an agent on the application's own [store]. The agent closes the store, also if this call fails. */
        public suspend fun open(credential: Credential, store: Store, options: Options = Options()): Agent =
            openOn(store, credential, options)

        /**
         * Erases the state in [directory] with its unsent messages, for signing out. It may be damaged or absent.
         *
         * An agent of this process that has the state open is closed first, without waiting for its messages. This call
         * cannot be cancelled. It does not stop a running handler, so end the reader before you delete your own data.
         *
         * @throws StateInUseException If another process has the state open.
         */
        public suspend fun erase(directory: File): Unit = OpenQueue.of(directory).erase()
    }
}
