import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import roamcast.agent.MessageKey
import roamcast.courier.logic.Account
import roamcast.courier.logic.Courier
import roamcast.courier.logic.Keystore
import roamcast.courier.logic.Notifier
import roamcast.courier.logic.Order
import roamcast.courier.logic.Screen
import roamcast.courier.logic.Storage
import java.io.File
import java.util.concurrent.atomic.AtomicInteger
import javax.crypto.KeyGenerator
import javax.crypto.SecretKey
import javax.crypto.spec.SecretKeySpec
import kotlin.time.Duration.Companion.seconds

private const val HELP =
    "Commands: show, hide, sign-in CODE, accepted N, declined N, delivered N, push, stop-job, network, dismiss, " +
        "sign-out, discard, discard-all, fail-keystore, fail-keystore-after-saving"

/**
 * Runs the courier's logic in a process that tests can kill, until the input ends. It then closes nothing.
 *
 * The process dies by itself at a numbered step, unless that is 0. There is a step before and after each change of a
 * file, and after each notification.
 */
fun main(arguments: Array<String>) = runBlocking {
    val (folder, shadeFolder, backend, fatalStep) = arguments
    val steps = AtomicInteger()
    val step = { if (steps.incrementAndGet() == fatalStep.toInt()) Runtime.getRuntime().halt(9) }
    val storage = SteppingStorage(File(folder), step)
    val shade = Shade(File(shadeFolder), step)
    val keystore = FileKeystore(storage)
    val courier = Courier(storage, Account(storage, keystore, backend), shade)
    val console = Console(courier, shade, keystore, this)
    println(HELP)
    launch { courier.screens.collect(::show) }
    while (true) console.obey(withContext(Dispatchers.IO) { readlnOrNull() }?.trim() ?: break)
    coroutineContext.cancelChildren()
}

private fun show(screen: Screen) {
    val rows = screen.rows.mapIndexed { index, row -> "${index + 1}. ${row.label}" }
    println((listOfNotNull("== ${screen.heading}", screen.warning) + rows).joinToString("\n", postfix = "\n"))
}

/** Plays the activity, the job, the network callback and the receiver of dismissals. */
private class Console(
    private val courier: Courier,
    private val shade: Shade,
    private val keystore: FileKeystore,
    private val scope: CoroutineScope,
) {
    private var activity: Job? = null
    private var job: Job? = null

    suspend fun obey(line: String) {
        val argument = line.substringAfter(' ', "").trim()
        when (val command = line.substringBefore(' ')) {
            "show" -> activity = replace(activity) { courier.stayConnected() }
            "hide" -> activity?.cancel()
            "sign-in" -> courier.signIn(argument)
            "accepted", "declined", "delivered" -> answer(argument.toIntOrNull() ?: 0, command)
            "push" -> job = replace(job) { println("Job complete: ${courier.sync(60.seconds)}") }
            "stop-job" -> job?.cancel()
            "network" -> courier.networkChanged()
            "dismiss" -> shade.showing.onEach(shade::cancel).forEach { courier.markAnnounced(it) }
            "sign-out" -> courier.signOut()
            "discard" -> courier.discard()
            "discard-all" -> courier.discardAll()
            "fail-keystore" -> keystore.failOnce { true }
            "fail-keystore-after-saving" -> keystore.failOnceAfterSaving()
            else -> println(HELP)
        }
    }

    private fun replace(old: Job?, work: suspend () -> Unit) = scope.launch { work() }.also { old?.cancel() }

    private suspend fun answer(number: Int, state: String) {
        val row = courier.screens.first().rows.getOrNull(number - 1) ?: return println("There is no such order.")
        courier.answer(row.order.key, state)
    }
}

/** Stands in for Android's keystore. It protects nothing, because the key is a file beside the account. */
private class FileKeystore(private val storage: Storage) : Keystore {
    @Volatile
    private var isFailureDue = { false }

    fun failOnce(isDue: () -> Boolean) {
        isFailureDue = isDue
    }

    fun failOnceAfterSaving() {
        val before = storage.read("account")
        failOnce { !storage.read("account").contentEquals(before) }
    }

    override fun find(): SecretKey? {
        if (!isFailureDue()) return storage.read("keystore")?.let { SecretKeySpec(it, "AES") }
        isFailureDue = { false }
        return null
    }

    override fun create(): SecretKey =
        KeyGenerator.getInstance("AES").generateKey().also { storage.write("keystore", it.encoded) }
}

private class SteppingStorage(folder: File, private val step: () -> Unit) : Storage(folder) {
    override fun write(name: String, content: ByteArray) {
        step()
        super.write(name, content)
        step()
    }

    override fun delete(name: String) {
        val exists = read(name) != null
        if (exists) step()
        super.delete(name)
        if (exists) step()
    }
}

/** Stands in for Android's notification shade. It has a file for each notification, and a line for each alert. */
private class Shade(private val folder: File, private val step: () -> Unit) : Notifier {
    val showing
        get() = folder.listFiles()!!.filter { it.extension == "showing" }
            .map { MessageKey.parse(it.nameWithoutExtension.replace(' ', '/')) }

    override fun show(order: Order): Boolean {
        if (!fileOf(order.key).exists()) File(folder, "alerts").appendText("${order.text}\n")
        fileOf(order.key).writeText(order.text)
        step()
        return true
    }

    override fun cancel(order: MessageKey) {
        fileOf(order).delete()
    }

    override fun cancelAll() = showing.forEach(::cancel)

    private fun fileOf(order: MessageKey) = File(folder, "$order.showing".replace('/', ' '))
}
