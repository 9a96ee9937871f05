package roamcast.agent

/**
 * The durable records of one agent. Implement this to keep the state in your own database, or to encrypt it.
 *
 * The agent must have exclusive use of the records until it calls [close]. Its calls never overlap and are never made
 * on the main thread, so they may block. Neither side may change an array after passing it to the other.
 */
public interface Store {
    /** Returns all records by name; a new state has none. The agent calls this once, before any [commit]. */
    public fun load(): Map<String, ByteArray>

    /**
     * Applies all [changes] or none, and returns when they would survive a loss of power. Null deletes a record.
     *
     * An exception stops the agent with a [StateWriteException].
     */
    public fun commit(changes: Map<String, ByteArray?>)

    /** Releases the records. This is the last call, also after a failure. */
    public fun close()
}
