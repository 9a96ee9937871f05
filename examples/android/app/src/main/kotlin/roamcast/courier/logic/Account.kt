package roamcast.courier.logic

import okhttp3.MediaType.Companion.toMediaType
import okhttp3.OkHttpClient
import okhttp3.Request
import okhttp3.RequestBody.Companion.toRequestBody
import org.json.JSONArray
import org.json.JSONObject
import roamcast.agent.Credential
import roamcast.agent.generateKeys
import java.net.HttpURLConnection.HTTP_FORBIDDEN
import java.security.GeneralSecurityException
import java.util.UUID
import java.util.concurrent.TimeUnit
import javax.crypto.Cipher
import javax.crypto.SecretKey
import javax.crypto.spec.GCMParameterSpec

private const val FILE = "account"
private const val CIPHER = "AES/GCM/NoPadding"
private const val NONCE_BYTES = 12
private const val TAG_BITS = 128
private const val UNREADABLE = "The keystore cannot unlock the account. Try again later, or discard it."

/** The start of the name of each folder with an agent's state. */
const val STATE_PREFIX = "agent"

/** The keeper of one AES key. */
interface Keystore {
    fun find(): SecretKey?

    /** Makes a new key in place of any earlier one. */
    fun create(): SecretKey
}

/** [folder] is the name of the folder with the agent's state. */
class Login(val credential: String, val secretKey: String, val folder: String)

/**
 * The keys and credentials, in one file that the keystore's key encrypts. The calls block.
 *
 * The file has the current login, and under `signedOut` those whose outbox has yet to be sent. If replies of such a
 * login have failed, its entry stays without the key, so that its user can be told.
 */
class Account(private val storage: Storage, private val keystore: Keystore, private val backend: String) {
    private val http by lazy { OkHttpClient.Builder().callTimeout(30, TimeUnit.SECONDS).build() }

    fun login(): Login? = load().takeIf { it.has("credential") }?.toLogin()

    fun signedOut(): List<Login> = load().signedOut.filter { it.hasKey }.map { it.toLogin() }

    /** Returns, by folder, the replies that have failed after a sign-out. */
    fun failures(): Map<String, Outbox> = load().signedOut.filterNot { it.hasKey }
        .associate { it.folder to Outbox(it.getInt("failed"), it.getString("problem")) }

    /** Returns the folder of the signed-out login that was made with this code, if it has left or failed replies. */
    fun folderOf(typedCode: String): String? = load().signedOutWith(typedCode.normalized)?.folder

    /**
     * A used code works only with its first key, so the key is saved before the request, whose answer may be lost.
     *
     * The code of a signed-out login whose outbox is still here continues that login, if the backend accepts it.
     */
    fun enrol(typedCode: String) {
        val code = typedCode.normalized
        val attempts = load()
        val former = attempts.signedOutWith(code)?.takeIf { it.hasKey }
        if (former == null && !attempts.has(code)) {
            val keys = generateKeys()
            val attempt = JSONObject().put("public", keys.publicKey).put("secret", keys.secretKey).put("code", code)
            save(attempts.put(code, attempt.put("folder", "$STATE_PREFIX-${UUID.randomUUID()}")))
        }
        val attempt = former ?: attempts.getJSONObject(code)
        attempt.put("credential", requestCredential(code, attempt.getString("public")))
        save(attempt, attempts.signedOut.filter { it !== former })
    }

    /** Ends the current login, and keeps its key for the outbox. */
    fun signOut() {
        val account = load()
        val others = account.signedOut
        account.remove("signedOut")
        if (account.has("credential")) save(JSONObject(), others + account)
    }

    /** Erases the key of a signed-out login, and keeps only the report of a [failure]. */
    fun forget(login: Login, failure: Outbox?) {
        val all = load()
        val (own, others) = all.signedOut.partition { it.folder == login.folder }
        val report = failure?.let {
            JSONObject(own.single(), arrayOf("code", "folder")).put("failed", it.unsent).put("problem", it.problem)
        }
        save(all, others + listOfNotNull(report))
    }

    /** Erases the current login, and keeps the signed-out ones. */
    fun discard() = save(JSONObject(), load().signedOut)

    /** Erases all logins. This works even if the keystore has lost its key. */
    fun discardAll() = storage.delete(FILE)

    private fun requestCredential(code: String, publicKey: String): String {
        val body = JSONObject().put("code", code).put("public_key", publicKey).toString()
        val request = Request.Builder().url("$backend/enrol").post(body.toRequestBody("application/json".toMediaType()))
        return http.newCall(request.build()).execute().use { answer ->
            check(answer.code != HTTP_FORBIDDEN) { "The code is wrong, used or expired." }
            check(answer.isSuccessful) { "The dispatcher answered with status ${answer.code}. Try again." }
            JSONObject(answer.body?.string().orEmpty()).getString("credential").also { Credential.parse(it) }
        }
    }

    /** After the file is deleted, the next account replaces the keystore's key. */
    private fun save(account: JSONObject, signedOut: List<JSONObject> = account.signedOut) {
        account.put("signedOut", JSONArray(signedOut).takeIf { signedOut.isNotEmpty() })
        if (account.length() == 0) return storage.delete(FILE)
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

private val JSONObject.signedOut get() = optJSONArray("signedOut")?.run { List(length(), ::getJSONObject) }.orEmpty()

private val JSONObject.hasKey get() = has("secret")

private val JSONObject.folder get() = optString("folder", STATE_PREFIX)

private fun JSONObject.signedOutWith(code: String) = signedOut.findLast { it.optString("code") == code }

private val String.normalized get() = trim().uppercase()

private fun JSONObject.toLogin() = Login(getString("credential"), getString("secret"), folder)
