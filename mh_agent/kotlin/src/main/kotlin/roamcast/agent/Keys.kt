package roamcast.agent

import roamcast.wire.KEY_BYTES
import roamcast.wire.encodeKey
import roamcast.wire.keyPairOf
import roamcast.wire.secureRandomBytes

/**
 * A host's key pair. Each key is 40 characters of Z85. [toString] omits the secret key.
 *
 * @property publicKey The key with which the host is enrolled.
 * @property secretKey The key for [Options.secretKey]. It should never leave the device.
 */
public class Keys internal constructor(public val publicKey: String, public val secretKey: String) {
    override fun toString(): String = "Keys(publicKey=$publicKey)"
}

/** Returns a new key pair from the platform's secure generator, for a device that keeps its secret key to itself. */
public fun generateKeys(): Keys {
    val pair = keyPairOf(secureRandomBytes(KEY_BYTES))
    return Keys(encodeKey(pair.publicKey), encodeKey(pair.secretKey))
}
