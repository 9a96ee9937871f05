package roamcast.wire

import com.fasterxml.jackson.core.JsonFactory
import com.fasterxml.jackson.core.JsonParser.NumberType
import com.fasterxml.jackson.core.JsonToken
import com.fasterxml.jackson.core.io.SerializedString
import com.fasterxml.jackson.dataformat.cbor.CBORFactory
import com.fasterxml.jackson.dataformat.cbor.CBORGenerator
import com.fasterxml.jackson.dataformat.cbor.CBORParser
import java.io.ByteArrayOutputStream
import java.io.IOException

/**
 * The subset of CBOR (RFC 8949) in transport/wire.cddl, and maps with text keys for the agent's state.
 *
 * A value is null, a Boolean, an integer, a String, a ByteArray, or a List or Map of values. An integer is decoded as
 * a Long, or as a ULong if it needs all 64 bits.
 */
internal object Cbor {
    private const val DEPTH_MAX = 12
    private val factory = CBORFactory.builder().disable(JsonFactory.Feature.CANONICALIZE_FIELD_NAMES).build()

    fun encode(value: Any?): ByteArray {
        val output = ByteArrayOutputStream()
        factory.createGenerator(output).use { it.write(value) }
        return output.toByteArray()
    }

    /** Decodes exactly one value. Throws [DecodeError]. */
    fun decode(bytes: ByteArray): Any? {
        val value = try {
            factory.createParser(bytes).use { parser ->
                parser.nextToken()
                parser.read(depth = 0)
            }
        } catch (_: IOException) {
            throw DecodeError("the data is not CBOR, or ends inside a value")
        }
        // Jackson also accepts longer forms, indefinite lengths, repeated keys and bytes after the value.
        if (!encode(value).contentEquals(bytes)) throw DecodeError("the data is not one value in its shortest form")
        return value
    }

    private fun CBORGenerator.write(value: Any?) {
        when (value) {
            null -> writeNull()
            is Long -> writeNumber(value)
            is Int -> writeNumber(value)
            is ULong -> writeNumberUnsigned(value.toLong())
            is Boolean -> writeBoolean(value)
            is String -> writeText(value)
            is ByteArray -> writeBinary(value)
            is List<*> -> writeList(value)
            is Map<*, *> -> writeMap(value)
            else -> throw IllegalArgumentException("cannot encode ${value.javaClass}")
        }
    }

    /** `writeString` would give a long text an indefinite length. */
    private fun CBORGenerator.writeText(text: String) {
        val bytes = encodeText(text)
        writeRawUTF8String(bytes, 0, bytes.size)
    }

    private fun CBORGenerator.writeList(values: List<*>) {
        writeStartArray(values, values.size)
        for (value in values) write(value)
        writeEndArray()
    }

    private fun CBORGenerator.writeMap(values: Map<*, *>) {
        writeStartObject(values, values.size)
        for ((key, value) in values) {
            require(key is String) { "a map's keys must be text" }
            writeFieldName(SerializedString(wellFormed(key)))
            write(value)
        }
        writeEndObject()
    }

    private fun CBORParser.read(depth: Int): Any? {
        if (depth > DEPTH_MAX) throw DecodeError("values are nested too deeply")
        if (!currentTags.isEmpty) throw DecodeError("a value has a tag")
        return when (currentToken()) {
            JsonToken.VALUE_NULL -> null
            JsonToken.VALUE_TRUE, JsonToken.VALUE_FALSE -> booleanValue
            JsonToken.VALUE_NUMBER_INT -> readInteger()
            JsonToken.VALUE_STRING -> text
            JsonToken.VALUE_EMBEDDED_OBJECT -> binaryValue
            JsonToken.START_ARRAY -> buildList { while (nextToken() != JsonToken.END_ARRAY) add(read(depth + 1)) }
            JsonToken.START_OBJECT -> readMap(depth)
            else -> throw DecodeError("a value is missing, or is a float")
        }
    }

    private fun CBORParser.readInteger(): Any =
        if (numberType == NumberType.BIG_INTEGER) bigIntegerValue.toLong().toULong() else longValue

    private fun CBORParser.readMap(depth: Int): Map<String, Any?> = buildMap {
        while (nextToken() == JsonToken.FIELD_NAME) {
            val key = currentName()
            nextToken()
            put(key, read(depth + 1))
        }
    }
}
