package roamcast.agent

import roamcast.core.Clocks
import roamcast.core.MS
import roamcast.core.NEVER
import roamcast.core.SECOND
import java.nio.ByteBuffer

/** Each pause is between half of its constant and all of it. */
private const val PAUSE_FIRST = 500 * MS
private const val PAUSE_MAX = 60 * SECOND
private const val PAUSE_SIGNED_OUT = 600 * SECOND

/** Later times of a pass count as this one, about 139,000 years, so that their microseconds fit a Long. */
private const val SECONDS_MAX = 1L shl 42

/** The times in a pass, in Unix microseconds. */
private class Terms(login: ByteArray) {
    val issued = timeAt(login, 2)
    val until = timeAt(login, 10)
    val halfLifetime = maxOf(0, until - issued) / 2

    private fun timeAt(login: ByteArray, offset: Int): Long =
        (ByteBuffer.wrap(login).getLong(offset).takeIf { it in 0..SECONDS_MAX } ?: SECONDS_MAX) * SECOND
}

/**
 * Decides when to ask the application for a new pass. It is a port of middleware/mobile_host/renewal.py.
 *
 * A call is due at half of the pass's lifetime, and while the stations refuse the pass. The agent cannot verify a pass,
 * so a call that returns one may still have been useless. Every call is therefore followed by a pause, which doubles
 * until a pass with a later end has lasted to its middle, or a host that had a session lapses.
 */
internal class RenewalSchedule(private val randomUpTo: (Long) -> Long) {
    var isSignInRequired = false
    private var middle = NEVER
    private var until = 0L
    private var pauseEnd = 0L

    /** The calls since the back-off was last reset. */
    private var calls = 0

    /** Whether the current pass ends later than its predecessor, and no call has followed it. */
    private var isExtended = false

    /** Whether the host has had a session since it last lapsed. */
    private var wasAdmitted = false

    /** Starts with the credential's pass, whose age only the device's clock tells. */
    fun savedPass(login: ByteArray, clocks: Clocks) {
        val terms = Terms(login)
        middle = clocks.now + (terms.issued + terms.halfLifetime - clocks.wall).coerceIn(0, terms.halfLifetime)
        until = terms.until
    }

    fun newPass(login: ByteArray, now: Long) {
        val terms = Terms(login)
        middle = now + terms.halfLifetime
        // A backend with a cached token returns the same end each time, so each lifetime is half of the last one. If
        // that counted as progress, the calls would become ever more frequent.
        isExtended = terms.until > maxOf(until, terms.issued)
        until = terms.until
        if (isSignInRequired) pauseEnd = minOf(pauseEnd, now + PAUSE_FIRST) // the long pause would outlast a short pass
        isSignInRequired = false
    }

    /** Stops renewing ahead of time, because the backend issues no passes any more. */
    fun noPass() {
        middle = NEVER
    }

    fun observe(isOpen: Boolean, isLapsed: Boolean) {
        if (isOpen) {
            wasAdmitted = true
        } else if (isLapsed && wasAdmitted) {
            // A cached token has now expired too, so the backend will have another answer.
            wasAdmitted = false
            if (!isSignInRequired) endPause()
        }
    }

    /** Returns the time from which the host needs a new pass. */
    fun dueAt(isLapsed: Boolean): Long = if (isLapsed || isSignInRequired) 0 else middle

    fun nextCall(isLapsed: Boolean): Long = maxOf(pauseEnd, dueAt(isLapsed))

    fun callStarted(isLapsed: Boolean) {
        calls = if (isExtended && !isLapsed) 1 else calls + 1
        isExtended = false
    }

    /** Begins the pause after a call, whatever its result. */
    fun callEnded(now: Long, needsSignIn: Boolean) {
        if (needsSignIn) isSignInRequired = true
        val longest = if (needsSignIn) {
            PAUSE_SIGNED_OUT
        } else {
            minOf(
                PAUSE_FIRST shl (calls - 1).coerceIn(0, 16),
                PAUSE_MAX,
            )
        }
        pauseEnd = now + longest / 2 + randomUpTo(longest / 2)
    }

    /** Resets the back-off, because the cause of the failures may have gone. */
    fun endPause() {
        pauseEnd = 0
        calls = 0
    }
}
