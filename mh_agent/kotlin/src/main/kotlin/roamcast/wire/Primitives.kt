// NaCl's crypto_box, from Bouncy Castle's X25519, XSalsa20 and Poly1305. No security provider is involved.

package roamcast.wire

import org.bouncycastle.crypto.engines.Salsa20Engine
import org.bouncycastle.crypto.engines.XSalsa20Engine
import org.bouncycastle.crypto.macs.Poly1305
import org.bouncycastle.crypto.params.KeyParameter
import org.bouncycastle.crypto.params.ParametersWithIV
import org.bouncycastle.math.ec.rfc7748.X25519
import org.bouncycastle.util.Arrays.constantTimeAreEqual
import org.bouncycastle.util.Pack
import java.security.SecureRandom

internal const val KEY_BYTES = 32
internal const val TAG_BYTES = 16
private val BASE_POINT = byteArrayOf(9).copyOf(KEY_BYTES)
private val SIGMA = Pack.littleEndianToInt(latin1("expand 32-byte k"), 0, 4)
private val HSALSA_OUTPUT_WORDS = intArrayOf(0, 5, 10, 15, 6, 7, 8, 9)
private val secureRandom by lazy { SecureRandom() }

/** Returns bytes from a cryptographically secure generator. */
internal typealias RandomBytes = (size: Int) -> ByteArray

internal fun secureRandomBytes(size: Int): ByteArray = ByteArray(size).also(secureRandom::nextBytes)

internal class KeyPair(val publicKey: ByteArray, val secretKey: ByteArray)

/** `scalarMultBase` would first build a table, which costs more than it saves on a few keys. */
internal fun keyPairOf(secretKey: ByteArray): KeyPair {
    val publicKey = ByteArray(KEY_BYTES)
    X25519.scalarMult(secretKey, 0, BASE_POINT, 0, publicKey, 0)
    return KeyPair(publicKey, secretKey)
}

/** NaCl's crypto_box_beforenm. Throws [DecodeError] for a public key of low order. */
internal fun sharedKey(publicKey: ByteArray, secretKey: ByteArray): ByteArray {
    val point = ByteArray(KEY_BYTES)
    if (!X25519.calculateAgreement(secretKey, 0, publicKey, 0, point, 0)) throw DecodeError("an invalid public key")
    return hsalsa20(point).also { point.fill(0) }
}

/** HSalsa20 with an input of zeros. It lacks Salsa20's final addition of the initial state, which is undone here. */
private fun hsalsa20(key: ByteArray): ByteArray {
    val initial = IntArray(16)
    SIGMA.forEachIndexed { index, word -> initial[5 * index] = word }
    Pack.littleEndianToInt(key, 0, initial, 1, 4)
    Pack.littleEndianToInt(key, 16, initial, 11, 4)
    val mixed = IntArray(16)
    Salsa20Engine.salsaCore(Salsa20Engine.DEFAULT_ROUNDS, initial, mixed)
    val output = ByteArray(KEY_BYTES)
    HSALSA_OUTPUT_WORDS.forEachIndexed { index, at ->
        Pack.intToLittleEndian(mixed[at] - initial[at], output, 4 * index)
    }
    initial.fill(0)
    mixed.fill(0)
    return output
}

/** NaCl's crypto_secretbox. Returns the tag, followed by the ciphertext. */
internal fun sealBox(key: ByteArray, nonce: ByteArray, plain: ByteArray): ByteArray {
    val cipher = BoxCipher(key, nonce)
    val box = ByteArray(TAG_BYTES + plain.size)
    cipher.stream.processBytes(plain, 0, plain.size, box, TAG_BYTES)
    return cipher.tagOf(box).copyInto(box)
}

/** NaCl's crypto_secretbox_open. Throws [DecodeError] before it decrypts anything. */
internal fun openBox(key: ByteArray, nonce: ByteArray, box: ByteArray): ByteArray {
    val cipher = BoxCipher(key, nonce)
    if (box.size < TAG_BYTES || !constantTimeAreEqual(TAG_BYTES, cipher.tagOf(box), 0, box, 0)) {
        throw DecodeError("a frame failed authentication")
    }
    val plain = ByteArray(box.size - TAG_BYTES)
    cipher.stream.processBytes(box, TAG_BYTES, plain.size, plain, 0)
    return plain
}

/** The state for one box. The first 32 bytes of the key stream are the authenticator's key. */
private class BoxCipher(key: ByteArray, nonce: ByteArray) {
    /** The build could not relocate the type of a getter in Kotlin's metadata, so this is a field. */
    @JvmField
    val stream = XSalsa20Engine()
    private val authenticator = Poly1305()

    init {
        stream.init(true, ParametersWithIV(KeyParameter(key), nonce))
        val oneTimeKey = ByteArray(KEY_BYTES)
        stream.processBytes(oneTimeKey, 0, KEY_BYTES, oneTimeKey, 0)
        authenticator.init(KeyParameter(oneTimeKey))
    }

    fun tagOf(box: ByteArray): ByteArray {
        authenticator.update(box, TAG_BYTES, box.size - TAG_BYTES)
        return ByteArray(TAG_BYTES).also { authenticator.doFinal(it, 0) }
    }
}
