package roamcast.courier

import android.app.job.JobInfo
import android.app.job.JobParameters
import android.app.job.JobScheduler
import android.app.job.JobService
import android.content.ComponentName
import android.content.Context
import android.os.Build
import kotlinx.coroutines.Job
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlin.time.Duration.Companion.seconds

/** Choose an id that no other job of your app has, and that WorkManager does not use. */
private const val JOB_ID = 1_000_000_001

/** Call this on the worker thread of your push service, such as in Firebase's `onMessageReceived`. */
fun onPush(context: Context) {
    scheduleSync(context)
    runBlocking { context.app.courier.sync(8.seconds) }
}

/** This replaces a running job, which may already have passed the new work. */
fun scheduleSync(context: Context) {
    val scheduler = context.getSystemService(JobScheduler::class.java)
    fun job() = JobInfo.Builder(JOB_ID, ComponentName(context, SyncJob::class.java))
        .setRequiredNetworkType(JobInfo.NETWORK_TYPE_ANY)
        .setPersisted(true)

    // Android may defer an ordinary job for half an hour, and refuses an expedited one when the app's quota is used up.
    val isExpedited = Build.VERSION.SDK_INT >= Build.VERSION_CODES.S &&
        scheduler.schedule(job().setExpedited(true).build()) == JobScheduler.RESULT_SUCCESS
    if (!isExpedited) scheduler.schedule(job().build())
}

/** Receives and sends in the background. Android repeats the job with backoff until it succeeds. */
class SyncJob : JobService() {
    private var running: Job? = null

    override fun onStartJob(parameters: JobParameters): Boolean {
        running = app.scope.launch {
            val isComplete = app.courier.sync(60.seconds)
            ensureActive()
            jobFinished(parameters, !isComplete)
        }
        return true
    }

    override fun onStopJob(parameters: JobParameters): Boolean {
        running?.cancel()
        return true
    }
}
