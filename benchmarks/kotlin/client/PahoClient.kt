package roamcast.benchmark

import org.eclipse.paho.client.mqttv3.IMqttToken
import org.eclipse.paho.client.mqttv3.MqttAsyncClient
import org.eclipse.paho.client.mqttv3.MqttConnectOptions
import org.eclipse.paho.client.mqttv3.persist.MqttDefaultFilePersistence
import java.io.File

/** Paho with a persistent session and its file persistence. It has no batches. */
class PahoClient(name: String, folder: File, broker: String, private val qos: Int, tls: Tls) : Client {
    private val client = MqttAsyncClient(broker, name, MqttDefaultFilePersistence(folder.path))

    init {
        val options = MqttConnectOptions().apply {
            isCleanSession = false
            socketFactory = tls.sockets
            maxInflight = 10_000 // Paho frees a place some time after the token completes, so `send` keeps the window.
        }
        client.connect(options).waitForCompletion()
    }

    override fun send(bodies: List<ByteArray>, window: Int) {
        val unconfirmed = ArrayDeque<IMqttToken>()
        for (body in bodies) {
            unconfirmed += client.publish(RECEIVER, body, qos, false)
            if (unconfirmed.size == window) unconfirmed.removeFirst().waitForCompletion()
        }
        unconfirmed.forEach { it.waitForCompletion() }
    }

    override fun listen(batch: Int, handler: (ByteArray) -> Unit) {
        client.subscribe(RECEIVER, qos) { _, message -> handler(message.payload) }.waitForCompletion()
    }
}
