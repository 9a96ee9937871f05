package roamcast.link

import java.io.EOFException
import java.net.UnknownHostException
import java.net.UnknownServiceException
import java.security.cert.CertificateException
import javax.net.ssl.SSLException
import javax.net.ssl.SSLPeerUnverifiedException

internal const val CLOSED = "the connection was closed"
private const val CAUSES_MAX = 8

/** Explains a failure of the network in one line, for the agent's status. */
internal fun problemOf(error: Throwable): String {
    val causes = generateSequence(error) { it.cause }.take(CAUSES_MAX).toList()
    val detail = firstLineOf(error)
    return when {
        // Android's resolver throws the exception, and its sockets report the error numbers.
        causes.any { it is SecurityException } || "EPERM" in detail || "EACCES" in detail ->
            "the system denies access to the network ($detail); an Android app needs the INTERNET permission"

        error is UnknownServiceException && "CLEARTEXT" in detail ->
            "the app's security policy forbids cleartext; use wss://, or permit cleartext for this address"

        error is UnknownHostException -> "the name could not be resolved ($detail)"

        error is SSLPeerUnverifiedException ->
            "its TLS certificate is for another name, or is not the pinned one ($detail)"

        causes.any { it is CertificateException } ->
            "its TLS certificate is not trusted (${firstLineOf(causes.last())}); check the device's date, " +
                "or pass an httpClient that trusts the issuer"

        error is SSLException -> "TLS failed ($detail)"

        causes.any { it is EOFException } -> CLOSED

        else -> "the connection failed ($detail)"
    }
}

private fun firstLineOf(error: Throwable) = (error.message ?: error.toString()).substringBefore('\n').trimEnd(':')
