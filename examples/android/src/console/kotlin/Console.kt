package roamcast.courier.console

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.cancelChildren
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import roamcast.courier.logic.Account
import roamcast.courier.logic.Courier
import roamcast.courier.logic.Keystore
import roamcast.courier.logic.Screen
import roamcast.courier.logic.Storage
import java.io.File
import javax.crypto.KeyGenerator
import javax.crypto.SecretKey
import javax.crypto.spec.SecretKeySpec
import kotlin.system.exitProcess
import kotlin.time.Duration.Companion.seconds

private const val HELP =
    "Commands: show, hide, sign-in CODE, accepted N, declined N, delivered N, push, stop-job, network, sign-out"

fun main(arguments: Array<String>) {
    if (arguments.size != 2) {
        System.err.println("Give two arguments: a folder for the phone's files, and the dispatcher's URL.")
        exitProcess(2)
    }
    runConsole(Storage(File(arguments[0]).apply { mkdirs() }), arguments[1].trimEnd('/'))
}

/** Runs the app's logic until the input ends. As on a phone, the process then ends without closing anything. */
fun runConsole(storage: Storage, backend: String) = runBlocking {
    val courier = Courier(storage, Account(storage, FileKeystore(storage), backend))
    val console = Console(courier, this)
    println(HELP)
    launch { courier.screens.collect(::show) }
    while (true) console.obey(withContext(Dispatchers.IO) { readlnOrNull() }?.trim() ?: break)
    coroutineContext.cancelChildren()
}

private fun show(screen: Screen) {
    val rows = screen.rows.mapIndexed { index, row -> "${index + 1}. ${row.label}" }
    println((listOfNotNull("== ${screen.heading}", screen.warning) + rows).joinToString("\n", postfix = "\n"))
}

/** Plays the activity, the job and the network callback. */
private class Console(private val courier: Courier, private val scope: CoroutineScope) {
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
            "sign-out" -> courier.signOut()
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
    override fun find() = storage.read("keystore")?.let { SecretKeySpec(it, "AES") }

    override fun create(): SecretKey =
        KeyGenerator.getInstance("AES").generateKey().also { storage.write("keystore", it.encoded) }
}
