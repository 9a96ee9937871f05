package roamcast.courier.logic

import okhttp3.MediaType.Companion.toMediaType
import okhttp3.OkHttpClient
import okhttp3.Request
import okhttp3.RequestBody.Companion.toRequestBody
import org.json.JSONObject
import roamcast.agent.Credential
import roamcast.agent.generateKeys
import java.net.HttpURLConnection.HTTP_FORBIDDEN
import java.security.GeneralSecurityException
import java.util.concurrent.TimeUnit
import javax.crypto.Cipher
import javax.crypto.SecretKey
import javax.crypto.spec.GCMParameterSpec

private const val FILE = "account"
private const val CIPHER = "AES/GCM/NoPadding"
private const val NONCE_BYTES = 12
private const val TAG_BITS = 128
private const val UNREADABLE = "The keystore cannot unlock the account. Try again later, or sign out."

/** The keeper of one AES key. */
interface Keystore {
    fun find(): SecretKey?

    /** Makes a new key in place of any earlier one. */
    fun create(): SecretKey
}

class Login(val credential: String, val secretKey: String)

/** The host's key and credential, in one file that the keystore's key encrypts. The calls block. */
class Account(private val storage: Storage, private val keystore: Keystore, private val backend: String) {
    private val http by lazy { OkHttpClient.Builder().callTimeout(30, TimeUnit.SECONDS).build() }

    fun login(): Login? =
        load().takeIf { it.has("credential") }?.run { Login(getString("credential"), getString("secret")) }

    /** A used code works only with its first key, so the key is saved before the request, whose answer may be lost. */
    fun enrol(typedCode: String) {
        val code = typedCode.trim().uppercase()
        val attempts = load()
        if (!attempts.has(code)) {
            val keys = generateKeys()
            save(attempts.put(code, JSONObject().put("public", keys.publicKey).put("secret", keys.secretKey)))
        }
        val attempt = attempts.getJSONObject(code)
        save(attempt.put("credential", requestCredential(code, attempt.getString("public"))))
    }

    /** This works even if the keystore does not. The next account replaces the keystore's key. */
    fun erase() = storage.delete(FILE)

    private fun requestCredential(code: String, publicKey: String): String {
        val body = JSONObject().put("code", code).put("public_key", publicKey).toString()
        val request = Request.Builder().url("$backend/enrol").post(body.toRequestBody("application/json".toMediaType()))
        return http.newCall(request.build()).execute().use { answer ->
            check(answer.code != HTTP_FORBIDDEN) { "The code is wrong, used or expired." }
            check(answer.isSuccessful) { "The dispatcher answered with status ${answer.code}. Try again." }
            JSONObject(answer.body?.string().orEmpty()).getString("credential").also { Credential.parse(it) }
        }
    }

    private fun save(account: JSONObject) {
        val cipher = Cipher.getInstance(CIPHER)
        cipher.init(Cipher.ENCRYPT_MODE, if (storage.read(FILE) == null) keystore.create() else keystore.find())
        storage.write(FILE, cipher.iv + cipher.doFinal(account.toString().encodeToByteArray()))
    }

    /** A keystore's failure may be temporary, so it erases nothing. */
    private fun load(): JSONObject {
        val sealed = storage.read(FILE) ?: return JSONObject()
        try {
            val key = checkNotNull(keystore.find()) { UNREADABLE }
            val cipher = Cipher.getInstance(CIPHER)
            cipher.init(Cipher.DECRYPT_MODE, key, GCMParameterSpec(TAG_BITS, sealed, 0, NONCE_BYTES))
            return JSONObject(cipher.doFinal(sealed, NONCE_BYTES, sealed.size - NONCE_BYTES).decodeToString())
        } catch (error: GeneralSecurityException) {
            throw IllegalStateException(UNREADABLE, error)
        }
    }
}
